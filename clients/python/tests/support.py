"""Helpers for the tests."""

import contextlib
import http.client
import http.server
import json
import select
import shutil
import signal
import socketserver
import subprocess
import sys
import textwrap
import threading
import time
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
CERTIFICATES = REPOSITORY / "Tests/Fixtures/Certificates"
IDENTITY = {"cert_file": CERTIFICATES / "client.pem", "key_file": CERTIFICATES / "client.key"}
AUTHORITY = CERTIFICATES / "authority.pem"
# How long to wait for what must happen. A test that passes never waits this long.
PATIENCE = 60


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.02)
    return result


def cli(cluster, command, *arguments):
    line = ["vikdb", command, "-endpoints", ",".join(cluster.endpoints), *map(str, arguments)]
    return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE)


def tickets(db, lock):
    return [entry.key for entry in db.scan(f".vikdb/waiters/{len(lock.encode())}:{lock}/")]


def endpoints_from(cluster, first):
    return [first.url] + [url for url in cluster.endpoints if url != first.url]


def restore(cluster, backup):
    """Replaces a standalone node with a new cluster at the same address."""
    (node,) = cluster.nodes
    node.kill()
    shutil.rmtree(node.directory)
    subprocess.run(["vikdb", "restore", backup, "-data-dir", node.directory], check=True, capture_output=True)
    node.start()
    cluster.leader()


class Program:
    """Python source that runs in a process of its own."""

    # Under nohup or in the background, SIGINT is inherited as ignored.
    PRELUDE = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"

    def __init__(self, source, arguments):
        command = [sys.executable, "-u", "-c", self.PRELUDE + textwrap.dedent(source), *arguments]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0
        )

    def read_line(self):
        assert select.select([self.process.stdout], [], [], PATIENCE)[0], "the program printed nothing"
        return self.process.stdout.readline().decode().strip()

    def proceed(self):
        self.process.stdin.write(b"\n")

    def interrupt(self):
        self.process.send_signal(signal.SIGINT)

    def finish(self):
        return self.process.communicate(timeout=PATIENCE)[0].decode().strip()

    def stop(self):
        with self.process:
            self.process.kill()


@dataclass
class Reply:
    """A scripted response. A body that is a list is a stream of lines, which stays open if `hangs` is set."""

    status: int
    body: dict | list | bytes
    headers: dict | None = None
    hangs: bool = False


def success(**fields):
    headers = {"ETag": f'"{fields["version"]}"', "Vik-Index": fields["version"]} if "version" in fields else None
    return Reply(200, {"success": True, **fields}, headers)


def failure(status, code, **fields):
    return Reply(status, {"success": False, "code": code, "error": code, **fields})


HANG_UP = object()


class FakeNode:
    """A server that gives the scripted responses in turn, and then repeats the last. A function may choose one."""

    def __init__(self, responses):
        self.requests = []
        self._responses = list(responses)
        self._lock = threading.Lock()
        self._stopping = threading.Event()
        node = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def handle_request(self):
                self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                with contextlib.suppress(OSError):
                    node._respond(self)

            do_GET = do_PUT = do_POST = do_DELETE = handle_request

            def log_message(self, *arguments):
                pass

        self._server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, args=[0.01]).start()

    def stop(self):
        self._stopping.set()
        self._server.shutdown()
        self._server.server_close()

    def _respond(self, request):
        with self._lock:
            self.requests.append(request)
            reply = self._responses[min(len(self.requests), len(self._responses)) - 1]
        if callable(reply):
            reply = reply(request)
        if reply is HANG_UP:
            return
        request.send_response(reply.status)
        for name, value in (reply.headers or {}).items():
            request.send_header(name, value)
        request.send_header("Connection", "close")
        request.end_headers()
        for part in reply.body if isinstance(reply.body, list) else [reply.body]:
            request.wfile.write(part if isinstance(part, bytes) else json.dumps(part).encode() + b"\n")
        if reply.hangs:
            self._stopping.wait()


def relay(request, url):
    """Passes a request to a `FakeNode` on to a real node, as a proxy does."""
    with contextlib.closing(http.client.HTTPConnection(url.removeprefix("http://"), timeout=PATIENCE)) as upstream:
        upstream.request(request.command, request.path, request.body or None, dict(request.headers))
        response = upstream.getresponse()
        headers = {name: value for name, value in response.getheaders() if name.lower().startswith(("etag", "vik-"))}
        return Reply(response.status, response.read(), headers)
