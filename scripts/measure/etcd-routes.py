#!/usr/bin/env python3
"""Sends identical requests to etcd's JSON gateway on three VikDB nodes and on three etcd nodes, in alternating runs,
and prints the medians. Also compares a counter that 64 clients share with plain puts.

    make build
    scripts/measure/etcd-routes.py [RUNS] [SECONDS]

Needs an otherwise idle machine, and Debian's etcd-server and wrk. Leaves nothing behind.
"""
import argparse
import http.client
import json
import statistics
import tempfile
import time
from collections import defaultdict

import load
from cluster import Cluster, Node
from etcd import etcd_cluster

PUT = """'{"key":"' .. key(all) .. '","value":"' .. value .. '"}'"""
COMPARISON = """'{"key":"' .. key(all) .. '","target":"VERSION","result":"LESS","version":"1000000"}'"""
# The route, and Lua code for the body.
REQUESTS = {
    "put": ("kv/put", PUT),
    "range of one key": ("kv/range", """'{"key":"' .. key(hot) .. '"}'"""),
    "range of 10 keys": ("kv/range", """'{"key":"' .. keys[1] .. '","range_end":"' .. keys[11] .. '"}'"""),
    "txn": ("kv/txn", f"""'{{"compare":[' .. {COMPARISON} .. '],"success":[{{"request_put":' .. {PUT} .. '}}]}}'"""),
    "keepalive": ("lease/keepalive", """'{"ID":"LEASE"}'"""),
}
INCREMENT = ("POST", 'path = "/raw/counter?increment=1"')


def watch_delay(writer: Node, watcher: Node) -> float:
    """The median milliseconds from sending a put to its event."""
    stream = http.client.HTTPConnection("127.0.0.1", watcher.api, timeout=10)
    stream.request("POST", "/v3/watch", '{"create_request":{"key":"dw=="}}')
    events = stream.getresponse()
    events.readline()
    connection = http.client.HTTPConnection("127.0.0.1", writer.api, timeout=10)
    delays = []
    for _ in range(200):
        time.sleep(0.01)
        start = time.perf_counter()
        connection.request("POST", "/v3/kv/put", b'{"key":"dw==","value":"eA=="}')
        events.readline()
        delays.append(1000 * (time.perf_counter() - start))
        connection.getresponse().read()
    stream.close()
    connection.close()
    return statistics.median(delays)


def measure(cluster: Cluster, seconds: int, is_vikdb: bool) -> dict[str, float]:
    with cluster:
        leader = cluster.wait_for_leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        lease = json.loads(leader.request("POST", "/v3/lease/grant", '{"TTL":3600}'))["ID"]
        figures = {}
        for name, (route, body) in REQUESTS.items():
            code = f'path = "/v3/{route}" body = {body.replace("LEASE", lease)}'
            script = load.script(("POST", code), pick="in order")
            figures[f"{name}, a second"] = load.run(cluster, leader, script, 32, seconds)["a second"]
        figures["watch delay at the leader, ms"] = watch_delay(leader, leader)
        figures["watch delay at a follower, ms"] = watch_delay(leader, follower)
        for name, request in (("plain put", load.VIKDB_PUT), ("increment", INCREMENT)) if is_vikdb else ():
            result = load.run(cluster, leader, load.script(request), 64, seconds)
            figures[f"{name}, 64 connections, a second"] = result["a second"]
        return figures


def main(runs: int, seconds: int) -> None:
    results: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
    for _ in range(runs):
        for column in range(2):
            cluster = etcd_cluster(tempfile.gettempdir()) if column else Cluster(tempfile.gettempdir())
            for name, figure in measure(cluster, seconds, is_vikdb=column == 0).items():
                results[name][column].append(figure)
    print("| | VikDB | etcd | etcd = 1 |\n|---|---|---|---|")
    for name, columns in results.items():
        medians = [statistics.median(column) for column in columns if column]
        cells = [f"{median:,.{0 if median > 99 else 2}f}" for median in medians]
        cells += [f"{medians[0] / medians[1]:.1f}"] if len(medians) == 2 else ["", ""]
        print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", type=int, nargs="?", default=3)
    parser.add_argument("seconds", type=int, nargs="?", default=3, help="duration of each run")
    main(**vars(parser.parse_args()))
