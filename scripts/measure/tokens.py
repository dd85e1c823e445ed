#!/usr/bin/env python3
"""Measures what access control costs. Three nodes hold 10,000 tokens and alternate between the modes off and enforce,
while 32 connections put and get. Prints the medians.

    make build
    scripts/measure/tokens.py [RUNS] [SECONDS]

Needs an otherwise idle machine, and Debian's wrk. Leaves nothing behind.
"""
import argparse
import http.client
import json
import statistics
import subprocess
import sys
import tempfile
from collections import defaultdict

import load
from cluster import ROOT, Cluster, Node

TOKENS, CONNECTIONS = 10_000, 32
REQUESTS = {"put": load.VIKDB_PUT, "get": ("GET", 'path = "/kv/" .. key(hot)')}


class Administrator:
    def __init__(self, node: Node) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", node.api, timeout=10)
        self.headers = {"Content-Type": "application/json"}
        self.headers["Authorization"] = "Bearer " + self.create("admin", "admin")

    def send(self, method: str, path: str, body: object) -> dict[str, str]:
        self.connection.request(method, path, json.dumps(body), self.headers)
        response = self.connection.getresponse()
        answer: dict[str, str] = json.load(response)
        if response.status >= 300:
            sys.exit(f"{method} {path}: {answer}")
        return answer

    def create(self, name: str, *rights: str) -> str:
        return self.send("POST", "/auth/tokens", {"name": name, "allow": rights})["token"]


def main(runs: int, seconds: int) -> None:
    results: dict[tuple[str, str], list[dict[str, float]]] = defaultdict(list)
    with tempfile.NamedTemporaryFile() as secret:
        subprocess.run([f"{ROOT}/vikdb", "secret"], stdout=secret, check=True)
        with Cluster(tempfile.gettempdir(), ["-cluster-secret-file", secret.name]) as cluster:
            leader = cluster.wait_for_leader()
            administrator = Administrator(leader)
            tokens = [administrator.create(f"app{n}", "read:key", "write:key") for n in range(TOKENS - 1)]
            load.run(cluster, leader, load.script(load.VIKDB_PUT, pick="in order"), CONNECTIONS, seconds)
            for run in range(runs):
                # The order alternates so that neither mode always inherits the other's merges.
                for mode in ("off", "enforce")[::1 if run % 2 else -1]:
                    administrator.send("PUT", "/auth/mode", {"mode": mode})
                    for name, request in REQUESTS.items():
                        script = load.script(request, token=tokens[run] if mode == "enforce" else None)
                        results[name, mode].append(load.run(cluster, leader, script, CONNECTIONS, seconds))
    print("| | off | enforce | change | spread with off |\n|---|---|---|---|---|")
    for name in REQUESTS:
        for figure in ("a second", "CPU us, all nodes"):
            samples = [[result[figure] for result in results[name, mode]] for mode in ("off", "enforce")]
            off, enforce = map(statistics.median, samples)
            spread = (max(samples[0]) - min(samples[0])) / off
            print(f"| {name}, {figure} | {off:,.1f} | {enforce:,.1f} | {enforce / off - 1:+.1%} | {spread:.0%} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("runs", type=int, nargs="?", default=9)
    parser.add_argument("seconds", type=int, nargs="?", default=2, help="duration of each run")
    main(**vars(parser.parse_args()))
