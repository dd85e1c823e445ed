"""Bulk writers, beside which Tests/Integration/Etcd checks that leases keep working."""
import base64
import contextlib
import http.client
import multiprocessing
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from multiprocessing.connection import Connection

# A method, a path and a body.
Request = tuple[str, str, bytes | None]
LOADS = ["1 MB values", "batches of 1,000 keys"]
CONNECTIONS = 8
# The loads overwrite this much data again and again.
DATA_BYTES = 2_000_000_000
VALUE_BYTES, BATCH_KEYS, BATCH_VALUE_BYTES, BATCH_KEY_BYTES = 1_000_000, 1000, 256, 18


def encoded(text: bytes) -> bytes:
    return base64.b64encode(text)


class Client:
    """One keep-alive connection, which is opened again after an error."""

    def __init__(self, port: int, token: str | None = None, timeout: float = 10) -> None:
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
        self.headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})

    def send(self, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        """Returns the status and the body. The status is 0 if there was no response."""
        try:
            self.connection.request(method, path, body, self.headers)
            response = self.connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            return 0, b""


def bulk_requests(load: str, is_etcd: bool) -> tuple[Callable[[], Request], int]:
    """Returns a function that makes the next request of a load, and the bytes that each one writes."""
    if load == LOADS[0]:
        value = os.urandom(VALUE_BYTES)
        text = encoded(value)

        def put() -> Request:
            key = b"bulk/%d" % random.randrange(DATA_BYTES // VALUE_BYTES)
            if is_etcd:
                return "POST", "/v3/kv/put", b'{"key":"%s","value":"%s"}' % (encoded(key), text)
            return "PUT", f"/raw/{key.decode()}", value

        return put, VALUE_BYTES
    # Each key ends with the number of its batch, so a batch is spread over the whole key space.
    keys = [encoded(b"bulk/%07d" % number) + b"????????" for number in range(BATCH_KEYS)]
    values = [encoded(os.urandom(BATCH_VALUE_BYTES)) for _ in keys]
    size = BATCH_KEYS * (BATCH_KEY_BYTES + BATCH_VALUE_BYTES)
    if is_etcd:
        puts = [b'{"requestPut":{"key":"%s","value":"%s"}}' % pair for pair in zip(keys, values, strict=True)]
        path, template = "/v3/kv/txn", b'{"success":[%s]}' % b",".join(puts)
    else:
        path = "/kv/batch?forward=true"
        template = b'{"keys":["%s"],"values":["%s"]}' % (b'","'.join(keys), b'","'.join(values))
    parts = template.split(b"????????")
    return lambda: ("POST", path, encoded(b"%06d" % random.randrange(DATA_BYTES // size)).join(parts)), size


@dataclass
class Tally:
    seconds: float = 0
    rejected: int = 0
    # Of the requests that succeeded.
    milliseconds: list[float] = field(default_factory=list)


@contextlib.contextmanager
def repeating(
    port: int, request: Callable[[], Request], pause: float, connections: int = 1, token: str | None = None,
    timeout: float = 10,
) -> Iterator[Tally]:
    """Sends requests from a process of its own while the block runs. The tally is filled in when the block ends."""
    def run(parent: Connection) -> None:
        tally, is_over, began = Tally(), threading.Event(), time.monotonic()

        def send() -> None:
            client = Client(port, token, timeout)
            while not is_over.is_set():
                arguments, start = request(), time.monotonic()
                status, _ = client.send(*arguments)
                if status == 200:
                    tally.milliseconds.append((time.monotonic() - start) * 1000)
                else:
                    tally.rejected += 1
                is_over.wait(pause if status == 200 else max(pause, 0.02))

        for _ in range(connections):
            threading.Thread(target=send, daemon=True).start()
        parent.recv()
        is_over.set()
        parent.send(Tally(time.monotonic() - began, tally.rejected, list(tally.milliseconds)))

    pipe, other_end = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=run, args=(other_end,), daemon=True)
    process.start()
    result = Tally()
    try:
        yield result
        pipe.send(None)
        result.__dict__ = pipe.recv().__dict__
    finally:
        process.kill()
        process.join()
