#!/usr/bin/env python3
"""Measures renewals and locks while engines are busy with one entry, and the memory that many renewals take.

    make build
    scripts/measure/renewals.py stalls ./vikdb /usr/bin/vikdb
    scripts/measure/renewals.py memory --renewals 1000000 ./vikdb

`stalls` runs three nodes with enforced tokens, and takes a minute for each program. One range delete of cold values
keeps the engines busy, because a preloaded library (built with `cc`) delays the apply lane's reads of tables. The last
case delays the log's syncs instead. `memory` renews one lease at a standalone node with small caches, one request at a
time.
"""
import argparse
import base64
import contextlib
import http.client
import importlib.util
import json
import os
import pathlib
import secrets
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from cluster import ROOT, Cluster, Node
from table import print_head, print_row

# The file DELAYS holds the time until which the apply lane's reads hang, and the duration of a sync.
LIBRARY = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

static volatile struct { int64_t busy_until_ms, sync_ms; } *delays;

__attribute__((constructor)) static void map_delays(void) {
    int file = open(getenv("DELAYS"), O_RDONLY);
    delays = mmap(NULL, sizeof *delays, PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

static int is_thread(const char *wanted) {
    char name[16];
    return prctl(PR_GET_NAME, name) == 0 && strcmp(name, wanted) == 0;
}

static int is_log_segment(int file) {
    char link[32], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path);
    return length > 4 && memcmp(path + length - 4, ".log", 4) == 0;
}

static int64_t now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

ssize_t pread(int file, void *buffer, size_t count, off_t offset) {
    static ssize_t (*real)(int, void *, size_t, off_t);
    if (!real) real = dlsym(RTLD_NEXT, "pread");
    /* Each read ends after a while, so the engine is slow but makes progress. */
    if (now_ms() < delays->busy_until_ms && is_thread("vikdb-apply")) usleep(100000);
    return real(file, buffer, count, offset);
}

int fdatasync(int file) {
    static int (*real)(int);
    if (!real) real = dlsym(RTLD_NEXT, "fdatasync");
    if (delays->sync_ms && is_log_segment(file)) usleep(delays->sync_ms * 1000);
    return real(file);
}
"""
# Enough reads for the longest stall, none of which a cache of this size can spare the apply lane.
COLD_KEYS = 400
SMALL_CACHES = ["-block-cache-size", "64KiB", "-index-cache-size", "1MiB", "-memtable-max-size", "4MiB"]
# Three memtables, both caches, and everything else, as in docs/benchmarking.md.
DOCUMENTED_MIB = 3 * 4 + 1 + 64
PYTHON_HOLDER = """
import sys, vikdb
with vikdb.Client().lock(sys.argv[1], ttl=10) as lock:
    print("held", flush=True)
    lock.lost.wait()
"""


class Case(NamedTuple):
    name: str
    seconds: int
    is_leader_alone: bool = False
    sync_ms: int = 0


CASES = [Case("all engines busy for 4 s", 4), Case("all engines busy for 10 s", 10),
         Case("the leader's engine busy for 10 s", 10, is_leader_alone=True),
         Case("syncs of 700 ms for 8 s", 8, sync_ms=700)]


class DelayedNode(Node):
    library = ""

    def command(self, nodes: list[Node]) -> list[str]:
        self.delay()
        return ["env", f"LD_PRELOAD={self.library}", f"DELAYS={self.directory}.delays", *super().command(nodes)]

    def delay(self, busy_seconds: float = 0, sync_ms: int = 0) -> None:
        # The node has mapped the file, which must therefore never be truncated.
        with open(os.open(f"{self.directory}.delays", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
            file.write(struct.pack("2q", int((time.monotonic() + busy_seconds) * 1000), sync_ms))


class Connection:
    def __init__(self, node: Node, token: str = "") -> None:
        self.http = http.client.HTTPConnection("127.0.0.1", node.api, timeout=20)
        self.headers = {"Content-Type": "application/json", **({"Authorization": f"Bearer {token}"} if token else {})}

    def send(self, method: str, path: str, body: object = None) -> tuple[int, bytes]:
        self.http.request(method, path, None if body is None else json.dumps(body).encode(), self.headers)
        response = self.http.getresponse()
        return response.status, response.read()

    def require(self, method: str, path: str, body: object = None) -> Any:
        """Retries while the cluster is starting or busy."""
        for _ in range(100):
            status, text = self.send(method, path, body)
            if status not in (429, 501, 503):
                break
            time.sleep(0.2)
        if status != 200:
            sys.exit(f"{method} {path} got {status}: {text.decode()}")
        return json.loads(text)


class Probe(threading.Thread):
    """Sends a request every 20 ms, and records the latencies."""

    INTERVAL = 0.02

    def __init__(self, request: Callable[[], tuple[int, bytes]], seconds: float) -> None:
        super().__init__(daemon=True)
        self.request, self.end = request, time.monotonic() + seconds
        self.latencies: list[float] = []
        self.failures = 0
        self.start()

    def run(self) -> None:
        while (start := time.monotonic()) < self.end:
            self.failures += self.request()[0] != 200
            latency = time.monotonic() - start
            # The requests that were due meanwhile would have waited for the rest of that time.
            self.latencies += [latency - n * self.INTERVAL for n in range(1 + int(latency / self.INTERVAL))]
            time.sleep(self.INTERVAL)

    @property
    def summary(self) -> str:
        p99 = sorted(self.latencies)[len(self.latencies) * 99 // 100]
        return f"{p99 * 1000:,.0f}" + (f" ({self.failures} failed)" if self.failures else "")


@contextlib.contextmanager
def holder(command: list[str], environment: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    """A process that prints a line once it has its lock, and exits if it loses it."""
    with subprocess.Popen(command, env={**os.environ, **environment}, stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL) as process:
        try:
            if not process.stdout or not process.stdout.readline():
                sys.exit(f"{command[0]} did not get its lock")
            yield process
        finally:
            process.kill()


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def prepare(cluster: Cluster) -> tuple[str, str]:
    """Puts cold values for each case into tables, and enforces tokens. Returns an admin's and an application's."""
    connection = Connection(cluster.wait_for_leader())
    for number in range(len(CASES)):
        keys = [encode(f"cold{number}/{key}") for key in range(COLD_KEYS)]
        connection.require("POST", "/kv/batch", {"keys": keys, "values": [encode("v" * 4200)] * COLD_KEYS})
    for node in cluster.nodes:
        Connection(node).require("GET", "/kv/range?prefix=none")
        Connection(node).require("POST", "/maintenance/merge")
    cluster.wait_for("the flushes", lambda: all(
        Connection(node).require("GET", "/health")["memtable_size"] < 100_000 for node in cluster.nodes), 60)
    admin = connection.require("POST", "/auth/tokens", {"name": "ops", "allow": ["admin"]})["token"]
    application = connection.require("POST", "/auth/tokens", {"name": "app", "allow": ["read:", "write:"]})["token"]
    Connection(cluster.wait_for_leader(), admin).require("PUT", "/auth/mode", {"mode": "enforce"})
    return admin, application


def await_calm(cluster: Cluster, admin: str) -> tuple[DelayedNode, int]:
    """Waits until all nodes are ready, and would take over as the leader. Returns the leader and its term."""
    def leader() -> tuple[DelayedNode, int] | None:
        if any(Connection(node).send("GET", "/readyz")[0] != 200 for node in cluster.nodes):
            return None
        statuses = [(node, Connection(node, admin).require("GET", "/cluster/status")) for node in cluster.nodes]
        return next(((node, status["term"]) for node, status in statuses if status["is_leader"]), None)

    found: tuple[DelayedNode, int] = cluster.wait_for("a ready cluster", leader, 60)
    return found


def measure_case(cluster: Cluster, program: str, number: int, admin: str, token: str) -> list[str]:
    case = CASES[number]
    leader, term = await_calm(cluster, admin)
    follower = next(node for node in cluster.nodes if node is not leader)
    renewal = {"ids": [Connection(leader, token).require("POST", "/lease", {"ttl": 60})["id"]]}
    environment = {"VIKDB_ENDPOINTS": cluster.urls, "VIKDB_TOKEN": token, "PYTHONPATH": f"{ROOT}/clients/python/src"}
    swift = [program, "lock", f"swift{number}", "-ttl", "5s", "--", "sh", "-c", "echo held; exec sleep 60"]
    python = [sys.executable, "-B", "-c", PYTHON_HOLDER, f"python{number}"]

    def renew_at(node: Node) -> Probe:
        connection = Connection(node, token)
        return Probe(lambda: connection.send("POST", "/lease/renew", renewal), case.seconds)

    with holder(swift, environment) as swift_holder, holder(python, environment) as python_holder:
        # The stall begins shortly before the Swift holder's first renewal.
        time.sleep(1.2)
        for node in [leader] if case.is_leader_alone else cluster.nodes:
            node.delay(0 if case.sync_ms else case.seconds, case.sync_ms)
        probes = [renew_at(leader), renew_at(follower)]
        readiness = Probe(lambda: Connection(leader).send("GET", "/readyz"), case.seconds)
        start = time.monotonic()
        Connection(leader, token).send("DELETE", f"/kv/range?prefix=cold{number}/")
        delete_seconds = time.monotonic() - start
        for probe in [*probes, readiness]:
            probe.join()
        for node in cluster.nodes:
            node.delay()
        time.sleep(0.5)
        locks = ["kept" if process.poll() is None else "lost" for process in (swift_holder, python_holder)]
    changes = await_calm(cluster, admin)[1] - term
    return [case.name, os.path.relpath(program), f"{delete_seconds:.1f}", *(probe.summary for probe in probes), *locks,
            str(changes), "failed" if readiness.failures else "ok"]


def stalls(options: argparse.Namespace) -> None:
    if not importlib.util.find_spec("h11"):
        sys.exit("the Python client needs h11: run this in a virtual environment after `pip install h11`")
    print_head("Renewals", ["", "program", "delete, s", "p99 at the leader, ms", "p99 through a follower, ms",
                            "Swift's 5 s lock", "Python's 10 s lock", "elections", "leader's /readyz"])
    with tempfile.TemporaryDirectory() as directory:
        DelayedNode.library = f"{directory}/delays.so"
        subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-xc", "-", "-o", DelayedNode.library, "-ldl"],
                       input=LIBRARY.encode(), check=True)
        secret = pathlib.Path(directory, "secret")
        secret.touch(0o600)
        secret.write_text(secrets.token_hex(32))
        # Slow syncs need a longer election timeout.
        flags = [*SMALL_CACHES, "-election-timeout", "1s-2s", "-cluster-secret-file", str(secret)]
        for program in options.programs:
            with Cluster(None, flags, node=DelayedNode, program=program) as cluster:
                admin, token = prepare(cluster)
                # The leader alone goes first: for a while after a stall, no node counts as a healthy successor.
                for number in sorted(range(len(CASES)), key=lambda number: not CASES[number].is_leader_alone):
                    print_row(measure_case(cluster, program, number, admin, token))
                    sys.stdout.flush()


def memory(options: argparse.Namespace) -> None:
    print_head("Memory", ["program", "renewals", "seconds", "peak, MiB", "documented, MiB"])
    # A million syncs would take too long on a disk.
    parent = "/dev/shm" if pathlib.Path("/dev/shm").is_dir() else None
    for program in options.programs:
        with Cluster(parent, [*SMALL_CACHES, "-log-segment-size", "4MiB", "-watch-history", "0"], count=1,
                     program=program) as cluster:
            node = cluster.wait_for_leader()
            connection = Connection(node)
            renewal = {"ids": [connection.require("POST", "/lease", {"ttl": 60})["id"]]}
            start, count = time.monotonic(), 0
            while count < options.renewals and time.monotonic() - start < options.seconds:
                connection.require("POST", "/lease/renew", renewal)
                count += 1
            print_row([os.path.relpath(program), f"{count:,}", f"{time.monotonic() - start:.0f}",
                       f"{node.high_water:.0f}", str(DOCUMENTED_MIB)])
            sys.stdout.flush()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measurement", choices=["stalls", "memory"])
    parser.add_argument("programs", nargs="+", type=os.path.abspath, metavar="program")
    parser.add_argument("--renewals", type=int, default=1_000_000, help="for memory")
    parser.add_argument("--seconds", type=int, default=100, help="after which memory stops early, for each program")
    options = parser.parse_args()
    (stalls if options.measurement == "stalls" else memory)(options)


if __name__ == "__main__":
    main()
