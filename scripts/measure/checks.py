#!/usr/bin/env python3
"""How long `vikdb verify` takes on three nodes, and what a scheduled check does to the latency of puts.

Both run beside 500 puts a second. Rounds without checks and with one check after another take turns, on the same data.
Needs `./vikdb`, `./vikbench` and an idle machine.
"""
import argparse
import base64
import json
import os
import subprocess
import sys
import tempfile
import time

from cluster import ROOT, Cluster, settle
from table import print_results

RATE = 500
VALUE_BYTES = 256
BATCH = 1000
ROUND_SECONDS = 20


def fill(cluster: Cluster, keys: int) -> None:
    values = [base64.b64encode(os.urandom(VALUE_BYTES)).decode() for _ in range(BATCH)]
    for start in range(0, keys, BATCH):
        names = [base64.b64encode(b"data/%010d" % number).decode() for number in range(start, start + BATCH)]
        body = json.dumps({"keys": names, "values": values})

        def write(body: str = body) -> str | None:
            try:
                return str(cluster.wait_for_leader().request("POST", "/kv/batch", body))
            except ValueError:
                return None

        cluster.wait_for("a batch", write, 60)


def restart(cluster: Cluster, interval: str) -> None:
    cluster.flags = ["-check-every", interval]
    for node in cluster.nodes:
        node.stop()
    for node in cluster.nodes:
        cluster.start(node)
    subprocess.run([f"{ROOT}/vikdb", "health", "-links", "-timeout", "2m", "-endpoints", cluster.urls],
                   check=True, stdout=subprocess.DEVNULL)
    settle()


def puts(cluster: Cluster, seconds: int) -> list[str]:
    return [f"{ROOT}/vikbench", "--target", f"http://127.0.0.1:{cluster.wait_for_leader().api}", "--rate", str(RATE),
            "--ops", str(RATE * seconds), "--value-size", str(VALUE_BYTES), "--clients", "32"]


def time_verify(cluster: Cluster) -> dict[str, float]:
    with subprocess.Popen(puts(cluster, 3600), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
        try:
            time.sleep(2)
            began = time.monotonic()
            subprocess.run([f"{ROOT}/vikdb", "verify", "-endpoints", cluster.urls], check=True, stdout=sys.stderr)
            return {"seconds": time.monotonic() - began, "peak MiB": max(node.high_water for node in cluster.nodes)}
        finally:
            load.kill()


def latency(cluster: Cluster, interval: str) -> dict[str, float]:
    restart(cluster, interval)
    with tempfile.NamedTemporaryFile(suffix=".json") as report:
        subprocess.run([*puts(cluster, ROUND_SECONDS), "--json", report.name], check=True, capture_output=True)
        with open(report.name) as file:
            microseconds = json.load(file)["latency_us"]
    return {f"{name}, ms": microseconds[name] / 1000 for name in ("p50", "p99")}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000, help="the size of the data; default: %(default)s")
    parser.add_argument("--rounds", type=int, default=5, help="of the latency; default: %(default)s")
    parser.add_argument("--scratch", help="the directory for the nodes' data")
    options = parser.parse_args()
    with Cluster(options.scratch) as cluster:
        fill(cluster, options.keys)
        restart(cluster, "0")
        runs = [time_verify(cluster) for _ in range(3)]
        print_results("vikdb verify", {f"{options.keys:,} keys": {"three nodes": runs}})
        sides: dict[str, list[dict[str, float]]] = {"during a check": [], "without": []}
        for _ in range(options.rounds):
            sides["without"].append(latency(cluster, "0"))
            sides["during a check"].append(latency(cluster, "1s"))
        if options.rounds:
            print_results("Scheduled checks", {f"{RATE} puts a second": sides})


if __name__ == "__main__":
    main()
