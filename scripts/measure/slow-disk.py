#!/usr/bin/env python3
"""Measures gets from a disk that takes a millisecond for each read, with 64 connections to one of three nodes.
Meanwhile another client reads a key that is in memory. slow-reads.c models the disk; it cannot slow down etcd, which
maps its file into memory.

    make build
    scripts/measure/slow-disk.py [--connections N] [--runs N] [--program VIKDB]

Needs a C compiler and Debian's wrk. Leaves nothing behind.
"""
import argparse
import os
import pathlib
import subprocess
import tempfile
import time

import dataset
import load
from cluster import ROOT, Cluster, Node
from probe import Probe
from table import cell, print_row

KEYS = 500_000
# Small enough that nearly every get needs the disk.
FLAGS = ["-memtable-max-size", str(4 << 20), "-block-cache-size", str(1 << 20)]


def measure(cluster: Cluster, leader: Node, connections: int) -> dict[str, float]:
    with Probe(leader, "GET", "/raw/in-memory") as in_memory:
        gets = load.run(cluster, leader, dataset.gets(KEYS), connections, 4)
    return {
        "gets from the disk, per second": gets["a second"], "gets from the disk, p99 ms": gets["p99, us"] / 1000,
        "a key in memory, median ms": in_memory.percentile(50)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        library, trigger = f"{directory}/slow-reads.so", pathlib.Path(directory, "slow")
        subprocess.run(
            ["cc", "-O2", "-shared", "-fPIC", "-o", library, f"{ROOT}/scripts/measure/slow-reads.c"], check=True)
        os.environ.update(LD_PRELOAD=library, VIK_SLOW_READS=str(trigger))
        with Cluster(directory, FLAGS, program=options.program) as cluster:
            leader = cluster.wait_for_leader()
            dataset.fill(leader, KEYS)
            time.sleep(3)  # Lets the merges finish.
            leader.request("PUT", "/raw/in-memory", "1")
            trigger.touch()
            runs = [measure(cluster, leader, options.connections) for _ in range(options.runs)]
    print("| | median (range) |\n|---|---|")
    for name in runs[0]:
        print_row([name, cell(runs, name)])


if __name__ == "__main__":
    main()
