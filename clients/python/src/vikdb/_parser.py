"""Turns the bytes of one HTTP/1.1 response into its head and the pieces of its body. It has no I/O."""

import functools
from collections import deque
from types import SimpleNamespace

import httptools

# Also the limit for what may come between two pieces of a body, such as trailers.
MAX_HEAD_BYTES = 64 << 10
NOT_HTTP = "the response is not HTTP"


class ResponseParser:
    """Raises ConnectionError if the response is malformed or cut short.

    Attributes:
        status: 0 until the head is complete.
        pieces: The part of the body that has arrived, and has not been taken out. None marks its end.
    """

    def __init__(self) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self.pieces: deque[bytes | None] = deque()
        self._head = b""
        self._overhead = 0
        self._keeps_alive = False
        self._is_malformed = False

    @property
    def is_complete(self) -> bool:
        """Whether the whole body has been taken out."""
        return bool(self.pieces) and self.pieces[0] is None

    @property
    def allows_another(self) -> bool:
        """Whether the connection can carry another exchange. Not if anything has followed this response."""
        return self._keeps_alive and len(self.pieces) == 1 and self.is_complete and not self._is_malformed

    def skip_body(self) -> bool:
        """Drops what has arrived of the body. Returns whether that was all."""
        while self.pieces and not self.is_complete:
            self.pieces.popleft()
        return self.is_complete

    def feed(self, data: bytes) -> None:
        """Call it only while `pieces` is empty. Empty data means that the connection has ended."""
        if self._is_malformed:
            raise ConnectionError(NOT_HTTP)
        if not data:
            self._end()
            return
        while data and not self.status:
            data = self._feed_head(data)
        if data:
            self._feed_body(data)

    def _feed_head(self, data: bytes) -> bytes:
        """Returns what follows the head. That is parsed apart, so that it cannot change the status or the headers."""
        self._head += data
        head, blank_line, rest = self._head.partition(b"\r\n\r\n")
        if len(head) > MAX_HEAD_BYTES or not b"HTTP/1.".startswith(head[:7]):
            raise ConnectionError(NOT_HTTP)
        if not blank_line:
            return b""
        self._head = b""
        fields: dict[bytes, bytes] = {}
        # No callback runs Python code. That is slow, and httptools would turn a KeyboardInterrupt into its own error.
        end = functools.partial(self.pieces.append, None)
        callbacks = SimpleNamespace(on_header=fields.__setitem__, on_body=self.pieces.append, on_message_complete=end)
        # A second mark shows that something has followed the response.
        callbacks.on_message_begin = end
        self._parser = httptools.HttpResponseParser(callbacks)
        if not self._parse(head + blank_line):
            raise ConnectionError(NOT_HTTP)
        self.pieces.popleft()
        if (status := self._parser.get_status_code()) < 200:
            self.pieces.clear()
            return rest
        self.status = status
        self.headers = {name.decode().lower(): value.decode("latin-1").rstrip(" \t") for name, value in fields.items()}
        self._keeps_alive = head.startswith(b"HTTP/1.1") and "close" not in self.headers.get("connection", "").lower()
        return rest

    def _feed_body(self, data: bytes) -> None:
        # What has come before an error is still delivered, and may be a whole response.
        self._is_malformed = not self._parse(data)
        self._overhead = 0 if self.pieces else self._overhead + len(data)
        if not self.pieces and (self._is_malformed or self._overhead > MAX_HEAD_BYTES):
            raise ConnectionError(NOT_HTTP)

    def _parse(self, data: bytes) -> bool:
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            return False
        return True

    def _end(self) -> None:
        if not self.status or "content-length" in self.headers or "transfer-encoding" in self.headers:
            raise ConnectionError("the connection was closed; check whether the node expects https")
        self._keeps_alive = False
        self.pieces.append(None)
