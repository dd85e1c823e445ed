#!/usr/bin/env python3
"""Measures the memory use of idle watchers and their effect on puts, many watchers on one key, and how soon a follower
reports a commit.

    make build
    scripts/measure/watchers.py                         takes two minutes
    scripts/measure/watchers.py --idle 1000 --crowd 100
    scripts/measure/watchers.py --etcd                  compares with etcd's JSON gateway, in alternating runs

Needs `./vikdb`, `./vikbench`, and an otherwise idle machine.
"""
import argparse
import json
import os
import re
import resource
import selectors
import socket
import statistics
import subprocess
import time

from cluster import ROOT, Cluster, wait_for
from etcd import etcd_cluster

PUT = '{"value":"dg=="}'


class Watcher:
    """Counts the changes it receives."""
    CREATED = b'"type":"created"'
    CHANGE = b'"change"'

    def __init__(self, node, query):
        self.socket = socket.create_connection(("127.0.0.1", node.api))
        self.socket.sendall(self.request(query).encode())
        self.changes = 0
        self.rest = b""
        while self.CREATED not in self.rest:
            self.read()
        self.rest = b""

    def request(self, query):
        return f"GET /kv/watch?{query} HTTP/1.0\r\n\r\n"

    def read(self):
        data = self.socket.recv(1 << 16)
        if not data:
            raise SystemExit(f"a node closed a stream: {self.rest.decode()}")
        self.rest += data
        *lines, self.rest = self.rest.split(b"\n") if self.CREATED not in self.rest else [self.rest]
        self.changes += sum(line.count(self.CHANGE) for line in lines)


class EtcdWatcher(Watcher):
    CREATED = b'"created":true'
    CHANGE = b'"mod_revision"'

    def request(self, key):
        body = json.dumps({"create_request": {"key": key}})
        return f"POST /v3/watch HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}"


def succeeds(node):
    try:
        return node.request("GET", "/readyz") is not None
    except (OSError, ValueError):
        return False


def resident_mib(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as status:
        return int(re.search(r"VmRSS:\s+(\d+)", status.read())[1]) / 1024


def puts(cluster):
    """Puts per second with 64 clients."""
    path = f"{cluster.directory}/report.json"
    subprocess.run([f"{ROOT}/vikbench", "--target", cluster.urls, "--ops", "60000", "--clients", "64", "--json", path],
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True)
    with open(path, encoding="utf-8") as file:
        return json.load(file)["commits_per_second"]


def measure_idle(cluster, follower, count):
    puts(cluster)
    rate = puts(cluster)
    # Wait until the puts have been applied, or the memtable would be charged to the watchers.
    time.sleep(1)
    before = resident_mib(follower)
    watchers = [Watcher(follower, "prefix=idle/") for _ in range(count)]
    time.sleep(1)
    grown = resident_mib(follower) - before
    print(f"{count:,} idle watchers on a follower: {grown * 1024 / count:.1f} KiB each; puts per second at 64 clients: "
          f"{rate:,.0f} without them, {puts(cluster):,.0f} with them")
    for watcher in watchers:
        watcher.socket.close()


def measure_crowd(leader, follower, count, changes=2_000, rate=200):
    watchers = [Watcher(follower, "key=crowd") for _ in range(count)]
    selector = selectors.DefaultSelector()
    for watcher in watchers:
        selector.register(watcher.socket, selectors.EVENT_READ, watcher)
    start, sent = time.monotonic(), 0
    while sum(watcher.changes for watcher in watchers) < changes * count:
        if sent < changes and time.monotonic() >= start + sent / rate:
            leader.request("PUT", "/kv/Y3Jvd2Q=", PUT)
            sent += 1
            last = time.monotonic()
        for key, _ in selector.select(0.001):
            key.data.read()
        if time.monotonic() > start + 10 * changes / rate:
            raise SystemExit("changes are missing")
    print(f"{count:,} watchers of one key: {sent / (last - start):.0f} changes per second; the last reached them all "
          f"{(time.monotonic() - last) * 1000:.0f} ms after its put returned")
    for watcher in watchers:
        watcher.socket.close()


def measure_delay(leader, follower, count=1_000):
    watcher = Watcher(follower, "key=delay")
    delays = []
    for number in range(count):
        time.sleep(0.002)
        leader.request("PUT", "/kv/ZGVsYXk=", PUT)
        answered = time.monotonic()
        while watcher.changes <= number:
            watcher.read()
        delays.append((time.monotonic() - answered) * 1000)
    delays.sort()
    print(f"from a put's response to its event on a follower: median {statistics.median(delays):.2f} ms, "
          f"p99 {delays[count * 99 // 100]:.2f} ms")


def cpu_seconds(cluster):
    def spent(node):
        with open(f"/proc/{node.process.pid}/stat", encoding="ascii") as file:
            return sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13]))
    return sum(map(spent, cluster.nodes)) / os.sysconf("SC_CLK_TCK")


