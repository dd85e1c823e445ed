#!/usr/bin/env python3
"""Measures how conditional writes to uncached keys affect other clients: the latency of plain puts on three local
nodes, while background clients write random keys out of ten million, with and without a condition.

    make build
    scripts/measure/cold-keys.py                    10,000,000 keys, the median of 3 runs of 10 seconds
    scripts/measure/cold-keys.py --keys 1000000

Drops the system's page cache before each run, which requires root. Needs `./vikdb`, `./vikbench`, wrk, and 6 GB of
disk. Leaves nothing behind.
"""
import argparse
import base64
import json
import os
import statistics
import subprocess
import time

from cluster import ROOT, Cluster, wait_for

PUTS_PER_SECOND, CONNECTIONS, VALUE_BYTES = 300, 16, 100
CONDITIONS = {"blind": "", "if it exists": '["If-Match"] = "*"'}


def fill(cluster, leader, keys):
    """Writes the keys with `vikdb import`, and waits until the merges are done."""
    start = time.monotonic()
    process = subprocess.Popen(
        [f"{ROOT}/vikdb", "import", "-", "-endpoints", f"127.0.0.1:{leader.api}", "-timeout", "60"],
        stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    value = base64.b64encode(b"v" * VALUE_BYTES)
    for first in range(0, keys, 10_000):
        lines = [b'{"key":"%s","value":"%s"}\n' % (base64.b64encode(b"cold%08d" % key), value)
                 for key in range(first, min(first + 10_000, keys))]
        process.stdin.write(b"".join(lines))
    process.stdin.close()
    if process.wait():
        raise SystemExit("the import failed")
    merges = [0]

    def is_quiet():
        time.sleep(2)
        merges.append(sum(node.metric("vikdb_merges_total") for node in cluster.nodes))
        return merges[-1] == merges[-2]

    wait_for("the end of the merges", is_quiet)
    print(f"{keys:,} keys written in {time.monotonic() - start:.0f} s", flush=True)


def run(leader, directory, condition, keys, seconds):
    """Returns the p50 and p99 latency of the plain puts in ms, and the background writes per second."""
    lua, report = f"{directory}/requests.lua", f"{directory}/report.json"
    with open(lua, "w", encoding="ascii") as file:
        file.write(f"""
local value = string.rep("w", {VALUE_BYTES})
function init() math.randomseed({time.time_ns() % 1_000_000}) end
function request()
    return wrk.format("PUT", string.format("/raw/cold%08d", math.random(0, {keys - 1})), {{{condition}}}, value)
end
""")
    os.sync()
    with open("/proc/sys/vm/drop_caches", "w", encoding="ascii") as file:
        file.write("3")
    url = f"http://127.0.0.1:{leader.api}"
    others = subprocess.Popen(
        ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{seconds + 2}s", "-s", lua, url], stdout=subprocess.PIPE, text=True)
    time.sleep(1)
    subprocess.run(
        [f"{ROOT}/vikbench", "--target", url, "--rate", str(PUTS_PER_SECOND), "--ops", str(PUTS_PER_SECOND * seconds),
         "--warmup", "0", "--clients", "64", "--keys", "64", "--json", report], stdout=subprocess.DEVNULL, check=True)
    text = others.communicate()[0]
    if "Non-2xx" in text:
        raise SystemExit(f"requests failed:\n{text}")
    with open(report, encoding="utf-8") as file:
        latency = json.load(file)["latency_us"]
    rate = float(text.split("Requests/sec:")[1].split()[0])
    return latency["p50"] / 1_000, latency["p99"] / 1_000, rate


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n\n", maxsplit=1)[0])
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--seconds", type=int, default=10, help="duration of each run")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--dir", default=None, help="where the nodes' files go (default: $TMPDIR or /tmp)")
    options = parser.parse_args()
    with Cluster(options.dir, []) as cluster:
        leader = cluster.wait_for_leader()
        fill(cluster, leader, options.keys)
        results = {name: [] for name in CONDITIONS}
        for _ in range(options.runs):
            for name, condition in CONDITIONS.items():
                results[name].append(run(leader, cluster.directory, condition, options.keys, options.seconds))
        print(f"{'background writes':20}{'per second':>10}{'puts p50, ms':>14}{'p99, ms':>10}")
        for name, figures in results.items():
            median, slowest, rate = (statistics.median(column) for column in zip(*figures))
            print(f"{name:20}{rate:10,.0f}{median:14.2f}{slowest:10.2f}")


if __name__ == "__main__":
    main()
