#!/usr/bin/env python3
"""Measures whether an archiver keeps up with a fast writer, and what it takes to start on an old archive.

    scripts/measure/archive-scale.py burst [--mib 705] [--dir DIRECTORY]
    scripts/measure/archive-scale.py start [--days 90] [--layouts days flat] [--storages directory local bucket]

burst: one client writes values of 1 MiB at full speed, beside an archiver with default flags and a local directory.
start: an archiver continues an archive that has a run every 10 seconds and a full backup every day. All but the newest
files have one byte. `local` is a directory through rclone, and `bucket` an S3 server in this script's memory.

VIKDB names another program than ./vikdb, and VIK_RCLONE another rclone than that in PATH.
"""
import argparse
import contextlib
import http.client
import json
import os
import pathlib
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator

from cluster import ROOT, Cluster, Node, wait_for
from mock_bucket import BUCKET, MockBucket
from remotes import clean_environment, s3_remote

PROGRAM = os.path.abspath(os.environ.get("VIKDB", f"{ROOT}/vikdb"))
MIB = 1 << 20
RUN_SECONDS = 10
RUNS_A_DAY = 86_400 // RUN_SECONDS
# An archiver reads its newest runs when it starts, so more than those must be real.
REAL_RUNS = 10
LAYOUTS = ["days", "flat"]
STORAGES = ["directory", "local", "bucket"]


class Archiver:
    """A running archiver, and the most memory that it and its children were seen to hold together, in MiB."""

    def __init__(self, process: "subprocess.Popen[bytes]", node: Node) -> None:
        self.process = process
        self.node = node
        self.peaks = {"Pss": 0.0, "Rss": 0.0}

    @property
    def high_water(self) -> float:
        """The kernel's exact peak of the archiver alone."""
        return mebibytes("VmHWM", pathlib.Path(f"/proc/{self.process.pid}/status").read_text())

    def sample(self) -> None:
        if self.process.poll() is not None:
            raise SystemExit(f"the archiver exited with {self.process.returncode}")
        rollups = list(memory_rollups(self.process.pid))
        for field, peak in self.peaks.items():
            self.peaks[field] = max(peak, sum(mebibytes(field, rollup) for rollup in rollups))

    def watch(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.sample()
            time.sleep(0.02)

    def catch_up(self) -> None:
        """Writes a key, and waits for its report."""
        version = int(json.loads(self.node.request("PUT", "/raw/mark", "1"))["version"])

        def is_reported() -> bool:
            self.sample()
            archive = json.loads(self.node.request("GET", "/cluster/archive"))["archive"]
            return archive is not None and archive["index"] >= version

        wait_for("a report", is_reported)


def mebibytes(field: str, text: str) -> float:
    found = re.search(rf"^{field}:\s+(\d+)", text, re.MULTILINE)
    return int(found[1]) / 1024 if found else 0


def memory_rollups(process: int) -> Iterator[str]:
    """Of a process and its children, any of which may end meanwhile."""
    children = []
    for thread in pathlib.Path(f"/proc/{process}/task").iterdir():
        with contextlib.suppress(OSError):
            children += (thread / "children").read_text().split()
    for member in [process, *children]:
        with contextlib.suppress(OSError):
            # Until it has become rclone, a child shares its parent's memory, which would count twice.
            if member == process or not os.path.samefile(f"/proc/{member}/exe", PROGRAM):
                yield pathlib.Path(f"/proc/{member}/smaps_rollup").read_text()


@contextlib.contextmanager
def archiver(cluster: Cluster, archive: str, *flags: str, environment: dict[str, str] | None = None
             ) -> Iterator[Archiver]:
    """Prints the archiver's warnings afterwards."""
    node = cluster.wait_for_leader()
    command = [PROGRAM, "backup", "-follow", archive, "-endpoints", cluster.urls, *flags]
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(command, env=environment, stderr=log)
        try:
            yield Archiver(process, node)
        finally:
            process.terminate()
            process.wait()
            log.seek(0)
            print(*(line for line in log if " info " not in line), sep="", end="")


def vikdb(*arguments: str) -> str:
    return subprocess.run([PROGRAM, *arguments], check=True, capture_output=True, text=True).stdout


def write_large_values(node: Node, count: int) -> None:
    # Compression looks back less than a value's length, so repeating one does not help it.
    value = os.urandom(MIB)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.api, timeout=60)) as connection:
        written = 0
        while written < count:
            connection.request("PUT", f"/raw/large{written}", value)
            response = connection.getresponse()
            text = response.read()
            if response.status == 200:
                written += 1
            elif response.status == 429:
                time.sleep(0.01)
            else:
                raise SystemExit(f"a write failed with {response.status}: {text!r}")


