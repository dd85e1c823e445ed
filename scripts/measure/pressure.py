#!/usr/bin/env python3
"""Measures expiry and watches under pressure: a million keys due, leadership transfers, and fleets of watchers.

    make build
    scripts/measure/pressure.py                         takes two minutes
    scripts/measure/pressure.py expiry --keys 100000
    scripts/measure/pressure.py fleet --program /usr/bin/vikdb

Needs `./vikdb` and an otherwise idle machine.
"""
import argparse
import base64
import contextlib
import http.client
import json
import multiprocessing
import resource
import selectors
import socket
import statistics
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection
from typing import Any

from cluster import ROOT, Cluster, Node, wait_for

BATCH = 1_000


class Client:
    """A keep-alive connection that retries temporary errors."""

    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", node.api, timeout=120)

    def send(self, method: str, path: str, body: str | None = None) -> tuple[int, bytes]:
        while True:
            self.connection.request(method, path, body)
            response = self.connection.getresponse()
            data = response.read()
            if response.status not in (429, 503):
                return response.status, data
            time.sleep(0.01)

    def call(self, method: str, path: str, body: str | None = None) -> Any:
        status, data = self.send(method, path, body)
        if status != 200:
            raise SystemExit(f"{method} {path}: {status} {data.decode()}")
        return json.loads(data)

    def put_all(self, prefix: str, numbers: range, value: bytes = b"v", **fields: float) -> int:
        keys = [base64.b64encode(f"{prefix}{number:08}".encode()).decode() for number in numbers]
        values = [base64.b64encode(value).decode()] * len(keys)
        body = json.dumps({"keys": keys, "values": values, **fields})
        return int(self.call("POST", "/kv/batch?forward=true", body)["version"])

    def lateness(self, key: str, deadline: float) -> float:
        """Waits until `key` is gone, and returns the milliseconds since `deadline`."""
        time.sleep(max(0, deadline - time.monotonic()))
        while self.send("GET", f"/raw/{key}")[0] != 404:
            time.sleep(0.005)
        return (time.monotonic() - deadline) * 1000


def measure_expiry(cluster: Cluster, keys: int) -> None:
    leader = cluster.wait_for_leader()
    client = Client(leader)
    due = time.monotonic() + 5 + keys / 30_000
    for first in range(0, keys, BATCH):
        client.put_all("due/", range(first, first + BATCH), ttl=max(1, round(due - time.monotonic(), 3)))
    time.sleep(max(0, due - 0.9 - time.monotonic()))
    with slowest_request(leader) as slowest:
        locks = multiprocessing.Pipe()
        holder = multiprocessing.Process(target=abandon_locks, args=(leader, locks[1]))
        holder.start()
        wait_for("expiry", lambda: leader.metric("vikdb_ended_keys_total") >= keys)
        seconds = time.monotonic() - due
        locks[0].send(None)
        late: list[float] = locks[0].recv()
        holder.join()
    print(f"{keys:,} keys due at once expire at {keys / seconds:,.0f} a second; "
          f"the slowest put takes {slowest[0]:.0f} ms")
    print(f"{len(late)} leases that end meanwhile are at most {max(late):.0f} ms late")


def abandon_locks(node: Node, pipe: Connection) -> None:
    """Takes one lock after another and lets it expire."""
    client, late = Client(node), []
    while not pipe.poll():
        start = time.monotonic()
        lease = client.call("POST", "/lease", '{"ttl":1}')["id"]
        client.call("PUT", f"/raw/lock?lease={lease}", "held")
        late.append(client.lateness("lock", start + 1))
    pipe.send(late)


def measure_transfers(cluster: Cluster) -> None:
    cluster.wait_for_leader()
    client = Client(cluster.nodes[0])

    def lateness(transfers: list[float]) -> float:
        start = time.monotonic()
        client.call("PUT", "/raw/short?ttl=3", "x")
        for moment in transfers:
            time.sleep(max(0, start + moment - time.monotonic()))
            client.call("POST", "/cluster/leader?forward=true")
        return client.lateness("short", start + 3)

    for transfers in ([], [0.9], [0.7, 1.4, 2.1, 2.8]):
        late = statistics.median(lateness(transfers) for _ in range(3))
        print(f"with {len(transfers)} leadership transfers, a TTL of 3 s is {late:.0f} ms late (median of 3)")


