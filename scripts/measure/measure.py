#!/usr/bin/env python3
"""Runs the workloads of workloads.py on three VikDB nodes and on three of etcd, and prints one Markdown table.

Figures are per request or, for bulk work, per key. CPU time is that of the nodes and the client together.
It needs an otherwise idle machine, and leaves nothing behind.
"""
import argparse
import contextlib
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator

import rounds
from cluster import ROOT, Cluster, Node
from etcd import EtcdNode
from secure import SecureEtcdNode, SecureNode
from store import CLIENT_CPU, CPU, P99, RATE, CommandFailure, Store
from table import cell, print_head, print_row, ratio
from workloads import GROUPS, Group, Workload

OURS, PEER, EARLIER = "VikDB", "peer", "earlier"


@contextlib.contextmanager
def running(options: argparse.Namespace, group: Group, side: str) -> Iterator[Store]:
    is_etcd = side == PEER
    root = options.compare if side == EARLIER else options.root
    # Nothing else is inherited, because the user's variables may name a real cluster.
    variables = {"PATH": f"{root}:{root}/.build/release:{os.environ['PATH']}", "PYTHON": sys.executable,
                 "DURATION": str(options.seconds), "CLIENTS": f"{root}/clients",
                 "PYTHONPATH": f"{root}/clients/python/src"}
    node, etcd_node = (SecureNode, SecureEtcdNode) if group.is_secure else (Node, EtcdNode)
    # etcd may have as many operations in a transaction as VikDB.
    cluster = (Cluster(options.dir, ["--max-txn-ops", "1000"], node=etcd_node, program="etcd") if is_etcd
               else Cluster(options.dir, node=node, program=f"{root}/vikdb"))
    with cluster:
        store = Store(cluster, variables)
        group.fill(store)
        yield store


def measure_row(options: argparse.Namespace, name: str, workload: Workload, stores: dict[str, Store]) -> list[str]:
    def measure(_: str, side: str) -> rounds.Figures | None:
        if side == PEER:
            return workload.peer(stores[OURS if workload.is_peer_ours else PEER]) if workload.peer else None
        try:
            return workload.ours(stores[side])
        except CommandFailure as failure:
            if side == OURS:
                raise
            # An earlier checkout may lack what a row needs, which leaves its cells empty.
            print(f"{name}, {side}: {failure}", file=sys.stderr)
            return None

    runs = rounds.take_turns(options.rounds, [name], list(stores), measure, lambda: None)[name]
    ours, peer = runs[OURS], runs[PEER]
    row = [name, cell(ours, CPU), cell(ours, CLIENT_CPU), cell(peer, CPU), ratio(ours, peer, CPU),
           cell(ours, RATE), cell(peer, RATE), ratio(ours, peer, RATE),
           cell(ours, P99), cell(peer, P99), ratio(ours, peer, P99)]
    if options.compare:
        row += [cell(runs[EARLIER], CPU), *(ratio(runs[EARLIER], peer, figure) for figure in (CPU, RATE, P99))]
    return row


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default="", type=re.compile, metavar="REGEX", help='rows such as "command: scan"')
    parser.add_argument("--rounds", type=int, default=rounds.MIN_ROUNDS, help="default: %(default)s")
    parser.add_argument("--seconds", type=int, default=2, help="of each run that repeats a request; default: 2")
    parser.add_argument("--root", type=os.path.abspath, default=ROOT, metavar="DIR",
                        help="measure the node and the clients of this built checkout; default: this one")
    parser.add_argument("--compare", type=os.path.abspath, metavar="DIR", help="also measure those of this one")
    parser.add_argument("--dir", help="where the nodes' files go; default: $TMPDIR or /tmp")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    for program in (f"{options.root}/vikdb", f"{options.compare or options.root}/vikdb", "etcd", "etcdctl", "wrk"):
        if not shutil.which(program):
            parser.error(f"cannot find {program}; make measure builds and installs what this needs")
    return options


def main() -> None:
    options = parse()
    chosen = [(group, {name: workload for workload in group.workloads
                       if options.only.search(name := f"{group.name}: {workload.name}")}) for group in GROUPS]
    if not any(workloads for _, workloads in chosen):
        sys.exit("--only matches no row of scripts/measure/workloads.py")
    print("-", subprocess.check_output(["etcd", "--version"], text=True).splitlines()[0])
    print(rounds.describe(options.rounds))
    head = ["", CPU, CLIENT_CPU, f"peer's {CPU}", "CPU, peer = 1", RATE, f"peer's {RATE}", "rate, peer = 1",
            P99, f"peer's {P99}", "p99, peer = 1"]
    if options.compare:
        head += [f"earlier {CPU}", *(f"earlier {figure}, peer = 1" for figure in ("CPU", "rate", "p99"))]
    print_head("Workloads", head)
    sides = [OURS, PEER, EARLIER] if options.compare else [OURS, PEER]
    for group, workloads in chosen:
        with contextlib.ExitStack() as stack:
            stores = {side: stack.enter_context(running(options, group, side)) for side in sides if workloads}
            for name, workload in workloads.items():
                print_row(measure_row(options, name, workload, stores))
                sys.stdout.flush()


if __name__ == "__main__":
    main()