def measure_peer(cluster, watch, put, count, changes=1_000, rate=200):
    """Measures the delay until all watchers of a key see a change, and the nodes' CPU cost, at 200 changes/s."""
    leader = cluster.wait_for_leader()
    follower = next(node for node in cluster.nodes if node is not leader)
    wait_for("a follower", lambda: succeeds_at(follower, put), 30)
    watchers = [watch(follower) for _ in range(count)]
    selector = selectors.DefaultSelector()
    for watcher in watchers:
        selector.register(watcher.socket, selectors.EVENT_READ, watcher)
    delays, (start, spent) = [], (time.monotonic(), cpu_seconds(cluster))
    for number in range(changes):
        time.sleep(max(0, start + number / rate - time.monotonic()))
        put(leader)
        answered, missing = time.monotonic(), count
        while missing:
            for key, _ in selector.select():
                before = key.data.changes
                key.data.read()
                missing -= key.data.changes - before
        delays.append((time.monotonic() - answered) * 1000)
    spent, passed = cpu_seconds(cluster) - spent, time.monotonic() - start
    for watcher in watchers:
        watcher.socket.close()
    return statistics.median(delays), changes / passed, spent * 1e6 / changes / count


def succeeds_at(node, put):
    try:
        return put(node) is not None
    except (OSError, ValueError):
        return False


def compare(count, rounds=3):
    key = "a2V5"
    peers = {
        "VikDB": (lambda: Cluster(None), lambda node: Watcher(node, "key=key"),
                  lambda node: node.request("PUT", f"/kv/{key}?forward=true", PUT)),
        "etcd": (lambda: etcd_cluster(None), lambda node: EtcdWatcher(node, key),
                 lambda node: node.request("POST", "/v3/kv/put", json.dumps({"key": key, "value": "dg=="}))),
    }
    results = {name: [] for name in peers}
    for _ in range(rounds):
        for name, (start, watch, put) in peers.items():
            with start() as cluster:
                results[name].append(measure_peer(cluster, watch, put, count))
    for name, runs in results.items():
        delay, rate, spent = map(statistics.median, zip(*runs))
        print(f"{name}: {count:,} watchers on a follower, {rate:.0f} changes per second: all notified {delay:.1f} ms "
              f"after the put returns, {spent:.1f} us of CPU per change and watcher")


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n")[0])
    parser.add_argument("--idle", type=int, default=10_000)
    parser.add_argument("--crowd", type=int, default=1_000)
    parser.add_argument("--etcd", action="store_true")
    options = parser.parse_args()
    if options.etcd:
        return compare(min(options.crowd, 100))
    wanted = max(options.idle, options.crowd) + 100
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(wanted, hard)), hard))
    with Cluster(None, ["-max-connections", str(2 * wanted)]) as cluster:
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        wait_for("a follower", lambda: succeeds(follower), 30)
        measure_delay(leader, follower)
        measure_crowd(leader, follower, options.crowd)
        # The other follower has no freed memory from earlier watchers to reuse.
        measure_idle(cluster, next(node for node in cluster.nodes if node not in (leader, follower)), options.idle)


if __name__ == "__main__":
    main()
