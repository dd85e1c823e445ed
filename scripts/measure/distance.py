#!/usr/bin/env python3
"""Measures the median latency of puts and linearizable gets, in round trips between three distant nodes. The nodes run
in a network namespace and reach each other through a TUN device that delays every packet. Clients are not delayed.

    make build
    scripts/measure/distance.py [--round-trip MS] [--program VIKDB] [--etcd]

Needs /dev/net/tun, Debian's iproute2 and wrk, and for --etcd its etcd-server. Leaves nothing behind.
"""
import argparse
import fcntl
import os
import queue
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time

import load
from cluster import ROOT, Cluster, Node
from etcd import EtcdNode

NEAR, FAR = "10.9.0.1", "10.9.0.2"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
IN_NAMESPACE = "VIK_IN_NAMESPACE"
VIKDB_GET = ("GET", 'path = "/kv/" .. key(1)')
ETCD_GET = ("POST", """path = "/v3/kv/range" body = '{"key":"' .. key(1) .. '"}'""")


def start_reflector(delay: float) -> None:
    """Makes FAR another name for this machine. A packet to it comes back after `delay` seconds with its source and
    destination swapped, which leaves its checksums valid."""
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
    for command in ("link set lo up", f"address add {NEAR}/24 dev far", "link set far up"):
        subprocess.run(["ip", *command.split()], check=True)
    packets: queue.SimpleQueue[tuple[bytes, float]] = queue.SimpleQueue()

    def receive() -> None:
        while True:
            packets.put((os.read(device, 1 << 16), time.monotonic() + delay))

    def send() -> None:
        while True:
            packet, due = packets.get()
            time.sleep(max(due - time.monotonic(), 0))
            if packet[0] >> 4 == 4:
                os.write(device, packet[:12] + packet[16:20] + packet[12:16] + packet[20:])

    for work in (receive, send):
        threading.Thread(target=work, daemon=True).start()


def measure(cluster: Cluster, is_etcd: bool, round_trip: float, runs: int) -> dict[str, float]:
    put, get = (load.ETCD_PUT, ETCD_GET) if is_etcd else (load.VIKDB_PUT, VIKDB_GET)
    for node in cluster.nodes:
        node.dialled, node.listening = FAR, NEAR
    with cluster:
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        figures = {}
        for name, node, request in (("put", leader, put), ("get at the leader", leader, get),
                                    ("get at a follower", follower, get)):
            for connections in (1, 64):
                script = load.script(request, keys=1)
                medians = [load.run(cluster, node, script, connections, 3)["p50, us"] for _ in range(runs)]
                figures[f"{name} | {connections}"] = statistics.median(medians) / 1000 / round_trip
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--round-trip", type=float, default=150, metavar="MS")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    parser.add_argument("--etcd", action="store_true", help="measure etcd instead")
    options = parser.parse_args()
    if IN_NAMESPACE not in os.environ:
        command = ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv]
        os.execvpe(command[0], command, {**os.environ, IN_NAMESPACE: "1"})
    start_reflector(options.round_trip / 2000)
    node, program = (EtcdNode, "etcd") if options.etcd else (Node, options.program)
    with tempfile.NamedTemporaryFile() as secret:
        # To a node, FAR looks like an address behind NAT, for which it needs a secret.
        if not options.etcd:
            subprocess.run([program, "secret"], stdout=secret, check=True)
        cluster = Cluster(tempfile.gettempdir(), [] if options.etcd else ["-cluster-secret-file", secret.name],
                          node=node, program=program)
        figures = measure(cluster, options.etcd, options.round_trip, options.runs)
    print("| | connections | round trips |\n|---|---|---|")
    for name, figure in figures.items():
        print(f"| {name} | {figure:.2f} |")


if __name__ == "__main__":
    main()