def measure_fleet(cluster: Cluster, clients: int) -> None:
    leader = cluster.wait_for_leader()
    for part in range(3):
        Client(leader).put_all(f"config/{part}/", range(part, 1_000, 3), b"v" * 100)
    query = "prefix=config/0/&prefix=config/1/&prefix=config/2/&initial=true"
    with slowest_request(leader) as slowest:
        served, seconds = watch_until(leader, [query] * clients, b'"synced"')
    print(f"{served:,} of {clients:,} clients have their initial state of 1,000 keys after {seconds:.2f} s; "
          f"the slowest put takes {slowest[0]:.0f} ms")


def measure_resuming(cluster: Cluster, clients: int) -> None:
    leader = cluster.wait_for_leader()
    client = Client(leader)
    since = client.put_all("other/", range(1))
    for first in range(0, 40_000, 100):
        client.put_all("other/", range(first, first + 100))
    client.call("PUT", "/raw/k0", "last")
    many = "&".join(f"key=k{number}" for number in range(2_000))
    for name, queries in [
        ("2 watchers of 2,000 keys", [f"{many}&since={since}"] * 2),
        (f"{clients:,} watchers of 2 keys", [f"key=k0&key=own{number}&since={since}" for number in range(clients)]),
    ]:
        with slowest_request(leader) as slowest:
            served, seconds = watch_until(leader, queries, b'"change"')
        print(f"{name} resume after 40,000 writes: {served:,} in {seconds:.2f} s; "
              f"the slowest put takes {slowest[0]:.0f} ms")


def watch_until(node: Node, queries: list[str], marker: bytes) -> tuple[int, float]:
    """Starts all watches at once. Returns how many received `marker`, and the seconds until the last had ended."""
    start, served = time.monotonic(), 0
    with selectors.DefaultSelector() as selector:
        for query in queries:
            connection = socket.create_connection(("127.0.0.1", node.api))
            connection.sendall(f"GET /kv/watch?{query} HTTP/1.0\r\n\r\n".encode())
            selector.register(connection, selectors.EVENT_READ, (connection, bytearray()))
        while selector.get_map() and (events := selector.select(60)):
            for key, _ in events:
                connection, tail = key.data
                data = connection.recv(1 << 20)
                found = marker in tail + data
                tail[:] = data[-len(marker):]
                if found or not data:
                    served += found
                    selector.unregister(connection)
                    connection.close()
    return served, time.monotonic() - start


@contextlib.contextmanager
def slowest_request(node: Node) -> Iterator[list[float]]:
    """Puts a key from another process during the block. The list then holds the longest put, in milliseconds."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.Process(target=time_puts, args=(node, theirs), daemon=True)
    process.start()
    ours.recv()
    slowest: list[float] = []
    yield slowest
    ours.send(None)
    slowest.append(ours.recv())
    process.join()


def time_puts(node: Node, pipe: Connection) -> None:
    client, slowest = Client(node), 0.0
    client.call("PUT", "/raw/bystander", "x")
    pipe.send(None)
    while not pipe.poll(0.002):
        start = time.monotonic()
        client.call("PUT", "/raw/bystander", "x")
        slowest = max(slowest, time.monotonic() - start)
    pipe.send(slowest * 1000)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n")[0])
    parser.add_argument("workloads", nargs="*", help="expiry, transfers, fleet or resuming; all by default")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--clients", type=int, default=1_000)
    parser.add_argument("--program", default=f"{ROOT}/vikdb")
    options = parser.parse_args()
    workloads = {
        "expiry": lambda cluster: measure_expiry(cluster, options.keys),
        "transfers": measure_transfers,
        "fleet": lambda cluster: measure_fleet(cluster, options.clients),
        "resuming": lambda cluster: measure_resuming(cluster, options.clients),
    }
    if unknown := set(options.workloads) - set(workloads):
        parser.error(f"no such workload: {', '.join(sorted(unknown))}")
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    for name in options.workloads or workloads:
        with Cluster(None, program=options.program) as cluster:
            workloads[name](cluster)


if __name__ == "__main__":
    main()
