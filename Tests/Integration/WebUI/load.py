"""Clients that generate a realistic load, so that the page has something to show."""
import base64
import http.client
import json
import math
import random
import threading
import time

NAMES = ["ada", "björn", "chloé", "dmitri", "emeka", "freya", "grace", "hiro", "ines", "jonas"]


def entries():
    """Sample application keys and their values."""
    for number, name in enumerate(NAMES):
        yield f"user/{1001 + number}", json.dumps(
            {"name": name.title(), "email": f"{name}@example.org", "roles": ["reader", "editor"][:1 + number % 2]},
            ensure_ascii=False, separators=(",", ":"))
    yield "config/checkout", json.dumps(
        {"currency": "EUR", "payment": {"providers": ["card", "transfer"], "retries": 3, "timeout_ms": 2500},
         "free_shipping_from": 50}, separators=(",", ":"))
    yield "config/feature-flags", '{"new-search":true,"dark-mode":true,"invoices-v2":false}'
    yield "lock/nightly-report", "worker-7"
    yield "motd", "Maintenance on Sunday, 02:00 to 02:30 UTC."


class Load:
    """Writes and reads over several connections, at a varying rate, until the `with` block ends."""

    def __init__(self, nodes, clients=8):
        self.nodes = nodes
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self._run, args=(number,), daemon=True) for number in range(clients)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        for thread in self.threads:
            thread.join()

    def _run(self, number):
        connection = None
        while not self.is_over.is_set():
            try:
                node = self.nodes[number % len(self.nodes)]
                connection = connection or http.client.HTTPConnection("127.0.0.1", node.api, timeout=5)
                key = base64.urlsafe_b64encode(b"session/%06d" % random.randrange(20_000)).decode()
                if random.random() < 0.6:
                    value = json.dumps({"user": random.randrange(1001, 1011), "csrf": random.randbytes(16).hex(),
                                        "cart": random.sample(range(9000), random.randrange(5))}).encode()
                    connection.request("PUT", f"/kv/{key}?forward=true",
                                       json.dumps({"value": base64.b64encode(value).decode()}),
                                       {"Content-Type": "application/json"})
                else:
                    connection.request("GET", f"/kv/{key}")
                connection.getresponse().read()
            except (OSError, http.client.HTTPException):
                connection = None
                number += 1
                self.is_over.wait(0.2)
            self.is_over.wait(0.015 * (1.2 + math.sin(time.monotonic() / 15)))
