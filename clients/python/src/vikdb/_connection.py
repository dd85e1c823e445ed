"""One HTTP/1.1 connection to a node, on a non-blocking socket."""

import contextlib
import enum
import errno
import fcntl
import functools
import os
import re
import socket
import ssl
import sys
import termios
import weakref
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from ._clock import now
from ._endpoint import Endpoint
from ._errors import Error
from ._parser import ResponseParser
from ._resolver import Address, Resolver
from ._runtime import Runtime

T = TypeVar("T")

# The limit for a response, and for one line of a watch.
MAX_BODY_BYTES = 256 << 20
# Less than the minute after which a node closes an idle connection, which could coincide with a request.
MAX_IDLE_TIME = 30
PIECE_BYTES = 64 << 10
# A smaller body is sent in one flight of packets.
MIN_UPLOAD_BYTES = 16 << 10
UPLOAD_CHECK_INTERVAL = 0.25
# Of a response that nobody waits for, so that it never holds up another call for long.
MAX_LATE_READS = 8
TARGET = re.compile(r"/[!-~]*")


@dataclass
class Limit:
    """How long a node may be silent at a time, and when to stop even if it is not.

    Attributes:
        is_upload: Whether the node also breaks its silence by accepting more of the request.
    """

    silence: float
    deadline: float
    is_upload: bool = False

    def next_deadline(self) -> float:
        return min(now() + self.silence, self.deadline)


class Phase(enum.Enum):
    HANDSHAKE = enum.auto()
    IDLE = enum.auto()
    SENDING = enum.auto()
    RECEIVING = enum.auto()


def rejects_certificate(error: OSError) -> bool:
    """Whether this is a node's alert about the client's certificate. With TLS 1.3 it arrives after the request."""
    reason = getattr(error, "reason", None) or ""
    return "_ALERT_" in reason and ("CERTIFICATE" in reason or "UNKNOWN_CA" in reason)


def lacks_descriptors(error: OSError) -> bool:
    return error.errno in (errno.EMFILE, errno.ENFILE) and not isinstance(error, ssl.SSLError)


def has_spare_descriptor() -> bool:
    try:
        socket.socket().close()
    except OSError as error:
        return not lacks_descriptors(error)
    return True


def _finalize_last(sock: socket.socket, owner: object) -> None:
    """Lets a forgotten pool close the socket before the socket's own finalizer warns that it is open.

    The objects of a garbage cycle are finalized in any order. A reference from outside keeps the socket out of it.
    """
    weakref.finalize(owner, lambda _: None, sock)


