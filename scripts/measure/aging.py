#!/usr/bin/env python3
"""Ages three nodes and an archiver under a mixed load, then restarts all nodes, undoes a delete and restores.

    make build
    scripts/python-client-test.sh --version        # installs httptools
    .build-python-client/bin/python scripts/measure/aging.py ./vikdb

Small limits make every cache, log and history wrap many times, and leadership moves every minute. The script fails at a
wrong result, or if a figure is clearly higher in the last third of the run than in the second. Idempotency keys reach
their limit after a quarter of an hour, so a run under 45 minutes may still be growing. Latency needs an idle machine.
"""
import argparse
import contextlib
import os
import re
import statistics
import subprocess
import sys
import tempfile
import threading
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from cluster import Cluster, Node, wait_for
from mixed_load import PREFIX, MixedLoad, read_values, require
from table import number, print_head, print_row

NODE_FLAGS = [
    "-memtable-max-size", "1MiB", "-block-cache-size", "1MiB", "-index-cache-size", "64KiB",
    "-log-segment-size", "1MiB", "-log-tail-entries", "1000", "-log-retention-max", "16MiB",
    "-history", "5m", "-history-max", "32MiB", "-watch-history", "1m", "-max-idempotency-keys", "60000",
]
ARCHIVER_FLAGS = ["-interval", "2s", "-full-every", "2m", "-keep", "6m"]
COUNTERS = ["vikdb_applied_index", "vikdb_term", "vikdb_flushes_total", "vikdb_merges_total", "vikdb_ended_keys_total",
            "vikdb_log_written_bytes_total", "vikdb_history_written_bytes_total"]
SAMPLE_SECONDS = 5
SAMPLES_PER_LEADER = 12
# What grows steadily from nothing has a mean that is 1.67 times as high in the last third as in the second.
RESOURCE_TOLERANCE = 1.1
TIME_TOLERANCE = 1.5
MIB = 1 << 20
# The sum of docs/benchmarking.md for NODE_FLAGS.
MAX_NODE_MIB = 68


class Figure(NamedTuple):
    value: float
    # The factor by which it may exceed the previous period's.
    tolerance: float


def run(cluster: Cluster, *arguments: str) -> str:
    environment = {"VIKDB_ENDPOINTS": cluster.urls, "XDG_STATE_HOME": cluster.directory, "TMPDIR": cluster.directory}
    result = subprocess.run([cluster.nodes[0].program, *arguments], env=environment, capture_output=True, text=True)
    require(result.returncode == 0, f"vikdb {' '.join(arguments)} failed:\n{result.stdout}{result.stderr}")
    return result.stdout.strip()


@contextlib.contextmanager
def archiving(cluster: Cluster, archive: str) -> Iterator[int]:
    """Yields the id of the archiver's process."""
    command = [cluster.nodes[0].program, "backup", "-follow", archive, *ARCHIVER_FLAGS, "-endpoints", cluster.urls]
    log = Path(cluster.directory, "archiver.log")
    with log.open("w") as file, subprocess.Popen(command, env={}, stdout=file, stderr=file) as process:
        try:
            yield process.pid
        finally:
            process.terminate()
    require(process.returncode == 0, f"the archiver exited with {process.returncode}:\n{log.read_text()}")


def resources(process: int, directory: str) -> dict[str, float]:
    status = dict(re.findall(r"^(\w+):\s+(\d+)", Path(f"/proc/{process}/status").read_text(), re.MULTILINE))
    require("RssAnon" in status, f"the process that writes {directory} has exited")
    sizes = []
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                sizes.append(Path(folder, name).stat().st_size)
    return {
        # The program's own pages would hide a small leak.
        "anonymous memory, MiB": int(status["RssAnon"]) / 1024,
        "threads": int(status["Threads"]),
        "descriptors": len(os.listdir(f"/proc/{process}/fd")),
        "files": len(sizes),
        "size of the files, MiB": sum(sizes) / MIB,
    }


def measure_resources(
    cluster: Cluster, archiver: int, archive: str, seconds: float, failed: threading.Event
) -> dict[str, Figure]:
    """The means over a period, in which the nodes lead in turn."""
    samples: dict[str, list[float]] = defaultdict(list)
    for count in range(max(1, round(seconds / SAMPLE_SECONDS))):
        if failed.wait(SAMPLE_SECONDS):
            break
        processes = [("node", node.process.pid, node.directory) for node in cluster.nodes]
        for role, process, directory in [*processes, ("archiver", archiver, archive)]:
            for name, value in resources(process, directory).items():
                samples[f"{role}: {name}"].append(value)
        if count % SAMPLES_PER_LEADER == 0:
            successor = cluster.nodes[cluster.nodes.index(cluster.wait_for_leader()) - 1]
            run(cluster, "transfer", successor.label, "-timeout", "1m")
    return {name: Figure(statistics.mean(values), RESOURCE_TOLERANCE) for name, values in samples.items()}


