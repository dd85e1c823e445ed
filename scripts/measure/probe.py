"""Measures the latency that one client sees while other work is going on, for the scripts in this directory."""
import http.client
import multiprocessing
import time
from multiprocessing.connection import Connection

from cluster import Node

PAUSE_SECONDS = 0.01


def repeat(port: int, method: str, path: str, body: str | None, parent: Connection) -> None:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    milliseconds = []
    while not parent.poll(PAUSE_SECONDS):
        began = time.monotonic()
        # A rejected request counts until its retry succeeds.
        while True:
            connection.request(method, path, body)
            response = connection.getresponse()
            response.read()
            if response.status == 200:
                break
            time.sleep(PAUSE_SECONDS)
        milliseconds.append((time.monotonic() - began) * 1000)
    parent.send(sorted(milliseconds))


class Probe:
    """A context manager that repeats one request, in a process of its own so that it never waits for Python's lock."""

    def __init__(self, node: Node, method: str, path: str, body: str | None = None) -> None:
        self.pipe, other_end = multiprocessing.Pipe()
        self.process = multiprocessing.Process(
            target=repeat, args=(node.api, method, path, body, other_end), daemon=True)
        self.milliseconds: list[float] = []

    def __enter__(self) -> "Probe":
        self.process.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.pipe.send(None)
        if error is None and self.pipe.poll(60):
            self.milliseconds = self.pipe.recv()
        self.process.kill()
        self.process.join()

    def percentile(self, percent: int) -> float:
        return self.milliseconds[len(self.milliseconds) * percent // 100]
