"""An HTTP proxy in front of one local port. It records every request, and fails, drops or delays some."""
import contextlib
import dataclasses
import enum
import http.client
import http.server
import math
import threading
import urllib.parse
from collections.abc import Callable

HOP_HEADERS = {"connection", "expect", "transfer-encoding"}


@dataclasses.dataclass(frozen=True)
class Request:
    method: str
    path: str
    query: dict[str, list[str]]


class Effect(enum.Enum):
    REFUSE = "answers 503"
    DELAY = "passes the request on once the fault is lifted"
    IGNORE = "never answers"
    DROP = "closes the connection halfway through the response"
    STALL = "sends half of the response, and closes the connection once the fault is lifted"


@dataclasses.dataclass
class Fault:
    effect: Effect
    matches: Callable[[Request], bool]
    remaining: float
    struck: threading.Event = dataclasses.field(default_factory=threading.Event)
    lifted: threading.Event = dataclasses.field(default_factory=threading.Event)

    def lift(self) -> None:
        self.remaining = 0
        self.lifted.set()


class Proxy(http.server.ThreadingHTTPServer):
    """A context manager that serves until it exits."""

    request_queue_size = 64

    def __init__(self, upstream: int) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.upstream = upstream
        self.requests: list[Request] = []
        self.closed = threading.Event()
        self._faults: list[Fault] = []
        self._lock = threading.Lock()

    def __enter__(self) -> "Proxy":
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.closed.set()
        for fault in self._faults:
            fault.lift()
        self.shutdown()
        self.server_close()

    def inject(self, effect: Effect, matches: Callable[[Request], bool], times: float = math.inf) -> Fault:
        """A request suffers the first fault that matches it."""
        fault = Fault(effect, matches, times)
        self._faults.append(fault)
        return fault

    def admit(self, request: Request) -> Fault | None:
        with self._lock:
            self.requests.append(request)
            fault = next((fault for fault in self._faults if fault.remaining > 0 and fault.matches(request)), None)
            if fault:
                fault.remaining -= 1
            return fault


class Relay(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        # The drill kills clients in the middle of their requests.
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def relay(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        request = Request(self.command, url.path, urllib.parse.parse_qs(url.query, keep_blank_values=True))
        fault = self.server.admit(request)
        if fault:
            self.suffer(fault)
        else:
            self.respond(*self.forward(self.read_body()))

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = do_PROPFIND = do_MKCOL = do_MOVE = relay

    def suffer(self, fault: Fault) -> None:
        body = self.read_body()
        if fault.effect in (Effect.DROP, Effect.STALL):
            self.respond_halfway(*self.forward(body))
        fault.struck.set()
        match fault.effect:
            case Effect.REFUSE:
                self.respond(503, [], b"")
            case Effect.DELAY:
                fault.lifted.wait()
                self.respond(*self.forward(body))
            case Effect.IGNORE:
                self.server.closed.wait()
                self.close_connection = True
            case Effect.STALL:
                fault.lifted.wait()

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] == "chunked":
            return b"".join(iter(self.read_chunk, b""))
        return self.read_exactly(int(self.headers.get("Content-Length", 0)))

    def read_chunk(self) -> bytes:
        line = self.rfile.readline()
        if not line:
            raise ConnectionAbortedError
        chunk = self.read_exactly(int(line, 16))
        self.rfile.readline()
        return chunk

    def read_exactly(self, size: int) -> bytes:
        data = self.rfile.read(size)
        if len(data) < size:
            raise ConnectionAbortedError
        return data

    def forward(self, body: bytes) -> tuple[int, list[tuple[str, str]], bytes]:
        """Keeps the Host header, which is part of an S3 signature."""
        headers = {name: value for name, value in self.headers.items() if name.lower() not in HOP_HEADERS}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.server.upstream, timeout=60)) as upstream:
            upstream.request(self.command, self.path, body or None, headers)
            response = upstream.getresponse()
            return response.status, response.getheaders(), response.read()

    def respond(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_head(status, headers, len(body))
        self.wfile.write(body)

    def respond_halfway(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_head(status, headers, len(body))
        self.wfile.write(body[:len(body) // 2])
        self.close_connection = True

    def send_head(self, status: int, headers: list[tuple[str, str]], length: int) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in HOP_HEADERS:
                self.send_header(name, value)
        if not any(name.lower() == "content-length" for name, _ in headers):
            self.send_header("Content-Length", str(length))
        self.end_headers()
