#!/usr/bin/env python3
"""Measures `vikdb sync` with one changed file, and an idle `vikdb register`, against three nodes on this machine.

    make build
    scripts/measure/sync-register.py ./vikdb

Each file has 1,000 random bytes, and each folder 100 files. Times are medians, and memory is the largest peak.
"""
import argparse
import contextlib
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from cluster import Cluster, wait_for
from table import print_head, print_row


def run(command: list[str]) -> tuple[float, float, str]:
    """Returns the seconds that a command took, its peak memory in MiB, and its output."""
    start = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"{' '.join(command)} failed")
    return time.monotonic() - start, usage.ru_maxrss / 1024, output


def measure_sync(program: str, cluster: Cluster, count: int, runs: int) -> list[str]:
    directory = pathlib.Path(cluster.directory, f"files-{count}")
    for number in range(count):
        path = directory / f"{number // 100}/{number}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(1000))
    command = [program, "sync", str(directory), f"{count}/", "-delete", "-endpoints", cluster.urls]
    load_seconds, load_memory, _ = run([*command, "-partial"])
    times, peaks = [], []
    for _ in range(runs):
        (directory / "0/0").write_bytes(os.urandom(1000))
        seconds, memory, output = run(command)
        if output.splitlines()[:-1] != [f"update\t{count}/0/0"]:
            sys.exit(f"expected one update, but got:\n{output}")
        times.append(seconds)
        peaks.append(memory)
    return [f"{count:,}", f"{statistics.median(times):.2f} s", f"{max(peaks):.0f} MiB", f"{load_seconds:.1f} s",
            f"{load_memory:.0f} MiB"]


@contextlib.contextmanager
def running(command: list[str], log: pathlib.Path) -> Iterator[int]:
    """Yields the id of the process."""
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            yield process.pid
        finally:
            process.terminate()


def cpu_seconds(process: int) -> float:
    """Includes the children that have ended, such as checks."""
    fields = pathlib.Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def measure_register(program: str, cluster: Cluster, flags: list[str], seconds: float) -> list[str]:
    log = pathlib.Path(cluster.directory, "register.log")
    changes = pathlib.Path(cluster.directory, "changes.log")
    endpoints = ["-endpoints", cluster.urls]
    with running([program, "register", "services/web", "10.0.0.7:80", *flags, *endpoints], log) as process:
        wait_for("the registration", lambda: "registered" in log.read_text(), 30, log.read_text)
        version = run([program, "put", "mark", "", *endpoints])[2].strip()
        with running([program, "watch", "services/", "-since", version, *endpoints], changes):
            before = cpu_seconds(process)
            time.sleep(seconds)
            share = (cpu_seconds(process) - before) / seconds
            # This proves that the watch works, and that it has printed all earlier changes.
            run([program, "put", "services/last", "", *endpoints])
            wait_for("the last change", lambda: "services/last" in changes.read_text(), 30, changes.read_text)
    return [f"`{' '.join(flags)}`", f"{share:.2%}", str(len(changes.read_text().splitlines()) - 1)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.abspath, help="the path of vikdb")
    parser.add_argument("--files", type=int, nargs="+", default=[10_000, 100_000], help="the numbers of files")
    parser.add_argument("--runs", type=int, default=3, help="how often to sync each directory")
    parser.add_argument("--seconds", type=float, default=30, help="how long to observe each registration")
    options = parser.parse_args()
    with Cluster(tempfile.gettempdir(), program=options.program) as cluster:
        cluster.wait_for_leader()
        print_head("vikdb sync", ["files", "one changed", "memory", "first load with `-partial`", "memory"])
        for count in options.files:
            print_row(measure_sync(options.program, cluster, count, options.runs))
        print_head("An idle vikdb register", ["flags", "share of a core", "changes that a watcher saw"])
        for flags in (["-ttl", "30s"], ["-ttl", "5s", "-check", "true", "-every", "1s"]):
            print_row(measure_register(options.program, cluster, flags, options.seconds))


if __name__ == "__main__":
    main()
