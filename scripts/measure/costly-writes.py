#!/usr/bin/env python3
"""Measures renewals and small puts at a follower, beside writes to the leader that cost more than their size suggests,
and with slow logs. Three nodes, whose disks faulty-disk.c models.

    make build
    scripts/measure/costly-writes.py [--program VIKDB]... [--load NAME]... [--seconds N]

    touches           eight connections touch values of 1 MB; each disk writes 25 MB/s
    cold              eight connections overwrite keys that are only in tables, by batches of 1,000 with a TTL, and
                      some keys expire; a read takes 2 ms
    unlock            1,000 connections put 16 kB, and one takes and releases a lock under /v3; 10 MB/s
    large             200 connections put 24 kB, and one puts 1 MB; 10 MB/s
    slow-leader-log   a sync takes 300 ms at the first leader
    slow-logs         a sync takes 500 ms at every node, and the holder of a lease of 3 s dies

Needs a C compiler and 3 GB of disk. Leaves nothing behind.
"""
import argparse
import contextlib
import itertools
import json
import os
import random
import resource
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import bulk
import dataset
from cluster import ROOT, Cluster, Node, wait_for
from table import number, print_row

PAUSE_SECONDS, WARM_UP_SECONDS = 0.05, 2
TOUCHED_KEYS = 32
COLD_KEYS, COLD_VALUE_BYTES, COLD_MEMTABLE_MB = 200_000, 800, 16
LEASE_SECONDS = 3
FLAGS = {"cold": ["-memtable-max-size", f"{COLD_MEMTABLE_MB}MB", "-block-cache-size", "64MiB"]}


def set_fault(nodes: list[Node], name: str, parameter: int) -> None:
    for node in nodes:
        with open(f"{os.environ['VIK_FAULTS']}/{node.process.pid}-{name}", "wb") as file:
            file.truncate(parameter)


def post(path: str, message: dict[str, object]) -> bulk.Request:
    return "POST", path, json.dumps(message).encode()


def text(key: str) -> str:
    return bulk.encoded(key.encode()).decode()


class Probe:
    """A client that retries each request until it succeeds. Unlike `bulk.repeating`, it also counts the request that is
    in flight at the end, which may be the slowest."""

    def __init__(self, node: Node, is_over: threading.Event) -> None:
        self.client, self.is_over, self.tally = bulk.Client(node.api), is_over, bulk.Tally()
        # In seconds, from the first attempt to the one that succeeded.
        self.waits: list[float] = []
        self.unserved_seconds = 0.0

    def send(self, request: bulk.Request) -> bytes | None:
        """Returns the response body, or None if the run ended first."""
        first = time.monotonic()
        while True:
            start = time.monotonic()
            status, body = self.client.send(*request)
            end = time.monotonic()
            # A streaming route of etcd's can report an error after the status 200.
            if status == 200 and not body.startswith(b'{"error"'):
                self.tally.milliseconds.append((end - start) * 1000)
                self.waits.append(end - first)
                return body
            if status not in (0, 200, 429) and status < 500:
                raise SystemExit(f"{request[1]} failed: {status} {body.decode()}")
            self.tally.rejected += 1
            if self.is_over.wait(PAUSE_SECONDS):
                self.unserved_seconds = end - first
                return None

    def repeat(self, request: bulk.Request) -> None:
        while not self.is_over.wait(PAUSE_SECONDS):
            self.send(request)

    @property
    def rejections(self) -> str:
        return f"{self.tally.rejected:,} of {self.tally.rejected + len(self.waits):,}"

    @property
    def latencies(self) -> str:
        figures = [self.tally.percentile(50), self.tally.percentile(99), max(self.tally.milliseconds, default=0)]
        return "; ".join([*(map(number, figures) if self.waits else ["none served"]), self.rejections])

    @property
    def times_to_success(self) -> str:
        parts = [f"{self.rejections} rejected"]
        if self.waits:
            parts.append(f"median {number(statistics.median(self.waits))} s, slowest {number(max(self.waits))} s")
        if self.unserved_seconds:
            parts.append(f"still unserved after {number(self.unserved_seconds)} s")
        return ", ".join(parts)


