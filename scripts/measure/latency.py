#!/usr/bin/env python3
"""Commit latency of three nodes at a fixed rate, beside etcd by gRPC and a control that shows the machine's own pauses.

The control appends and syncs each value to a file, while two more files get the same, and each 100 MiB are written
again to three tables. Each run's longest pauses go to standard error, with the files that appeared around them.

It takes half an hour. Needs `./vikdb`, an idle machine, and Debian's etcd-server, golang-go and
golang-etcd-server-dev.
"""
import argparse
import glob
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import rounds
from cluster import ROOT, Cluster, end_at_signals, settle
from etcd import etcd_cluster
from table import print_results

# Where Debian's packages put Go sources.
GOPATH = "/usr/share/gocode"
RATE = 500
# By the size of a value. The longer run has three flushes.
SECONDS = {256: 30, 16_384: 45}
NODES = 3
MIB = 1 << 20
TABLE_BYTES = 100 * MIB
SHOWN_PAUSES = 5

# When a put was due, and its latency in ms.
Sample = tuple[float, float]


def send(options: argparse.Namespace, system: str, address: str, size: int) -> list[Sample]:
    command = [options.client, system, address, *map(str, (RATE, size, SECONDS[size]))]
    lines = subprocess.check_output(command, text=True).splitlines()
    return [(float(due), float(latency)) for due, latency in map(str.split, lines)]


def write_tables(path: str, size: int, done: threading.Event) -> None:
    piece = os.urandom(MIB)
    while not done.wait(TABLE_BYTES / size / RATE):
        with open(f"{path}-{time.time()}.sst", "wb", buffering=0) as table:
            for _ in range(TABLE_BYTES // MIB):
                table.write(piece)
                os.fdatasync(table)


def run_control(options: argparse.Namespace, size: int) -> list[Sample]:
    done = threading.Event()
    with tempfile.TemporaryDirectory(dir=options.scratch) as directory, ThreadPoolExecutor(2 * NODES) as threads:
        paths = [f"{directory}/{number}" for number in range(NODES)]
        tables = [threads.submit(write_tables, path, size, done) for path in paths]
        try:
            samples, *_ = threads.map(lambda path: send(options, "file", path, size), paths)
        finally:
            done.set()
        for table in tables:
            table.result()
        show_pauses(samples, directory)
        return samples


def run_cluster(options: argparse.Namespace, system: str, cluster: Cluster, size: int) -> list[Sample]:
    with cluster:
        samples = send(options, system, f"127.0.0.1:{cluster.wait_for_leader().api}", size)
        show_pauses(samples, cluster.directory)
        return samples


def show_pauses(samples: list[Sample], directory: str) -> None:
    files = [path for kind in ("log", "sst") for path in glob.glob(f"**/*.{kind}", root_dir=directory, recursive=True)]
    listing = subprocess.run(["stat", "--format=%.3W %n", *files], cwd=directory, capture_output=True, text=True).stdout
    births = {name: float(birth) for birth, name in map(str.split, listing.splitlines())}
    start = samples[0][0]
    for _ in range(SHOWN_PAUSES):
        due, latency = max(samples, key=lambda sample: sample[1])
        near = sorted(name for name, birth in births.items() if -1 < birth - due < latency / 1000)
        print(f"  {latency:5.0f} ms at {due - start:5.2f} s  {' '.join(near)}", file=sys.stderr)
        samples = [sample for sample in samples if abs(sample[0] - due) > 1]


def measure(options: argparse.Namespace, side: str, size: int) -> rounds.Figures:
    if side == "control":
        samples = run_control(options, size)
    elif side == "etcd":
        samples = run_cluster(options, side, etcd_cluster(options.scratch, program=options.etcd), size)
    else:
        samples = run_cluster(options, "vikdb", Cluster(options.scratch, program=os.path.join(ROOT, side)), size)
    latencies = [latency for _, latency in samples]
    points = statistics.quantiles(latencies, n=1000)
    return {"p50": points[499], "p99": points[989], "p99.9": points[998], "max": max(latencies)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sides", nargs="*", default=["vikdb", "etcd", "control"], help="or the path of another vikdb")
    parser.add_argument("--runs", type=int, default=rounds.MIN_ROUNDS, help="number of rounds; default: %(default)s")
    parser.add_argument("--sizes", type=int, nargs="+", choices=SECONDS, default=SECONDS)
    parser.add_argument("--etcd", default="etcd", metavar="PROGRAM")
    parser.add_argument("--dir", help="where the files go")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    end_at_signals()
    with tempfile.TemporaryDirectory(prefix="vik-latency-", dir=options.dir) as options.scratch:
        options.client = f"{options.scratch}/steady-puts"
        subprocess.check_call(
            ["go", "build", "-o", options.client, f"{ROOT}/scripts/measure/steady-puts.go"],
            env={"GOCACHE": f"{options.scratch}/go-cache", **os.environ, "GO111MODULE": "off", "GOPATH": GOPATH})
        sizes = {f"{size} bytes": size for size in options.sizes}
        results = rounds.take_turns(
            options.runs, sizes, options.sides, lambda work, side: measure(options, side, sizes[work]), settle)
        print(rounds.describe(options.runs))
        print_results(f"Latency at {RATE} puts per second, ms", results)


if __name__ == "__main__":
    main()
