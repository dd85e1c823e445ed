"""Counts the instructions per HTTP request in all threads of a standalone node, for instructions.py.

The node runs twice under callgrind, with many requests and with few. The second run then idles until it has lasted as
long as the first, so the difference excludes the 10 ms ticks as well as startup and shutdown. Requests go one at a time
over one keep-alive connection: with several, the number that share a sync or a wake-up would depend on timing.
"""

import base64
import contextlib
import http.client
import json
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from cluster import free_port, wait_for

FEWER, MORE = 500, 3_500
VALUE = base64.b64encode(bytes(range(256))).decode()
PUT_BODY = json.dumps({"value": VALUE}).encode()
# Valgrind slows the node down, and a busy machine does so further.
PATIENCE_SECONDS = 120

Operation = Callable[[http.client.HTTPConnection, int], None]


def request(connection: http.client.HTTPConnection, method: str, number: int, body: bytes | None = None) -> bytes:
    """Sends a request for a 16-byte key, and exits unless it succeeds."""
    path = "/kv/" + base64.urlsafe_b64encode(b"%016d" % number).decode()
    connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
    response = connection.getresponse()
    text = response.read()
    if response.status != 200 or response.will_close:
        sys.exit(f"{method} {path}: expected 200 on an open connection, got {response.status} {text.decode()}")
    return text


def put(connection: http.client.HTTPConnection, number: int) -> None:
    request(connection, "PUT", number, PUT_BODY)


def get(connection: http.client.HTTPConnection, number: int) -> None:
    """A linearizable get that finds its key in the memtable."""
    if json.loads(request(connection, "GET", number % FEWER))["value"] != VALUE:
        sys.exit("a get returned the wrong value")


OPERATIONS: dict[str, Operation] = {"HTTP put, whole node": put, "HTTP get, whole node": get}


@contextlib.contextmanager
def running_node(program: Path, output: Path) -> Iterator[http.client.HTTPConnection]:
    """Yields a connection to a node with an empty store. Its profile is in `output` afterwards."""
    port = free_port()
    with tempfile.TemporaryDirectory() as data, open(f"{data}/stderr", "w") as log:
        node = subprocess.Popen(
            ["valgrind", "--tool=callgrind", f"--callgrind-out-file={output}", str(program),
             "-addr", f"127.0.0.1:{port}", "-wal-path", f"{data}/wal", "-sstable-dir", f"{data}/sstables",
             # Otherwise the idling node would sleep through ticks that the busy one pays for.
             "-heartbeat", "10ms"],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_serving() -> bool:
            # Polling over HTTP would add a varying number of requests.
            text = Path(log.name).read_text()
            if node.poll() is not None:
                sys.exit(f"the node exited with status {node.returncode}:\n{text}")
            return "serving clients" in text

        try:
            wait_for("the node's start", is_serving, PATIENCE_SECONDS)
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE_SECONDS)) as connection:
                yield connection
            node.terminate()
            if node.wait(PATIENCE_SECONDS) != 0:
                sys.exit(f"the node exited with status {node.returncode}:\n{Path(log.name).read_text()}")
        finally:
            node.kill()
            node.wait()


def run(program: Path, output: Path, operation: Operation, count: int, min_seconds: float = 0) -> tuple[int, float]:
    """Returns the instructions of a node's whole life, and the seconds spent on `count` operations and idling."""
    with running_node(program, output) as connection:
        for number in range(FEWER):
            put(connection, number)
        start = time.monotonic()
        for number in range(FEWER, FEWER + count):
            operation(connection, number)
        time.sleep(max(0, start + min_seconds - time.monotonic()))
        seconds = time.monotonic() - start
    total = re.search(r"^(?:totals|summary): (\d+)", output.read_text(), re.MULTILINE)
    if total is None:
        sys.exit(f"callgrind wrote no total to {output}")
    return int(total.group(1)), seconds


def counts(program: str, profile: bool) -> Iterator[tuple[str, int]]:
    """Yields each operation's name and instructions."""
    with tempfile.TemporaryDirectory() as scratch:
        stripped, output = Path(scratch, "vikdb"), Path(scratch, "callgrind")
        # Valgrind 3.19 fails on the debugging information of newer compilers.
        subprocess.run(["strip", "--strip-debug", "-o", stripped, program], check=True)
        for name, operation in OPERATIONS.items():
            many, seconds = run(stripped, output, operation, MORE)
            if profile:
                print(subprocess.run(["callgrind_annotate", output], capture_output=True, text=True).stdout[:6_000])
            few, _ = run(stripped, output, operation, FEWER, min_seconds=seconds)
            yield name, round((many - few) / (MORE - FEWER))
