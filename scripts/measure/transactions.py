#!/usr/bin/env python3
"""Measures conditional writes and transactions over HTTP, alternating between three local VikDB nodes and the JSON
gateway of three etcd nodes. CPU is the total time of all three nodes per request.

    make build
    scripts/measure/transactions.py                 64 connections, 5 seconds per run, the median of 3
    scripts/measure/transactions.py --connections 256 --seconds 10

Needs `./vikdb`, wrk, and etcd (Debian: wrk, etcd-server). Without etcd it measures VikDB alone. Leaves nothing behind.
"""
import argparse
import contextlib
import shutil
import statistics
import time

import load
from cluster import Cluster
from etcd import etcd_cluster

# The requests of each workload, in load.py's format.
VIKDB = {
    "put": load.VIKDB_PUT,
    "put if the key exists": ("POST", """path = "/kv/txn" local k = key(all)
        body = '{"if":[{"key":"' .. k .. '","target":"created","op":">","value":0}],' ..
            '"then":[{"op":"put","key":"' .. k .. '","value":"' .. value .. '"}]}'"""),
    "two of 100 keys": ("POST", """path = "/kv/txn" local a, b = key(hot), key(hot)
        body = '{"if":[{"key":"' .. a .. '","target":"created","op":">","value":0},' ..
            '{"key":"' .. b .. '","target":"created","op":">","value":0}],' ..
            '"then":[{"op":"put","key":"' .. a .. '","value":"' .. value .. '"},' ..
            '{"op":"put","key":"' .. b .. '","value":"' .. value .. '"}]}'"""),
    "read ten keys at once": ("POST", """path = "/kv/txn" local gets = {}
        for i = 1, 10 do gets[i] = '{"op":"get","key":"' .. key(all) .. '"}' end
        body = '{"then":[' .. table.concat(gets, ",") .. ']}'"""),
}
ETCD = {
    "put": load.ETCD_PUT,
    "put if the key exists": ("POST", """path = "/v3/kv/txn" local k = key(all)
        body = '{"compare":[{"key":"' .. k .. '","target":"CREATE","result":"GREATER","create_revision":0}],' ..
            '"success":[{"request_put":{"key":"' .. k .. '","value":"' .. value .. '"}}]}'"""),
    # etcd rejects a transaction that writes a key twice.
    "two of 100 keys": ("POST", """path = "/v3/kv/txn" local a, b = key(hot), key(hot)
        while a == b do b = key(hot) end
        body = '{"compare":[{"key":"' .. a .. '","target":"CREATE","result":"GREATER","create_revision":0},' ..
            '{"key":"' .. b .. '","target":"CREATE","result":"GREATER","create_revision":0}],' ..
            '"success":[{"request_put":{"key":"' .. a .. '","value":"' .. value .. '"}},' ..
            '{"request_put":{"key":"' .. b .. '","value":"' .. value .. '"}}]}'"""),
    "read ten keys at once": ("POST", """path = "/v3/kv/txn" local gets = {}
        for i = 1, 10 do gets[i] = '{"request_range":{"key":"' .. key(all) .. '"}}' end
        body = '{"success":[' .. table.concat(gets, ",") .. ']}'"""),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--seconds", type=int, default=5, help="duration of each run")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--dir", default=None, help="where the nodes' files go (default: $TMPDIR or /tmp)")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        sides = {"VikDB": (VIKDB, stack.enter_context(Cluster(options.dir)))}
        if shutil.which("etcd"):
            sides["etcd"] = ETCD, stack.enter_context(etcd_cluster(options.dir))
        measure(sides, options)


def measure(sides, options):
    leaders = {name: cluster.wait_for_leader() for name, (_, cluster) in sides.items()}
    print(f"{'':24}{'':8}{'per second':>10}{'p50, ms':>10}{'p99, ms':>10}{'CPU us':>9}")
    for workload in VIKDB:
        results = {name: [] for name in sides}
        for turn in range(options.runs + 1):
            for name, (workloads, cluster) in sides.items():
                result = load.run(
                    cluster, leaders[name], load.script(workloads[workload]), options.connections, options.seconds)
                # The first turn is a warm-up. For the first workload, it also writes the keys.
                if turn:
                    results[name].append(result)
                time.sleep(0.5)
        for name, runs in results.items():
            rate, median, slowest, cpu, _ = map(statistics.median, zip(*(run.values() for run in runs)))
            print(f"{workload:24}{name:8}{rate:10,.0f}{median / 1e3:10.2f}{slowest / 1e3:10.2f}{cpu:9.0f}", flush=True)


if __name__ == "__main__":
    main()
