"""Counts the instructions per HTTP request in all threads of a standalone node, for instructions.py.

The node runs twice under callgrind, with many requests and with few. The second run then idles until it has lasted as
long as the first, so the difference excludes the 10 ms ticks as well as startup and shutdown. Requests go over one
keep-alive connection, and then over 32 in lockstep.
"""

import base64
import contextlib
import http.client
import json
import os
import re
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from cluster import free_port, wait_for

FEWER, MORE = 512, 3_584
VALUE = base64.b64encode(bytes(range(256))).decode()
PUT_BODY = json.dumps({"value": VALUE}).encode()
# Valgrind slows the node down, and a busy machine does so further.
PATIENCE_SECONDS = 120

TOKEN = "root." + secrets.token_hex(24)


@dataclass(frozen=True)
class Operation:
    """A get is linearizable, and finds its key in the memtable. Our clients send every put with an idempotency key."""

    method: str
    connections: int = 1
    has_key: bool = False
    has_token: bool = False


OPERATIONS: dict[str, Operation] = {
    "HTTP put, whole node": Operation("PUT"), "HTTP get, whole node": Operation("GET"),
    "HTTP put, 32 connections": Operation("PUT", 32), "HTTP get, 32 connections": Operation("GET", 32),
    "HTTP put with key": Operation("PUT", has_key=True),
    "HTTP put with key and token": Operation("PUT", has_key=True, has_token=True),
    "HTTP put with key, 32 conn.": Operation("PUT", 32, has_key=True)}


def request(operation: Operation, number: int) -> bytes:
    """A request for a 16-byte key. It is sent in one piece, or the node would sometimes need two reads."""
    method = operation.method
    key = base64.urlsafe_b64encode(b"%016d" % (number if method == "PUT" else number % FEWER)).decode()
    head = f"{method} /kv/{key} HTTP/1.1\r\nHost: 127.0.0.1:8080\r\nAccept-Encoding: identity\r\n"
    if operation.has_key:
        head += f"Idempotency-Key: slot.{number % operation.connections:032x}.{number + 1}.{number:016x}\r\n"
    if operation.has_token:
        head += f"Authorization: Bearer {TOKEN}\r\n"
    if method == "GET":
        return f"{head}\r\n".encode()
    return f"{head}Content-Length: {len(PUT_BODY)}\r\nContent-Type: application/json\r\n\r\n".encode() + PUT_BODY


@contextlib.contextmanager
def suspended(process: int) -> Iterator[None]:
    os.kill(process, signal.SIGSTOP)
    os.waitid(os.P_PID, process, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    yield
    os.kill(process, signal.SIGCONT)


def exchange(node: int, connections: list[socket.socket], operation: Operation, first: int, count: int) -> None:
    """Sends a request on each connection, and then reads all responses, until `count` have succeeded."""
    for start in range(first, first + count, len(connections)):
        requests = [request(operation, start + offset) for offset in range(len(connections))]
        # A running node would begin with the first requests, and timing would decide how many share a round.
        with suspended(node) if len(connections) > 1 else contextlib.nullcontext():
            for connection, text in zip(connections, requests, strict=True):
                connection.sendall(text)
        for connection in connections:
            response = http.client.HTTPResponse(connection)
            response.begin()
            body = response.read()
            if response.status != 200 or response.will_close:
                sys.exit(f"{operation}: expected 200 on an open connection, got {response.status} {body.decode()}")
            if operation.method == "GET" and json.loads(body)["value"] != VALUE:
                sys.exit("a get returned the wrong value")


@contextlib.contextmanager
def running_node(program: Path, output: Path, operation: Operation) -> Iterator[tuple[int, list[socket.socket]]]:
    """Yields the process id of a new node, and connections to it. Its profile is in `output` afterwards."""
    port = free_port()
    with tempfile.TemporaryDirectory() as data, open(f"{data}/stderr", "w") as log:
        token_file = Path(data, "token")
        token_file.touch(0o600)
        token_file.write_text(TOKEN)
        node = subprocess.Popen(
            ["valgrind", "--tool=callgrind", f"--callgrind-out-file={output}", str(program),
             "-addr", f"127.0.0.1:{port}", "-wal-path", f"{data}/wal", "-sstable-dir", f"{data}/sstables",
             # Otherwise the idling node would sleep through ticks that the busy one pays for.
             "-heartbeat", "10ms", *(["-root-token-file", str(token_file)] if operation.has_token else [])],
            stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_serving() -> bool:
            # Polling over HTTP would add a varying number of requests.
            text = Path(log.name).read_text()
            if node.poll() is not None:
                sys.exit(f"the node exited with status {node.returncode}:\n{text}")
            return "serving clients" in text

        try:
            wait_for("the node's start", is_serving, PATIENCE_SECONDS)
            with contextlib.ExitStack() as stack:
                yield node.pid, [stack.enter_context(socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS))
                                 for _ in range(operation.connections)]
            node.terminate()
            if node.wait(PATIENCE_SECONDS) != 0:
                sys.exit(f"the node exited with status {node.returncode}:\n{Path(log.name).read_text()}")
        finally:
            node.kill()
            node.wait()


def run(program: Path, output: Path, operation: Operation, count: int, min_seconds: float = 0) -> tuple[int, float]:
    """Returns the instructions of a node's whole life, and the seconds spent on `count` operations and idling."""
    with running_node(program, output, operation) as (node, connections):
        exchange(node, connections, replace(operation, method="PUT"), 0, FEWER)
        start = time.monotonic()
        exchange(node, connections, operation, FEWER, count)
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