class Run:
    """One load on one cluster."""

    def __init__(self, cluster: Cluster, seconds: int) -> None:
        self.nodes: list[Node] = cluster.nodes
        self.cluster, self.seconds, self.is_over = cluster, seconds, threading.Event()
        self.leader: Node = cluster.wait_for_leader()
        self.follower = next(node for node in self.nodes if node is not self.leader)
        wait_for("a write at a follower", lambda: bulk.Client(self.follower.api).send(
            "PUT", "/raw/small", b"small")[0] == 200, 30)
        self.requests = bulk.small_requests(self.follower.api, is_etcd=False)
        self.renewals, self.puts = self.probe(self.follower), self.probe(self.follower)
        self.load_cells, self.leader_changes = ["", ""], 0

    def probe(self, node: Node) -> Probe:
        return Probe(node, self.is_over)

    def prepare(self, request: bulk.Request) -> bytes:
        client = bulk.Client(self.leader.api)

        def attempt() -> bytes | None:
            status, body = client.send(*request)
            return body if status == 200 else None

        return wait_for(f"the success of {request[1]}", attempt, 60)

    def total(self, metric: str) -> float:
        return sum(node.metric(metric) for node in self.nodes)

    @contextlib.contextmanager
    def writing(self, request: Callable[[], bulk.Request], connections: int) -> Iterator[None]:
        # Threads start slowly while others are busy, so none sends until all are there.
        have_started = threading.Event()
        barrier = threading.Barrier(connections, have_started.set)

        def next_request() -> bulk.Request:
            if not have_started.is_set():
                barrier.wait()
            return request()

        with bulk.repeating(self.leader.api, next_request, 0, connections) as tally:
            time.sleep(WARM_UP_SECONDS)
            yield
        self.load_cells = [number(len(tally.milliseconds) / tally.seconds), f"{tally.rejected:,}"]

    def measure(self, *others: Callable[[], None]) -> None:
        """Runs the renewals, the small puts and `others`, each in a thread. All must return once `is_over` is set."""
        elections = self.total("vikdb_elections_won_total")
        with ThreadPoolExecutor(2 + len(others)) as pool:
            try:
                threads = [pool.submit(self.renewals.repeat, self.requests["renewals"]),
                           pool.submit(self.puts.repeat, self.requests["small puts"]), *map(pool.submit, others)]
                time.sleep(self.seconds)
            finally:
                self.is_over.set()
            for thread in threads:
                thread.result()
        self.leader_changes = int(self.total("vikdb_elections_won_total") - elections)


def random_puts(value_bytes: int) -> Callable[[], bulk.Request]:
    value = os.urandom(value_bytes)
    return lambda: ("PUT", f"/raw/bulk/{random.randrange(bulk.DATA_BYTES // value_bytes)}", value)


def touches(run: Run) -> str:
    keys = [f"touched/{position}" for position in range(TOUCHED_KEYS)]
    for key in keys:
        run.prepare(("PUT", f"/raw/{key}?ttl=3600", os.urandom(bulk.VALUE_BYTES)))
    requests = [
        post("/kv/txn?forward=true", {"then": [{"op": "touch", "key": text(key), "ttl": 3600, "any_version": True}]})
        for key in keys]
    set_fault(run.nodes, "write-rate", 25_000_000)
    with run.writing(lambda: random.choice(requests), bulk.CONNECTIONS):
        run.measure()
        stalls = max(node.metric("vikdb_write_stalls_total") for node in run.nodes)
    return f"{stalls:.0f} write stalls at the worst node"