def measure_latency(load: MixedLoad) -> dict[str, Figure]:
    figures = {}
    for name, times in load.take_latencies().items():
        percentiles = statistics.quantiles(times, n=100)
        for percent in (50, 99):
            figures[f"{name}: p{percent}, ms"] = Figure(1000 * percentiles[percent - 1], TIME_TOLERANCE)
    return figures


def age(cluster: Cluster, load: MixedLoad, archiver: int, archive: str, minutes: float) -> list[str]:
    """Prints the figures of each third of the time, and returns what is wrong with them."""
    periods: dict[str, dict[str, Figure]] = {}
    with load.running() as failed:
        for third in (1, 2, 3):
            title = f"to minute {minutes * third / 3:.3g}"
            print(f"Running {title}", file=sys.stderr)
            figures = measure_resources(cluster, archiver, archive, minutes * 60 / 3, failed)
            if failed.is_set():
                break
            periods[title] = figures | measure_latency(load)
    _, middle, last = periods.values()
    print_head("Mean resources of a process, and latency", ["", *periods])
    for name in last:
        print_row([name, *(number(period[name].value) for period in periods.values())])
    print_head("Work of the first node", ["metric", "value"])
    for name in COUNTERS:
        print_row([f"`{name}`", number(cluster.nodes[0].metric(name))])
    print(flush=True)
    growing = [name for name, figure in last.items() if figure.value > middle[name].value * figure.tolerance]
    problems = [f"Still growing: {name}" for name in growing]
    if last["node: anonymous memory, MiB"].value > MAX_NODE_MIB:
        problems.append(f"The nodes use more than the documented {MAX_NODE_MIB} MiB")
    return problems


def check_values(nodes: list[Node], expected: dict[str, bytes], event: str) -> None:
    for node in nodes:
        require(read_values(f"http://127.0.0.1:{node.api}") == expected, f"{node.label} has wrong values after {event}")
    print(f"After {event}, the {len(expected):,} keys are as expected.", flush=True)


def restart_and_undo(cluster: Cluster, values: dict[str, bytes]) -> None:
    """The delete precedes the restart, so the undo needs history that has survived it."""
    version = run(cluster, "put", "mark", "before the delete")
    run(cluster, "delete", "-prefix", f"{PREFIX}1")
    for node in cluster.nodes:
        node.stop(kill=True)
    for node in cluster.nodes:
        run(cluster, "check", node.directory)
        cluster.start(node)
    remaining = {key: value for key, value in values.items() if not key.startswith(f"{PREFIX}1")}
    check_values(cluster.nodes, remaining, "a delete and a restart of all nodes")
    run(cluster, "undo", "-prefix", PREFIX, "-since", version, "-yes")
    check_values(cluster.nodes, values, "the undo")


def restore(cluster: Cluster, archive: str, values: dict[str, bytes]) -> None:
    run(cluster, "backup", "-verify", archive)
    node = Node(len(cluster.nodes) + 1, cluster.directory, cluster.nodes[0].program)
    run(cluster, "restore", archive, "-wal-path", f"{node.directory}/wal", "-sstable-dir", f"{node.directory}/sst")
    node.start([node], [])
    try:
        wait_for("the start of the restored node", lambda: node.is_leader, 60, node.report)
        check_values([node], values, "the restore")
    finally:
        node.stop()


def print_logs(cluster: Cluster) -> None:
    for node in cluster.nodes:
        print(node.report(), file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath, help="the path of vikdb")
    parser.add_argument("--minutes", type=float, default=60, help="how long the load runs")
    parser.add_argument("--seed", type=int, default=1, help="chooses the keys and values")
    options = parser.parse_args()
    with Cluster(tempfile.gettempdir(), NODE_FLAGS, program=options.program) as cluster:
        cluster.wait_for_leader()
        archive = f"{cluster.directory}/archive"
        load = MixedLoad(cluster.urls.split(","), options.seed)
        try:
            with archiving(cluster, archive) as archiver:
                problems = age(cluster, load, archiver, archive, options.minutes)
                restart_and_undo(cluster, load.values)
            restore(cluster, archive, load.values)
        except Exception:
            print_logs(cluster)
            raise
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
