#!/usr/bin/env python3
"""Writes docs/metrics.md from the help lines of a node's /metrics.

    scripts/docs/metrics-reference.py [DIR]              DIR holds vikdb; default: .build/release
    scripts/docs/metrics-reference.py --check [DIR]      only prints a diff, and exits with 1 if it is outdated

Some metrics exist only in some states, so this starts a node and brings it into all of them at once. It knows that it
has succeeded when the node reports every name in MetricsText.swift.
"""
import contextlib
import http.client
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from generated_pages import ROOT, main, markdown, paragraph, table

HOST = "127.0.0.1"
# Below the kernel's ephemeral ports and those of the tests, so that a free port stays free until the node listens.
PORTS = range(11_100, 11_200)
PATIENCE_SECONDS = 60
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("VIKDB_")}

# Labels whose values depend on the node's configuration, or are plain numbers.
OPEN_LABELS = {"node_id", "use", "level"}
INTRODUCTION = [
    "`GET /metrics` serves the Prometheus text format at `-addr` and `-admin-addr`, even when clients hold all "
    "connections. [Going to production](production.md#7-alerts) sets up the alerts and the dashboard.",
    "Counters and histograms reset on restart. Gauges update about every 10 ms, and freeze if the node hangs. "
    "Histogram buckets double from 31 µs (125 µs for commit latency) to 4 s, or from 1 to 4,096 entries. An *index* "
    "is a version, and the label `level` is a table level from 0 to 6.",
    "A metric is absent while it does not apply. Only the leader reports on followers, and the archive's metrics "
    "appear once an archiver has reported. Others need a certificate, an audit log, history or a first table.",
]


def declared_names() -> set[str]:
    source = next((ROOT / "Sources").rglob("MetricsText.swift"))
    return set(re.findall(r'"(vikdb_[a-z_]+)"', source.read_text(encoding="utf-8")))


def bound_socket() -> socket.socket:
    for port in PORTS:
        with contextlib.suppress(OSError):
            return socket.create_server((HOST, port))
    sys.exit(f"no port from {PORTS[0]} to {PORTS[-1]} is free")


def request(port: int, method: str, path: str) -> str:
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=PATIENCE_SECONDS)) as connection:
        connection.request(method, path)
        return connection.getresponse().read().decode()


class Workspace:
    """Runs vikdb in a temporary directory."""

    def __init__(self, program: Path, directory: str) -> None:
        self.program = program
        self.directory = directory

    def run(self, arguments: str) -> None:
        command = [str(self.program), *arguments.split()]
        result = subprocess.run(command, cwd=self.directory, env=ENVIRONMENT, capture_output=True, text=True)
        if result.returncode != 0:
            sys.exit(f"vikdb {arguments} failed: {result.stdout}{result.stderr}")

    @contextlib.contextmanager
    def running(self, arguments: str) -> Iterator[None]:
        with subprocess.Popen([str(self.program), *arguments.split()], cwd=self.directory, env=ENVIRONMENT,
                              stderr=subprocess.DEVNULL) as process:
            try:
                yield
            finally:
                process.kill()


def wait_for_all_metrics(port: int) -> str:
    names = declared_names()
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        text = request(port, "GET", "/metrics")
        missing = names - set(re.findall(r"(?m)^# HELP (\S+)", text))
        if not missing:
            return text
        if time.monotonic() > deadline:
            sys.exit(f"the node does not report {', '.join(sorted(missing))}: rebuild it, or add the state needed")
        time.sleep(0.1)


def read_metrics(program: Path) -> str:
    """The metrics of a leader that has a follower, a certificate, an audit log, a table and an archiver."""
    # The follower never responds. Its socket stays open, so that the node dials nobody else.
    with tempfile.TemporaryDirectory() as directory, bound_socket() as follower:
        with bound_socket() as api, bound_socket() as replication:
            api_port = api.getsockname()[1]
            replication_port = replication.getsockname()[1]
        client_flags = f"-endpoints http://{HOST}:{api_port} -timeout {PATIENCE_SECONDS}s"
        node_flags = (
            f"-addr {HOST}:{api_port} -node-id leader -cluster {HOST}:{replication_port} "
            f"-replication-port {replication_port} -audit-log audit.log -peer-ca-file certs/ca.pem "
            f"-peer-cert-file certs/{HOST}.pem -peer-key-file certs/{HOST}.key")
        workspace = Workspace(program, directory)
        workspace.run(f"certs {HOST}")
        with workspace.running(node_flags):
            workspace.run(f"put key value {client_flags}")
            workspace.run(f"add follower {HOST}:{follower.getsockname()[1]} -learner {client_flags}")
            request(api_port, "POST", "/maintenance/merge")
            with workspace.running(f"backup -follow archive {client_flags}"):
                return wait_for_all_metrics(api_port)


def labels(name: str, text: str) -> str:
    """A metric's labels, each with its values if they are a fixed set."""
    values: dict[str, set[str]] = {}
    for sample in re.findall(rf"(?m)^{name}(?:_count)?\{{(.*)\}}", text):
        for label, value in re.findall(r'(\w+)="([^"]*)"', sample):
            values.setdefault(label, set()).add(value)
    return "; ".join(
        f"`{label}`" if label in OPEN_LABELS else f"`{label}`: {', '.join(sorted(seen))}"
        for label, seen in values.items())


def pages(programs: Path) -> dict[str, list[str]]:
    if not (programs / "vikdb").exists():
        sys.exit(f"there is no {programs}/vikdb: run make build, or name the programs' directory")
    text = read_metrics(programs / "vikdb")
    metrics = sorted(re.findall(r"(?m)^# HELP (\S+) (.*)\n# TYPE \1 (\w+)$", text))
    rows = [[f"`{name}`", kind, labels(name, text), markdown(meaning)] for name, meaning, kind in metrics]
    return {"docs/metrics.md": [
        "# Metrics", "<!-- Generated from a node's /metrics: run scripts/docs/metrics-reference.py. -->",
        *map(paragraph, INTRODUCTION), table(["metric", "type", "labels", "meaning"], rows)]}


if __name__ == "__main__":
    main(__doc__, pages)