def burst(options: argparse.Namespace) -> None:
    with Cluster(options.dir, count=1, program=PROGRAM) as cluster:
        archive = f"{cluster.directory}/archive"
        with archiver(cluster, archive) as running:
            running.catch_up()
            began = time.monotonic()
            write_large_values(running.node, options.mib)
            ended = time.monotonic()
            running.catch_up()
            print(f"{options.mib} MiB in {ended - began:.1f} s, {options.mib / (ended - began):.1f} MiB/s; "
                  f"reported {time.monotonic() - ended:.1f} s later; archiver {running.high_water:.0f} MiB")
        listing = vikdb("backup", "-list", archive)
        print(listing, end="")
        print("the archive has a gap" if "gap:" in listing else "the archive has no gap")


@contextlib.contextmanager
def restored_cluster(parent: str | None) -> Iterator[Cluster]:
    """Its versions begin far ahead, which leaves room for older files."""
    with contextlib.ExitStack() as stack:
        with Cluster(parent, count=1, program=PROGRAM) as original:
            original.wait_for_leader().request("PUT", "/raw/mark", "1")
            backup = f"{original.directory}/backup.vik"
            vikdb("backup", backup, "-endpoints", original.urls)
            cluster = Cluster(parent, count=1, program=PROGRAM)
            stack.push(cluster)
            node = cluster.nodes[0]
            vikdb("restore", backup, "-wal-path", f"{node.directory}/wal", "-sstable-dir", f"{node.directory}/sst")
        cluster.start(node)
        yield cluster


def real_files(cluster: Cluster) -> dict[str, bytes]:
    """The contents of a new archive, by path."""
    archive = pathlib.Path(cluster.directory, "seed")
    with archiver(cluster, str(archive), "-interval", "1s") as running:
        for _ in range(1 + REAL_RUNS):
            running.catch_up()
    return {str(path.relative_to(archive)): path.read_bytes() for path in archive.rglob("*") if path.is_file()}


def placeholders(backup: str, days: int, layout: str) -> Iterator[str]:
    """The paths of the files that lead up to `backup` without a gap. Each run has one entry."""
    cluster, name = backup.split("/")
    end, term, taken = map(int, name.split("-")[:3])
    for age in range(1, days * RUNS_A_DAY + 1):
        index = end - age + 1
        second = taken - age * RUN_SECONDS
        folder = time.strftime("%Y-%m-%d/", time.gmtime(second)) if layout == "days" else ""
        yield f"{cluster}/{folder}{index:016}-{index:016}-{term}-{second}-{second}-{age:08x}.entries"
        if age % RUNS_A_DAY == 0:
            yield f"{cluster}/{index - 1:016}-{term}-{second - 1}-{age:08x}.vik"


def write_files(files: dict[str, bytes], directory: str) -> None:
    for folder in {os.path.dirname(path) for path in files}:
        os.makedirs(f"{directory}/{folder}", exist_ok=True)
    for path, content in files.items():
        with open(f"{directory}/{path}", "wb") as file:
            file.write(content)


@contextlib.contextmanager
def stored(files: dict[str, bytes], storage: str, parent: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yields an archive with these files, and the environment that reaches it."""
    with tempfile.TemporaryDirectory(dir=parent) as directory:
        environment = clean_environment(directory)
        if storage == "bucket":
            with MockBucket(dict(files)) as bucket:
                yield f"rclone:s3:{BUCKET}", environment | s3_remote(bucket.server_port, "key", "secret")
                print(f"    {bucket.listings:,} listing requests")
        else:
            archive = f"{directory}/archive"
            write_files(files, archive)
            yield archive if storage == "directory" else f"rclone::local:{archive}", environment


def start(options: argparse.Namespace) -> None:
    flags = ["-keep", f"{options.days + 1}d"]
    with restored_cluster(options.dir) as cluster:
        real = real_files(cluster)
        backup = min(path for path in real if path.endswith(".vik"))
        for layout in options.layouts:
            files = dict.fromkeys(placeholders(backup, options.days, layout), b"x") | real
            for storage in options.storages:
                with (stored(files, storage, cluster.directory) as (archive, environment),
                      archiver(cluster, archive, *flags, environment=environment) as running):
                    began = time.monotonic()
                    running.catch_up()
                    seconds = time.monotonic() - began
                    # The first check for expired files runs beside the first report, and lists as much as the start.
                    running.watch(options.linger + seconds)
                    print(f"{len(files):,} files, {layout}, {storage}: first report after {seconds:.1f} s; "
                          f"PSS {running.peaks['Pss']:.0f} MiB and RSS {running.peaks['Rss']:.0f} MiB with rclone, "
                          f"archiver alone {running.high_water:.0f} MiB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measurement", choices=["burst", "start"])
    parser.add_argument("--mib", type=int, default=705)
    parser.add_argument("--days", type=int, default=90)
    parser.add_argument("--layouts", nargs="+", choices=LAYOUTS, default=LAYOUTS)
    parser.add_argument("--storages", nargs="+", choices=STORAGES, default=STORAGES)
    parser.add_argument("--linger", type=float, default=10, help="seconds to keep sampling after the first report")
    parser.add_argument("--dir")
    options = parser.parse_args()
    {"burst": burst, "start": start}[options.measurement](options)


if __name__ == "__main__":
    main()
