#!/usr/bin/env python3
"""Measures a large atomic `vikdb sync`, and reading and awaiting a folder, against three nodes on this machine.

    make build
    scripts/measure/folders.py ./vikdb
"""
import argparse
import contextlib
import http.client
import json
import os
import pathlib
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

from cluster import Cluster, Node, wait_for

WAITERS = 1000
PUTS = 5000


def connect(node: Node) -> http.client.HTTPConnection:
    return http.client.HTTPConnection("127.0.0.1", node.api, timeout=60)


def send(connection: http.client.HTTPConnection, method: str, path: str, body: str | None = None) -> str:
    """Returns the ETag."""
    connection.request(method, path, body)
    response = connection.getresponse()
    response.read()
    assert response.status == 200, path
    return response.getheader("ETag", "")


def milliseconds(work: Callable[..., object], *arguments: object) -> float:
    start = time.monotonic()
    work(*arguments)
    return (time.monotonic() - start) * 1000


def sync_command(cluster: Cluster, name: str, count: int, size: int) -> list[str]:
    """Gives every file new contents first, in lines of 50 characters."""
    directory = pathlib.Path(cluster.directory, name)
    directory.mkdir(exist_ok=True)
    for number in range(count):
        lines = (os.urandom(25).hex() for _ in range(size // 50))
        (directory / f"file-{number}").write_text("\n".join(lines))
    return [cluster.nodes[0].program, "sync", str(directory), f"{name}/", "-endpoints", cluster.urls]


def measure_sync(cluster: Cluster, leader: Node) -> None:
    lease = json.loads(leader.request("POST", "/lease", '{"ttl":10}'))["id"]
    times, renewals = [], []
    for _ in range(5):
        command = sync_command(cluster, "large", 1000, 4000)
        start = time.monotonic()
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as sync:
            while sync.poll() is None:
                renewals.append(milliseconds(leader.request, "POST", "/lease/renew", json.dumps({"ids": [lease]})))
                time.sleep(0.01)
        assert sync.returncode == 0
        times.append(time.monotonic() - start)
    print(f"sync of 1,000 changed files of 4 kB: {statistics.median(times):.2f} s")
    print(f"slowest renewal beside it: {max(renewals):.0f} ms")


def measure_reads(leader: Node, name: str) -> None:
    with contextlib.closing(connect(leader)) as connection:
        for path in (f"/raw/{name}/", f"/kv/range?prefix={name}/"):
            median = statistics.median(milliseconds(send, connection, "GET", path) for _ in range(200))
            print(f"GET {path}: {median:.2f} ms")


@contextlib.contextmanager
def waiting(node: Node, path: str, headers: dict[str, str]) -> Iterator[list[http.client.HTTPConnection]]:
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(contextlib.closing(connect(node))) for _ in range(WAITERS)]
        for connection in connections:
            connection.request("GET", path, headers=headers)
        wait_for("the start of all waits", lambda: node.metric("vikdb_watchers") == WAITERS, seconds=30)
        yield connections


def cpu_per_put(node: Node) -> float:
    """In microseconds, for one put at a time."""
    def nanoseconds() -> int:
        threads = pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads)

    with contextlib.closing(connect(node)) as connection:
        before = nanoseconds()
        for _ in range(PUTS):
            send(connection, "PUT", "/raw/unrelated", "value")
        return (nanoseconds() - before) / PUTS / 1000


def measure_waiters(leader: Node) -> None:
    print(f"leader's CPU per put, alone: {cpu_per_put(leader):.0f} µs")
    tag = send(connect(leader), "GET", "/raw/awaited/")
    with waiting(leader, "/raw/awaited/?wait=120", {"If-None-Match": tag}) as connections:
        print(f"beside {WAITERS} waiters: {cpu_per_put(leader):.0f} µs")
        start = time.monotonic()
        leader.request("PUT", "/raw/awaited/file-0", "changed")
        assert all(b"changed" in connection.getresponse().read() for connection in connections)
        print(f"a change reaches all of them in {time.monotonic() - start:.2f} s")
    with waiting(leader, "/kv/watch?prefix=awaited/", {}):
        print(f"beside {WAITERS} watchers: {cpu_per_put(leader):.0f} µs")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath)
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    with Cluster(tempfile.gettempdir(), program=parser.parse_args().program) as cluster:
        leader = cluster.wait_for_leader()
        measure_sync(cluster, leader)
        for name, count in (("small", 1000), ("awaited", 100)):
            subprocess.run(sync_command(cluster, name, count, 50), check=True, stdout=subprocess.DEVNULL)
        measure_reads(leader, "small")
        measure_reads(leader, "large")
        measure_waiters(leader)


if __name__ == "__main__":
    main()
