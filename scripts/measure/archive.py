#!/usr/bin/env python3
"""Measures continuous backup on a standalone ./vikdb, with an archive in a directory.

    scripts/measure/archive.py [--seconds 20] [--keys 1000000,10000000] [--dir DIRECTORY]

First wrk writes at full speed, in turn with and without an archiver. Then vikbench writes 10,000 keys a second while
the archive's delay is sampled. Last, stores of several sizes are archived and restored. Needs wrk.
"""
import argparse
import base64
import contextlib
import json
import os
import re
import shutil
import statistics
import subprocess
import time
from collections.abc import Iterator

import load
from cluster import ROOT, Cluster, Node, wait_for

PUT = ("PUT", 'path, body = "/kv/" .. key(all), \'{"value":"\' .. value .. \'"}\'')
RATE, BATCH, VALUE_BYTES = 10_000, 1000, 100


@contextlib.contextmanager
def archiver(cluster: Cluster) -> Iterator["subprocess.Popen[bytes]"]:
    command = [f"{ROOT}/vikdb", "backup", "-follow", f"{cluster.directory}/archive", "-interval", "1s"]
    with subprocess.Popen([*command, "-endpoints", cluster.urls], stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


def archived(cluster: Cluster) -> int:
    """The last entry in a complete file."""
    names = [name for _, _, files in os.walk(f"{cluster.directory}/archive") for name in files]
    found = (re.fullmatch(r"(?:\d{16}-)?(\d{16})-.*\.(?:entries|vik)", name) for name in names)
    return max((int(match[1]) for match in found if match), default=0)


def catch_up(node: Node) -> int:
    version = int(json.loads(node.request("PUT", "/raw/mark", "1"))["version"])
    wait_for("the archive", lambda: (json.loads(node.request("GET", "/cluster/archive"))["archive"] or {})
             .get("index", 0) >= version)
    return version


def restore(cluster: Cluster) -> tuple[float, float]:
    """Returns the seconds that it takes, and its peak memory in MiB."""
    start, target = time.monotonic(), f"{cluster.directory}/restored"
    command = [f"{ROOT}/vikdb", "restore", f"{cluster.directory}/archive", "-data-dir", target]
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise SystemExit("the restore failed")
    seconds = time.monotonic() - start
    shutil.rmtree(target)
    return seconds, usage.ru_maxrss / 1024


def cost(cluster: Cluster, node: Node, seconds: int) -> None:
    runs: dict[bool, list[dict[str, float]]] = {False: [], True: []}
    for is_archived in (False, True, True, False, False, True):
        with archiver(cluster) if is_archived else contextlib.nullcontext():
            if is_archived:
                catch_up(node)
            runs[is_archived].append(load.run(cluster, node, load.script(PUT), 32, seconds))
    for name in ("a second", "CPU us, all nodes"):
        without, beside = (statistics.median(run[name] for run in runs[mode]) for mode in (False, True))
        print(f"puts, {name}: {without:,.1f} without an archiver, {beside:,.1f} with one")


def delay(cluster: Cluster, node: Node, seconds: int) -> None:
    command = [f"{ROOT}/vikbench", "--target", cluster.urls, "--rate", str(RATE), "--ops", str(RATE * seconds)]
    with archiver(cluster):
        first = catch_up(node)
        samples: list[tuple[float, int]] = []
        ages = []
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as writers:
            while writers.poll() is None:
                samples.append((time.monotonic(), int(json.loads(node.request("PUT", "/raw/mark", "1"))["version"])))
                stored = archived(cluster)
                samples = [sample for sample in samples if sample[1] > stored]
                ages.append(time.monotonic() - samples[0][0] if samples else 0)
                time.sleep(0.02)
        entries = catch_up(node) - first
    print(f"oldest write not archived, in {entries:,} entries: median {statistics.median(ages):.2f} s, "
          f"at most {max(ages):.2f} s")
    print(f"restore of those entries: {entries / restore(cluster)[0]:,.0f} a second")


def memory(cluster: Cluster, node: Node, keys: int) -> None:
    """Half of the keys are in the full backup, and half in the entries after it."""
    def write(numbers: range) -> None:
        for start in numbers[::BATCH]:
            body = json.dumps({
                "keys": [base64.b64encode(b"key%09d" % number).decode() for number in range(start, start + BATCH)],
                "values": [base64.b64encode(os.urandom(VALUE_BYTES)).decode() for _ in range(BATCH)]})
            node.request("POST", "/kv/batch", body)

    write(range(keys // 2))
    with archiver(cluster) as process:
        catch_up(node)
        write(range(keys // 2, keys))
        catch_up(node)
        with open(f"/proc/{process.pid}/status", encoding="ascii") as status:
            peak = int(re.findall(r"VmHWM:\s+(\d+)", status.read())[0]) / 1024
    seconds, restore_peak = restore(cluster)
    print(f"{keys:,} keys: archiver {peak:.0f} MiB; restore {restore_peak:.0f} MiB, {seconds:.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=int, default=20)
    parser.add_argument("--keys", default="1000000,10000000")
    parser.add_argument("--dir")
    options = parser.parse_args()
    steps = [(cost, options.seconds), (delay, 3 * options.seconds)]
    for step, amount in steps + [(memory, int(keys)) for keys in options.keys.split(",")]:
        with Cluster(options.dir, count=1) as cluster:
            step(cluster, cluster.wait_for_leader(), amount)


if __name__ == "__main__":
    main()
