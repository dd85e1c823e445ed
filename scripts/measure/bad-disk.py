#!/usr/bin/env python3
"""Measures what clients see while a disk hangs, is overloaded or is full. faulty-disk.c models the first two; it cannot
affect etcd, which does not use the C library.

    make build
    scripts/measure/bad-disk.py hung          the I/O of one lane after another hangs at the leader of three nodes
    scripts/measure/bad-disk.py overloaded    400 clients with a timeout of 1 s share 100 reads a second
    scripts/measure/bad-disk.py full          renewals and deletes with 50 MiB free; needs root, to mount a tmpfs

Needs a C compiler. Leaves nothing behind.
"""
import argparse
import contextlib
import itertools
import os
import pathlib
import random
import subprocess
import tempfile
import time
from collections.abc import Callable

import bulk
import dataset
from cluster import ROOT, Cluster, Node, wait_for
from table import number, print_row

KEYS = 200_000
# Small enough that flushes are frequent, and that nearly every read needs the disk.
FLAGS = ["-memtable-max-size", "4MiB", "-log-segment-size", "4MiB", "-block-cache-size", "1MiB"]
LANES = ["log", "apply", "background", "read", "disk", "fetch"]
HANG_SECONDS = 25


def key_path(position: int) -> str:
    return "/raw/" + dataset.KEY_FORMAT % (position * dataset.STEP % dataset.PRIME)


def random_get() -> bulk.Request:
    return "GET", key_path(random.randrange(KEYS)), None


def fault(node: Node, name: str) -> pathlib.Path:
    return pathlib.Path(os.environ["VIK_FAULTS"], f"{node.process.pid}-{name[:15]}")


def longest_gap(seconds: float, succeeds: Callable[[], bool]) -> float:
    """Calls `succeeds` repeatedly, and returns the longest time without a success."""
    began = last = time.monotonic()
    longest = 0.0
    while time.monotonic() < began + seconds:
        is_success = succeeds()
        longest = max(longest, time.monotonic() - last)
        last = time.monotonic() if is_success else last
        time.sleep(0.02)
    return longest


def hung(directory: str, options: argparse.Namespace) -> None:
    print("| hung lane | longest time without a write that then expires, s | new leader | old leader ready |")
    print("|---" * 4 + "|")
    for lane in LANES:
        with Cluster(directory, FLAGS, program=options.program) as cluster:
            leader = cluster.wait_for_leader()
            follower = next(node for node in cluster.nodes if node is not leader)
            dataset.fill(leader, KEYS // 4)
            client = bulk.Client(follower.api, timeout=1)
            # Expiry scans read tables once these deadlines are flushed.
            for position in range(200):
                client.send("PUT", f"/raw/lasting/{position}?ttl=3600", b"1")

            def expires(client: bulk.Client = client) -> bool:
                if client.send("PUT", "/raw/brief?ttl=1", b"1")[0] != 200:
                    return False
                time.sleep(1.25)
                return client.send("GET", "/raw/brief")[0] == 404

            def write() -> bulk.Request:
                return "PUT", key_path(random.randrange(KEYS // 4)) + "?ttl=3600", bytes(50_000)

            with bulk.repeating(follower.api, write, 0.01), bulk.repeating(
                    leader.api, lambda: ("GET", key_path(random.randrange(KEYS // 4)), None), 0.01, timeout=1):
                time.sleep(3)
                fault(leader, f"vikdb-{lane}").touch()
                gap = longest_gap(HANG_SECONDS, expires)
            is_ready = bulk.Client(leader.api).send("GET", "/readyz")[0] == 200
            print_row([lane, number(gap), "no" if leader.is_leader else "yes", "yes" if is_ready else "no"])


def overloaded(directory: str, options: argparse.Namespace) -> None:
    with Cluster(directory, FLAGS, count=1, program=options.program) as cluster:
        node = cluster.wait_for_leader()
        dataset.fill(node, KEYS)
        node.request("POST", "/maintenance/merge")
        time.sleep(5)
        client, reads = bulk.Client(node.api, timeout=60), fault(node, "slow")
        for _ in range(200):  # Opens the tables.
            client.send(*random_get())
        reads.touch()
        hits = node.metric("vikdb_block_cache_hits_total")
        with bulk.repeating(node.api, random_get, 0, connections=400, timeout=1) as tally:
            time.sleep(options.seconds or 10)
        count, began = reads.stat().st_size, time.monotonic()
        wait_for("a read", lambda: client.send(*random_get())[0] == 200, 120)
        print(f"After the clients had left, the next get took {time.monotonic() - began:.2f} s")
        served = len(tally.milliseconds) - (node.metric("vikdb_block_cache_hits_total") - hits)
        print(f"{served:.0f} of the disk's {count} reads reached a client: {100 * served / count:.0f} %")


def full(directory: str, options: argparse.Namespace) -> None:
    with contextlib.ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1g,mode=700", "none", directory], check=True)
        stack.callback(subprocess.run, ["umount", directory])
        node = stack.enter_context(Cluster(directory, FLAGS, count=1, program=options.program)).wait_for_leader()
        dataset.fill(node, 3 * KEYS)
        renewal = bulk.small_requests(node.api, is_etcd=False)["renewals"]
        bulk.Client(node.api).send("POST", "/v3/kv/put", b'{"key":"YQ==","value":"YQ=="}')
        time.sleep(5)

        def free() -> int:
            space = os.statvfs(directory)
            return space.f_bavail * space.f_frsize

        filler = stack.enter_context(open(f"{directory}/filler", "wb"))

        def fill() -> None:
            """Another program takes whatever the node frees."""
            if (excess := free() - (50 << 20)) > 0:
                os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, excess)

        fill()
        positions, seconds, least = itertools.count(), options.seconds or 1800, free()
        with (bulk.repeating(node.api, bulk.always(renewal), 0.02) as renewals,
              bulk.repeating(node.api, lambda: ("DELETE", key_path(next(positions)), None), 0.05) as deletes):
            for _ in range(seconds * 10):
                least = min(least, free())
                fill()
                time.sleep(0.1)
        for name, tally in [("renewals", renewals), ("deletes", deletes)]:
            print(f"{tally.rejected} of {tally.rejected + len(tally.milliseconds):,} {name} rejected in {seconds} s")
        level0 = node.metric('vikdb_tables{level="0"}')
        print(f"Free: at least {least >> 20} MiB, at the end {free() >> 20} MiB, with {level0:.0f} tables on level 0")
        scattered = itertools.count(KEYS)
        with bulk.repeating(node.api, lambda: ("DELETE", key_path(next(scattered)), None), 0, 8) as deletes:
            time.sleep(60)
        time.sleep(25)
        print(f"After deleting {len(deletes.milliseconds):,} scattered keys of {3 * KEYS:,} and no more filling: "
              f"{deletes.rejected} rejected, {free() >> 20} MiB free")


def main() -> None:
    faults = {"hung": hung, "overloaded": overloaded, "full": full}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("fault", choices=faults)
    parser.add_argument("--seconds", type=int, help="how long the disk is overloaded (10) or full (1800)")
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as faults_directory, tempfile.TemporaryDirectory() as directory:
        library = f"{faults_directory}/faulty-disk.so"
        subprocess.run(
            ["cc", "-O2", "-shared", "-fPIC", "-o", library, f"{ROOT}/scripts/measure/faulty-disk.c"], check=True)
        os.environ.update(LD_PRELOAD=library, VIK_FAULTS=faults_directory)
        faults[options.fault](directory, options)


if __name__ == "__main__":
    main()