def cold(run: Run) -> str:
    values = [bulk.encoded(os.urandom(bulk.BATCH_VALUE_BYTES)) for _ in range(dataset.BATCH + 1)]

    def batch(position: int, ttl: int) -> bulk.Request:
        keys = dataset.encoded_keys(range(position * dataset.BATCH, (position + 1) * dataset.BATCH))
        return "POST", "/kv/batch?forward=true", b'{"ttl":%d,' % ttl + dataset.batch(keys, values, is_etcd=False)[1:]

    def overwrite() -> bulk.Request:
        """Takes the keys in turn, so that they have left the memtable when they come again."""
        position = next(positions) % (COLD_KEYS // dataset.BATCH)
        return batch(position, 3600 if position % 4 else 2)

    dataset.fill(run.leader, COLD_KEYS, value_bytes=COLD_VALUE_BYTES)
    # The load's own keys expire while they are still in the memtable. These are pushed out of it first.
    run.prepare(batch(COLD_KEYS // dataset.BATCH - 1, 2 + run.seconds // 2))
    for position in range(COLD_MEMTABLE_MB + 1):
        run.prepare(("PUT", f"/raw/filler/{position}", bytes(bulk.VALUE_BYTES)))
    wait_for("the flushes", lambda: run.total("vikdb_sealed_memtables") + run.total("vikdb_unapplied_entries") == 0, 60)
    positions = itertools.count()
    set_fault(run.nodes, "read-delay", 2000)
    misses = run.leader.metric("vikdb_block_cache_misses_total")
    with run.writing(overwrite, bulk.CONNECTIONS):
        run.measure()
        misses = run.leader.metric("vikdb_block_cache_misses_total") - misses
        expired = run.leader.metric("vikdb_ended_keys_total")
    # The median hides long waits, because several quick renewals fit into each gap between them.
    waited = sum(wait for wait in run.renewals.waits if wait > 0.5)
    return (f"renewals of over 0.5 s took {waited:.1f} s in all; {misses:,.0f} cache misses at the leader; "
            f"{expired:,.0f} keys expired")


def unlock(run: Run) -> str:
    lease = json.loads(run.prepare(post("/v3/lease/grant", {"TTL": 3600})))["ID"]
    locks, unlocks = run.probe(run.leader), run.probe(run.leader)

    def lock_and_unlock() -> None:
        while not run.is_over.wait(PAUSE_SECONDS):
            if body := locks.send(post("/v3/lock/lock", {"name": text("lock"), "lease": lease})):
                unlocks.send(post("/v3/lock/unlock", {"key": json.loads(body)["key"]}))

    set_fault(run.nodes, "write-rate", 10_000_000)
    with run.writing(random_puts(16_000), 1000):
        run.measure(lock_and_unlock)
    return f"lock: {locks.times_to_success}; unlock: {unlocks.times_to_success}"


def large(run: Run) -> str:
    probe = run.probe(run.leader)
    set_fault(run.nodes, "write-rate", 10_000_000)
    with run.writing(random_puts(24_000), 200):
        run.measure(lambda: probe.repeat(("PUT", "/raw/large", os.urandom(bulk.VALUE_BYTES))))
    return f"1 MB put: {probe.times_to_success}"


def slow_leader_log(run: Run) -> str:
    moved_after: float | None = None
    earlier_puts = 0

    def watch() -> None:
        nonlocal moved_after, earlier_puts
        began = time.monotonic()
        while not run.is_over.wait(0.1):
            if any(node.metric("vikdb_is_leader") for node in run.nodes if node is not run.leader):
                moved_after, earlier_puts = time.monotonic() - began, len(run.puts.waits)
                return

    set_fault([run.leader], "sync-delay", 300_000)
    run.measure(watch)
    if moved_after is None:
        return f"leadership did not move; put median {number(run.puts.tally.percentile(50))} ms"
    times = run.puts.tally.milliseconds
    before, after = (number(statistics.median(part)) + " ms" if part else "unknown"
                     for part in (times[:earlier_puts], times[earlier_puts:]))
    return f"leadership moved after {number(moved_after)} s; put median {before} before, {after} after"


def slow_logs(run: Run) -> str:
    holder, reader = run.probe(run.follower), bulk.Client(run.follower.api)
    result = "the lease was not renewed"

    def renew_and_die() -> None:
        nonlocal result
        if not (body := holder.send(post("/v3/lease/keepalive", {"ID": lease}))):
            return
        if "TTL" not in json.loads(body)["result"]:
            result = "the lease expired before its renewal"
            return
        # The latest that the deadline can be, since the renewal took effect before its response.
        deadline = time.monotonic() + LEASE_SECONDS
        while not run.is_over.wait(PAUSE_SECONDS):
            if reader.send("GET", "/raw/held")[0] == 404:
                result = f"the lease expired {number(time.monotonic() - deadline)} s after its deadline"
                return
        result = f"the lease still held {number(time.monotonic() - deadline)} s after its deadline"

    lease = json.loads(run.prepare(post("/v3/lease/grant", {"TTL": LEASE_SECONDS})))["ID"]
    run.prepare(post("/v3/kv/put", {"key": text("held"), "value": text("held"), "lease": lease}))
    set_fault(run.nodes, "sync-delay", 500_000)
    run.measure(renew_and_die)
    return result


# Each returns the figure that is particular to it.
LOADS = {"touches": touches, "cold": cold, "unlock": unlock, "large": large, "slow-leader-log": slow_leader_log,
         "slow-logs": slow_logs}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", action="append", metavar="VIKDB", help="may be repeated (default: ./vikdb)")
    parser.add_argument("--load", action="append", choices=LOADS, metavar="NAME", help="may be repeated (default: all)")
    parser.add_argument("--seconds", type=int, default=20, help="duration of each load (default: 20)")
    options = parser.parse_args()
    # The usual soft limit of 1,024 descriptors is too close to 1,000 connections.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    print("Renewals and small puts: median; p99; slowest, all in ms; rejected\n")
    print_row(["load", "program", "requests a second", "rejected", "renewals", "small puts", "leader changes", ""])
    print("|---" * 8 + "|", flush=True)
    with tempfile.TemporaryDirectory() as directory:
        library = f"{directory}/faulty-disk.so"
        subprocess.run(
            ["cc", "-O2", "-shared", "-fPIC", "-o", library, f"{ROOT}/scripts/measure/faulty-disk.c"], check=True)
        for load, program in itertools.product(options.load or LOADS, options.program or [f"{ROOT}/vikdb"]):
            # Faults are named by process ID, which a later node could get again.
            os.environ.update(LD_PRELOAD=library, VIK_FAULTS=tempfile.mkdtemp(dir=directory))
            with Cluster(directory, FLAGS.get(load, []), program=program) as cluster:
                run = Run(cluster, options.seconds)
                figure = LOADS[load](run)
                print_row([load, program, *run.load_cells, run.renewals.latencies, run.puts.latencies,
                           str(run.leader_changes), figure])
                sys.stdout.flush()


if __name__ == "__main__":
    main()
