#!/usr/bin/env python3
"""Measures renewals, small puts and gets at a follower while eight connections write to the leader as fast as they
can: first values of 1 MB, then batches of 1,000 keys. Both loads overwrite 2 GB. Three nodes, default flags.

    make build
    scripts/measure/bulk-writer.py [--seconds N] [--load 1|2] [--at-follower] [--program VIKDB | --etcd]

`--etcd` needs Debian's etcd-server. Leaves nothing behind.
"""
import argparse
import contextlib
import tempfile
import time

import bulk
from cluster import ROOT, Cluster
from etcd import etcd_cluster
from table import number, print_row

PAUSE_SECONDS = 0.05


def measure(cluster: Cluster, load: str, options: argparse.Namespace) -> list[str]:
    leader = cluster.wait_for_leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    time.sleep(1)  # Lets the followers connect.
    requests = bulk.small_requests(follower.api, options.etcd)
    write, size = bulk.bulk_requests(load, options.etcd)
    with contextlib.ExitStack() as stack:
        target = follower if options.at_follower else leader
        written = stack.enter_context(bulk.repeating(target.api, write, 0, bulk.CONNECTIONS))
        tallies = [
            stack.enter_context(bulk.repeating(follower.api, bulk.always(request), PAUSE_SECONDS))
            for request in requests.values()]
        time.sleep(options.seconds)
    cells = [load, number(len(written.milliseconds) * size / written.seconds / 1e6), number(written.rejected)]
    for tally in tallies:
        total = tally.rejected + len(tally.milliseconds)
        cells.append(f"{tally.rejected} of {total:,}; {number(tally.percentile(99))}; "
                     + number(max(tally.milliseconds, default=0)))
    return [*cells, "no" if leader.is_leader else "yes"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--load", type=int, choices=[1, 2], help="run only this load")
    parser.add_argument("--at-follower", action="store_true", help="send the bulk load to the same follower")
    parser.add_argument("--program", default=f"{ROOT}/vikdb", metavar="VIKDB")
    parser.add_argument("--etcd", action="store_true")
    options = parser.parse_args()
    print("Small requests: rejected; p99 in ms; slowest in ms\n")
    print_row(["bulk load", "MB/s", "bulk rejected", "renewals", "small puts", "gets", "new leader"])
    print("|---" * 7 + "|", flush=True)
    for load in [bulk.LOADS[options.load - 1]] if options.load else bulk.LOADS:
        with tempfile.TemporaryDirectory() as directory:
            cluster = etcd_cluster(directory) if options.etcd else Cluster(directory, program=options.program)
            if options.etcd:
                cluster.flags = ["--max-txn-ops", str(bulk.BATCH_KEYS)]
            with cluster:
                print_row(measure(cluster, load, options))


if __name__ == "__main__":
    main()
