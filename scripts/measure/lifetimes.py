#!/usr/bin/env python3
"""Measures the CPU cost of renewing many leases, and the effect of many keys expiring at once.

    make build
    scripts/measure/lifetimes.py                        takes two minutes
    scripts/measure/lifetimes.py --leases 1000 --keys 5000

Needs `./vikdb` and an otherwise idle machine.
"""
import argparse
import base64
import http.client
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster

LEASE_SECONDS = 30
GRANTED_AT_ONCE = 10_000
RENEWED_AT_ONCE = 100
PUT_AT_ONCE = 1_000
PUT = '{"value":"dg=="}'


def cpu_seconds(node):
    with open(f"/proc/{node.process.pid}/stat", encoding="ascii") as file:
        fields = file.read().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def grant(leader, count):
    """Requests `count` leases, one after another, over a new connection."""
    connection = http.client.HTTPConnection("127.0.0.1", leader.api)
    ids = []
    for _ in range(count):
        connection.request("POST", "/lease", f'{{"ttl":{LEASE_SECONDS}}}', {"Content-Type": "application/json"})
        ids.append(json.loads(connection.getresponse().read())["id"])
    connection.close()
    return ids


def renew(connection, ids):
    connection.request("POST", "/lease/renew", json.dumps({"ids": ids}), {"Content-Type": "application/json"})
    gone = json.loads(connection.getresponse().read())["gone"]
    if gone:
        raise SystemExit(f"{len(gone)} leases have expired")


def in_groups(ids):
    return [ids[place:place + RENEWED_AT_ONCE] for place in range(0, len(ids), RENEWED_AT_ONCE)]


def measure_leases(leader, count, rounds=4, clients=16):
    """Renews each lease after a third of its TTL, as its holder would."""
    start = cpu_seconds(leader), time.monotonic()
    time.sleep(10)
    idle = (cpu_seconds(leader) - start[0]) / (time.monotonic() - start[1])
    connection = http.client.HTTPConnection("127.0.0.1", leader.api)
    ids = []
    with ThreadPoolExecutor(clients) as pool:
        while len(ids) < count:
            for some in pool.map(lambda _: grant(leader, min(count, GRANTED_AT_ONCE) // clients), range(clients)):
                ids += some
            # The first leases must not expire while the rest are being granted.
            for group in in_groups(ids):
                renew(connection, group)
    groups = in_groups(ids) * rounds
    start = cpu_seconds(leader), time.monotonic()
    for number, group in enumerate(groups):
        time.sleep(max(0, start[1] + number * LEASE_SECONDS / 3 * rounds / len(groups) - time.monotonic()))
        renew(connection, group)
    busy = (cpu_seconds(leader) - start[0]) / (time.monotonic() - start[1])
    print(f"{len(ids):,} leases of {LEASE_SECONDS} s, {RENEWED_AT_ONCE} per request: the leader uses {busy:.3f} cores"
          f" while they are renewed, {idle:.3f} when idle")
    # Let the leases expire, so that they are not mistaken for expiring keys.
    time.sleep(LEASE_SECONDS + 5)


def p99(leader, is_over):
    times = []
    # Poll the metrics only occasionally, because that also loads the node.
    while len(times) % 100 or not is_over(len(times)):
        start = time.monotonic()
        leader.request("PUT", "/kv/bGF0ZW5jeQ==", PUT)
        times.append((time.monotonic() - start) * 1000)
        time.sleep(0.002)
    times.sort()
    return times[len(times) * 99 // 100], times[-1]


def measure_ends(leader, count, ttl=20):
    quiet, _ = p99(leader, lambda done: done >= 2_000)
    start = time.monotonic()
    for place in range(0, count, PUT_AT_ONCE):
        keys = [base64.b64encode(f"ends/{number:08}".encode()).decode() for number in range(place, place + PUT_AT_ONCE)]
        # All keys expire at the same time.
        left = start + ttl - time.monotonic()
        leader.request("POST", "/kv/batch", json.dumps({"keys": keys, "values": ["dg=="] * PUT_AT_ONCE, "ttl": left}))
    time.sleep(max(0, start + ttl - 1 - time.monotonic()))
    before = leader.metric("vikdb_ended_keys_total")
    busy, longest = p99(leader, lambda _: leader.metric("vikdb_ended_keys_total") >= before + count)
    late = time.monotonic() - start - ttl
    print(f"{count:,} keys that expire in the same second are gone {late:.1f} s later; put latency meanwhile: "
          f"p99 {busy:.1f} ms, max {longest:.1f} ms (p99 before: {quiet:.1f} ms)")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n")[0])
    parser.add_argument("--leases", type=int, default=50_000)
    parser.add_argument("--keys", type=int, default=100_000)
    options = parser.parse_args()
    with Cluster(None) as cluster:
        leader = cluster.wait_for_leader()
        measure_leases(leader, options.leases)
        measure_ends(leader, options.keys)


if __name__ == "__main__":
    main()