class Connection:
    """A network failure is an OSError. After any error or a cancellation, the owner must close it, or `catch_up`."""

    def __init__(self, endpoint: Endpoint, sock: socket.socket, runtime: Runtime) -> None:
        self.endpoint = endpoint
        self.phase = Phase.IDLE
        # After an exception, whether that has come out of a wait, and so has left the connection in order.
        self.is_waiting = False
        self.was_idle = False
        self._socket = sock
        # Each user of a pooled connection sets its own.
        self.runtime = runtime
        self._response = ResponseParser()
        self._common_fields = f"Host: {endpoint.host_field}\r\nAccept-Encoding: identity"
        self._process = os.getpid()
        self._idle_since = now()

    @classmethod
    async def open(
        cls,
        endpoint: Endpoint,
        tls: ssl.SSLContext | None,
        resolver: Resolver,
        runtime: Runtime,
        limit: Limit,
        round_number: int,
    ) -> "Connection":
        """`round_number` chooses the first address to try. Call `shake_hands` next."""
        addresses = await resolver.resolve(endpoint, round_number, runtime, limit.next_deadline())
        sock, address = await _connect_to_any(addresses, runtime, limit.next_deadline())
        connection = cls(endpoint, sock, runtime)
        try:
            resolver.prefer(endpoint, round_number, address)
            if tls:
                connection._socket = tls.wrap_socket(sock, server_hostname=endpoint.host, do_handshake_on_connect=False)
                connection.phase = Phase.HANDSHAKE
        except BaseException:
            connection.close()
            raise
        _finalize_last(connection._socket, owner=connection)
        return connection

    async def shake_hands(self, limit: Limit) -> None:
        await self._when_ready(limit.next_deadline(), self._continue_handshake)

    async def send(self, method: str, target: str, headers: dict[str, str], body: bytes, limit: Limit) -> None:
        # Header values were checked when they were given, but a target may be a response's `next_path`.
        if not TARGET.fullmatch(target):
            raise Error(f"{self.endpoint} sent a next_path that is not VikDB's")
        lines = [f"{method} {target} HTTP/1.1", self._common_fields, *map(": ".join, headers.items())]
        if body or method == "PUT":
            kind = "octet-stream" if target.startswith("/raw/") else "json"
            lines += [f"Content-Type: application/{kind}", f"Content-Length: {len(body)}"]
        rest = memoryview("\r\n".join([*lines, "", ""]).encode() + body)
        self.phase = Phase.SENDING
        self._response = ResponseParser()
        try:
            while rest:
                step = functools.partial(self._send_piece, rest[:PIECE_BYTES])
                rest = rest[await (self._while_uploading(step, limit) if limit.is_upload else step(limit)) :]
        except OSError:
            self._raise_pending_alert()
            raise
        self.phase = Phase.RECEIVING

    async def read_head(self, limit: Limit) -> tuple[int, dict[str, str]]:
        await (self._while_uploading(self._receive, limit) if limit.is_upload else self._receive(limit))
        return self._response.status, self._response.headers

    async def read_piece(self, limit: Limit) -> bytes | None:
        """None at the end of the body. Unlike the other methods, it may be called again after a TimeoutError."""
        if not self._response.pieces:
            await self._receive(limit)
        return None if self._response.is_complete else self._response.pieces.popleft()

    async def read_body(self, limit: Limit, on_piece: Callable[[bytes], None] | None = None) -> bytes:
        pieces = []
        size = 0
        while (piece := await self.read_piece(limit)) is not None:
            if on_piece:
                on_piece(piece)
            pieces.append(piece)
            size += len(piece)
            if size > PIECE_BYTES and now() >= limit.deadline:
                raise TimeoutError("no response in time")
            if size > MAX_BODY_BYTES:
                raise ConnectionError(f"the response is larger than {MAX_BODY_BYTES >> 20} MiB")
        return b"".join(pieces)

    def catch_up(self) -> bool:
        """Continues a handshake, or drops a response, without waiting. Returns whether that is complete."""
        self._check_process()
        self.is_waiting = False
        try:
            if self.phase is Phase.HANDSHAKE:
                self._continue_handshake()
                return True
            for _ in range(MAX_LATE_READS):
                if self.phase is Phase.IDLE or self._response.skip_body():
                    return True
                self._response.feed(self._socket.recv(PIECE_BYTES))
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            pass
        return False

    def finish(self) -> bool:
        """Ends an exchange. Returns whether the connection can carry another."""
        if self.phase is Phase.IDLE:
            return True
        if not self._response.allows_another:
            return False
        self.phase = Phase.IDLE
        self._idle_since = now()
        return True

    @property
    def is_usable(self) -> bool:
        """Whether this idle connection is still open, and is not the parent's after a fork."""
        if self._process != os.getpid() or now() - self._idle_since > MAX_IDLE_TIME:
            return False
        try:
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def close(self) -> None:
        # Without a shutdown, which after a fork would end the connection for the other process too.
        self._socket.close()

    def _continue_handshake(self) -> None:
        self._socket.do_handshake()  # type: ignore[attr-defined]
        self.phase = Phase.IDLE

    async def _while_uploading(self, step: Callable[[Limit], Awaitable[T]], limit: Limit) -> T:
        """The kernel may hold megabytes, so a socket can be neither readable nor writable during a healthy upload."""
        deadline = limit.next_deadline()
        unsent = self._unacknowledged_bytes()
        while True:
            try:
                return await step(Limit(UPLOAD_CHECK_INTERVAL, deadline))
            except TimeoutError:
                if (rest := self._unacknowledged_bytes()) != unsent:
                    unsent, deadline = rest, limit.next_deadline()
                if now() >= deadline:
                    raise

    def _unacknowledged_bytes(self) -> int:
        if sys.platform != "linux":
            return 0
        return int.from_bytes(fcntl.ioctl(self._socket.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)

    def _send_piece(self, piece: memoryview, limit: Limit) -> Awaitable[int]:
        return self._when_ready(limit.next_deadline(), self._send_some, piece, writing=True)

    def _send_some(self, data: memoryview) -> int:
        if count := self._socket.send(data):
            return count
        # gevent's TLS socket reports a full buffer like this.
        raise BlockingIOError

    def _check_process(self) -> None:
        if self._process != os.getpid():
            raise ConnectionError("the connection belongs to the parent process")

    def _raise_pending_alert(self) -> None:
        """A node that closes the connection during a long request may have said why."""
        try:
            self._check_process()
            self._socket.recv(1)
        except OSError as error:
            if rejects_certificate(error):
                raise

    async def _receive(self, limit: Limit) -> None:
        """Continues until there is something new to read: the head, a piece of the body, or its end."""
        response = self._response
        status = response.status
        is_late = False
        while response.status == status and not response.pieces:
            self._check_process()
            if is_late:
                raise TimeoutError("no response in time")
            is_late = now() >= limit.deadline
            deadline = limit.next_deadline()
            # Waiting first lets other tasks run, even if the node always has more to send.
            await self._wait(deadline, writing=False)
            response.feed(await self._when_ready(deadline, self._socket.recv, PIECE_BYTES))

    async def _wait(self, deadline: float, writing: bool) -> None:
        self.is_waiting = True
        await self.runtime.wait(self._socket, deadline - now(), writing=writing)
        self.is_waiting = False

    async def _when_ready(self, deadline: float, action: Callable[..., T], *arguments: Any, writing: bool = False) -> T:
        """It tries once more after the deadline, because the time may have gone to other threads, not the node."""
        is_late = False
        while True:
            # A watch or a greenlet can be in the middle of a wait when the process forks.
            self._check_process()
            try:
                return action(*arguments)
            except BlockingIOError:
                needs_room = writing
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                needs_room = isinstance(error, ssl.SSLWantWriteError)
            if is_late:
                raise TimeoutError("no response in time")
            is_late = now() >= deadline
            await self._wait(deadline, writing=needs_room)


async def _connect_to_any(addresses: list[Address], runtime: Runtime, deadline: float) -> tuple[socket.socket, Address]:
    for index, address in enumerate(addresses[:-1]):
        with contextlib.suppress(OSError):
            return await _connect(address, runtime, (deadline - now()) / (len(addresses) - index)), address
    return await _connect(addresses[-1], runtime, deadline - now()), addresses[-1]


async def _connect(address: Address, runtime: Runtime, seconds: float) -> socket.socket:
    family, kind, protocol, _, destination = address
    sock = socket.socket(family, kind, protocol)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        status = sock.connect_ex(destination)
        if status == errno.EINPROGRESS:
            await runtime.wait(sock, seconds, writing=True)
            status = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if status:
            raise OSError(status, os.strerror(status))
        try:
            sock.getpeername()
        except OSError:
            raise TimeoutError("no connection in time") from None
    except BaseException:
        sock.close()
        raise
    return sock
