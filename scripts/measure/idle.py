#!/usr/bin/env python3
"""Measures the CPU time of three idle nodes, in percent of a core.

    make build
    scripts/measure/idle.py [--runs N] [--program VIKDB]
"""
import argparse
import pathlib
import statistics
import time

from cluster import ROOT, Cluster, Node
from table import cell, print_row

SECONDS = 4


def cpu_seconds(node: Node) -> float:
    """From the scheduler's nanoseconds, because the usual 10 ms units are too coarse."""
    threads = pathlib.Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e9


def measure(cluster: Cluster, leader: Node) -> dict[str, float]:
    before = {node: cpu_seconds(node) for node in cluster.nodes}
    time.sleep(SECONDS)
    percent = {node: (cpu_seconds(node) - seconds) / SECONDS * 100 for node, seconds in before.items()}
    return {"leader": percent.pop(leader), "follower": statistics.mean(percent.values())}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    options = parser.parse_args()
    with Cluster(None, program=options.program) as cluster:
        leader = cluster.wait_for_leader()
        time.sleep(2)
        runs = [measure(cluster, leader) for _ in range(options.runs)]
    print("| | percent of a core, median (range) |\n|---|---|")
    for name in runs[0]:
        print_row([name, cell(runs, name)])


if __name__ == "__main__":
    main()
