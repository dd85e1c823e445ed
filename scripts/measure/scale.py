#!/usr/bin/env python3
"""Loads ten million keys into three nodes with default flags. Then measures gets, a backup, its restore, and the
snapshot for a node that lost its disk. Meanwhile one client writes a small value every 10 ms.

    make build
    scripts/measure/scale.py [--keys N] [--runs N] [--program VIKDB] [--etcd]

Needs Debian's wrk, and 25 GB of disk. --etcd needs its etcd-server, and measures only loading and gets. Leaves nothing
behind.
"""
import argparse
import shutil
import subprocess
import sys
import tempfile
import time

import dataset
import load
from cluster import ROOT, Cluster, Node, wait_for
from etcd import EtcdNode
from probe import Probe
from table import cell, print_row

Figures = dict[str, float]
ETCD_FLAGS = ["--max-txn-ops", str(dataset.BATCH)]


def small_puts(leader: Node, is_etcd: bool = False) -> Probe:
    if is_etcd:
        return Probe(leader, "POST", "/v3/kv/put", '{"key":"cHJvYmU=","value":"eA=="}')
    return Probe(leader, "PUT", "/raw/probe", "x")


def seconds_of(*command: str) -> float:
    began = time.monotonic()
    subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
    return time.monotonic() - began


def measure_load(cluster: Cluster, keys: int, is_etcd: bool) -> Figures:
    leader = cluster.wait_for_leader()
    before = load.cpu_seconds(cluster.nodes)
    with small_puts(leader, is_etcd) as puts:
        rate = dataset.fill(leader, keys, is_etcd)
    cpu = load.cpu_seconds(cluster.nodes) - before
    gets = load.run(cluster, leader, dataset.gets(keys, is_etcd), 64, 5)
    return {
        "loading, keys/s": rate, "loading, CPU µs/key on all nodes": cpu / keys * 1e6,
        "puts during loading, p99 ms": puts.percentile(99), "gets right afterwards, per second": gets["a second"],
        "gets right afterwards, p99 ms": gets["p99, us"] / 1000}


def wait_until_idle(cluster: Cluster) -> None:
    """Lets pending merges finish, so that each of the following steps is measured alone."""
    def is_idle() -> bool:
        before = load.cpu_seconds(cluster.nodes)
        time.sleep(1)
        return load.cpu_seconds(cluster.nodes) - before < 0.15

    wait_for("the end of the merges", is_idle)


def measure_backup(cluster: Cluster) -> Figures:
    leader = cluster.wait_for_leader()
    with tempfile.TemporaryDirectory(dir=cluster.directory) as directory:
        file = f"{directory}/backup"
        with small_puts(leader) as puts:
            backup = seconds_of(leader.program, "backup", file, "-endpoints", f"http://127.0.0.1:{leader.api}")
        restore = seconds_of(leader.program, "restore", file, "-data-dir", f"{directory}/restored")
    return {"backup, s": backup, "puts during the backup, p99 ms": puts.percentile(99), "restore, s": restore}


def measure_snapshot(cluster: Cluster) -> Figures:
    leader = cluster.wait_for_leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    follower.stop(kill=True)
    shutil.rmtree(follower.directory)
    cluster.start(follower)
    wait_for("the start of the transfer", lambda: follower.log_line("receiving a snapshot"))
    began = time.monotonic()
    with small_puts(leader) as puts:
        wait_for("the installation", lambda: follower.log_line("the snapshot is installed"))
    return {
        "snapshot, s": time.monotonic() - began, "puts during the snapshot, p99 ms": puts.percentile(99),
        "the leader's peak memory, MiB": leader.high_water}


def measure(options: argparse.Namespace) -> Figures:
    cluster = (Cluster(options.dir, ETCD_FLAGS, node=EtcdNode, program="etcd") if options.etcd else
               Cluster(options.dir, program=options.program))
    with cluster:
        figures = measure_load(cluster, options.keys, options.etcd)
        print(figures, file=sys.stderr)
        if options.etcd or options.load_only:
            return figures
        wait_until_idle(cluster)
        for step in (measure_backup, measure_snapshot):
            more = step(cluster)
            print(more, file=sys.stderr)
            figures |= more
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    parser.add_argument("--etcd", action="store_true", help="measure etcd instead")
    parser.add_argument("--load-only", action="store_true", help="measure only loading and gets")
    parser.add_argument("--dir", help="where the nodes' files go (default: $TMPDIR or /tmp)")
    options = parser.parse_args()
    runs = [measure(options) for _ in range(options.runs)]
    print("| | median (range) |\n|---|---|")
    for name in runs[0]:
        print_row([name, cell(runs, name)])


if __name__ == "__main__":
    main()
