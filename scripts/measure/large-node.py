#!/usr/bin/env python3
"""Loads a hundred million keys into one node with default flags, over HTTP and in random order. Then measures gets,
memory, a restart after kill -9, a backup, and the snapshot for a second member.

    make build
    scripts/measure/large-node.py [--keys N] [--value-size BYTES]

Needs Debian's wrk, 3 GB of memory for the keys, and 20 GB of disk. Leaves nothing behind.
"""
import argparse
import json
import os
import time

import dataset
import load
from cluster import Cluster, Node, wait_for
from scale import seconds_of, small_puts, wait_until_idle


class GrowingNode(Node):
    """The first node founds a cluster alone, and the others join it."""

    def command(self, nodes: list[Node]) -> list[str]:
        return [*super().command([self]), "-node-id", self.label, "-replication-port", str(self.replication),
                "-cluster" if self is nodes[0] else "-join", f"127.0.0.1:{nodes[0].replication}"]


def serves_reads(node: Node) -> bool:
    try:
        return bool(node.request("GET", "/raw/" + dataset.KEY_FORMAT % 0))
    except (OSError, ValueError):
        return False


def print_gets(when: str, cluster: Cluster, keys: int) -> None:
    gets = load.run(cluster, cluster.nodes[0], dataset.gets(keys), 64, 5)
    print(f"gets {when}: {gets['a second']:,.0f}/s, p99 {gets['p99, us'] / 1000:.0f} ms", flush=True)


def measure(cluster: Cluster, keys: int, value_bytes: int) -> None:
    node = cluster.wait_for_leader()
    with small_puts(node) as puts:
        rate = dataset.fill(node, keys, value_bytes=value_bytes)
    print(f"loading: {rate:,.0f} keys/s; other puts' p99 {puts.percentile(99):.0f} ms", flush=True)
    print_gets("right afterwards", cluster, keys)
    wait_until_idle(cluster)
    print_gets("after the merges", cluster, keys)
    size = sum(file.stat().st_size for file in os.scandir(f"{node.directory}/sst"))
    print(f"tables: {size / 1e9:.1f} GB; peak memory: {node.high_water:.0f} MiB", flush=True)

    node.stop(kill=True)
    began = time.monotonic()
    cluster.start(node)
    wait_for("the restart", lambda: serves_reads(node))
    print(f"restart: {time.monotonic() - began:.1f} s", flush=True)

    file = f"{cluster.directory}/backup"
    seconds = seconds_of(node.program, "backup", file, "-endpoints", cluster.urls)
    print(f"backup: {seconds:.0f} s, {os.path.getsize(file) / 1e9:.1f} GB", flush=True)
    os.remove(file)

    second = GrowingNode(2, cluster.directory, node.program)
    cluster.nodes.append(second)
    began = time.monotonic()
    member = {"node_id": second.label, "address": f"127.0.0.1:{second.replication}"}
    node.request("POST", "/cluster/members", json.dumps(member))
    cluster.start(second)
    wait_for("the second member", lambda: serves_reads(second), 3_600)
    print(f"a second member: {time.monotonic() - began:.0f} s; peak memory: {second.high_water:.0f} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=100_000_000)
    parser.add_argument("--value-size", type=int, default=32, metavar="BYTES")
    parser.add_argument("--dir", help="where the nodes' files go (default: $TMPDIR or /tmp)")
    options = parser.parse_args()
    with Cluster(options.dir, count=1, node=GrowingNode) as cluster:
        measure(cluster, options.keys, options.value_size)


if __name__ == "__main__":
    main()
