"""Reads a watch without gaps or duplicates: when a stream ends or falls silent, it resumes at the next endpoint."""

import logging
import math
import re
from collections import deque
from collections.abc import Mapping

from ._arguments import Json, integer, target
from ._clock import now
from ._connection import MAX_BODY_BYTES, Limit
from ._errors import Error, Unavailable, is_temporary
from ._log import WarnOnce, log
from ._messages import Request, decode
from ._retry import Backoff
from ._router import Router, Stream
from ._types import Change, parse_entry, parse_key

PROGRESS_INTERVAL = 1
# How long a node that was asked for progress lines may be silent.
PROGRESS_SILENCE = 3.0
# Every healthy node sends a line within ten seconds.
MAX_STREAM_SILENCE = 15.0
MAX_RETRY_DELAY = 10.0
# The first attempt to open a stream is brief, because the next node may be frozen too.
OPENING_SILENCE = 1.0
# An interruption is reported once it has lasted this long, which allows for an election and a frozen node or two.
OUTAGE_TIME = 7.0


def parse_position(after: int | str | None) -> str | None:
    if after is None:
        return None
    if not isinstance(after, str):
        return str(integer(after, "after"))
    if not re.fullmatch(r"[0-9]+(@[0-9a-f]{16})?", after.strip()):
        raise ValueError(f"after must be a version or the position of a change, not {after!r}")
    return after.strip()


class WatchReader:
    """The client's timeout applies to the first stream. Later outages are reported to `warning`, and waited out."""

    def __init__(
        self,
        router: Router,
        keys: Mapping[str, bytes | list[bytes]],
        position: str | None,
        warning: WarnOnce,
        *,
        wants_state: bool,
    ) -> None:
        self.has_begun = False
        self._router = router.branch(max_silence=OPENING_SILENCE)
        self._warning = warning
        self._interrupted_at: float | None = None
        self._keys = keys
        # The caller has everything up to here. None at first, and in the middle of the initial state.
        self._position = position
        self._wants_state = wants_state
        # That of the current stream, which after a restore differs from that of the position until a reset.
        self._cluster: str | None = None
        self._stream: Stream | None = None
        self._silence = PROGRESS_SILENCE
        self._backoff = Backoff()
        self._lines = deque[bytes]()
        self._partial_line = bytearray()

    @property
    def has_position(self) -> bool:
        return self._position is not None

    async def next_line(self) -> Json:
        return self._note(await self._receive())

    def buffered_line(self) -> Json | None:
        """The next line, if it is a change and has already arrived."""
        if not self._lines or (line := decode(self._lines[0])).get("type") != "change":
            return None
        self._lines.popleft()
        return self._note(line)

    def _note(self, line: Json) -> Json:
        self._cluster = line.get("cluster", self._cluster)
        if line["type"] == "reset":
            self._position = None
        elif line["type"] in ("synced", "change", "progress"):
            self._position = self._position_after(line["id"])
            self._backoff = Backoff()
            self._silence = PROGRESS_SILENCE
            self._interrupted_at = None
            self._warning.reset()
        # If the state was asked for, it may follow, and a watch cannot resume in the middle of it.
        elif line["type"] == "created" and not self._wants_state:
            self._position = self._position_after(line["id"])
        return line

    def changes_of(self, line: Json) -> list[Change]:
        changes = []
        for count, fields in enumerate(line["changes"], start=1):
            version = line["id"]
            key = parse_key(fields["key"])
            position = self._position_after(version if count == len(line["changes"]) else version - 1)
            if fields["op"] == "put":
                changes.append(Change("put", key, parse_entry(fields, key, version), version, position))
            else:
                changes.append(Change(fields.get("reason", "delete"), key, None, version, position))
        return changes

    def close(self) -> None:
        if stream := self._stream:
            stream.connection.close()
        self._stream = None
        self._lines.clear()
        self._partial_line.clear()

    def _position_after(self, version: int) -> str:
        return f"{version}@{self._cluster}" if self._cluster else str(version)

    async def _receive(self) -> Json:
        deadline = now() + self._router.timeout
        # A new stream shows the cluster that this client has moved to a new secret.
        if self._stream and self.has_position and self._router.settings.token.is_outdated(self._stream.token):
            self.close()
        while True:
            stream = self._stream = self._stream or await self._open()
            endpoint = stream.connection.endpoint
            delay = 0.0
            try:
                line = await self._read_line(stream)
                if line["type"] != "end":
                    return line
                delay = min(line.get("retry_ms", 0) / 1000, MAX_RETRY_DELAY)
                cause = f"{endpoint}: the node has ended the stream"
            except OSError as error:
                cause = f"{endpoint}: {error}"
                if not self.has_begun and now() >= deadline:
                    raise Unavailable(cause) from None
                # The network may be slow, whichever node is at its end.
                if isinstance(error, TimeoutError):
                    self._silence = min(2 * self._silence, MAX_STREAM_SILENCE)
            self.close()
            self._move_past(stream, cause)
            await self._router.runtime.sleep(delay or self._backoff.next())

    def _move_past(self, stream: Stream, cause: str) -> None:
        log(logging.DEBUG, f"a watch was interrupted at {cause}")
        route = self._router.route
        route.move_past(route.endpoints.index(stream.connection.endpoint), stream.turn)
        self._router.distrust(stream.connection.endpoint)
        self._interrupted_at = self._interrupted_at or now()
        if now() - self._interrupted_at >= OUTAGE_TIME:
            self._warning.warn(cause)

    async def _open(self) -> Stream:
        router = self._router.branch(timeout=min(self._router.timeout, OUTAGE_TIME) if self.has_begun else None)
        path = target(
            "/kv/watch", since=self._position, initial=self._wants_state, progress=PROGRESS_INTERVAL, **self._keys
        )
        while True:
            try:
                return await router.open_stream(Request("GET", path, reads_past=True, is_stream=True))
            except Error as error:
                if not (self.has_begun and is_temporary(error)):
                    raise
                self._warning.warn(error)
                router.route.move_past(router.route.position, router.route.turn)
                await router.runtime.sleep(self._backoff.next())

    async def _read_line(self, stream: Stream) -> Json:
        connection = stream.connection
        while not self._lines:
            first, *others = (await self._read_piece(stream)).split(b"\n")
            self._partial_line += first
            if others:
                self._lines.extend([bytes(self._partial_line), *others[:-1]])
                self._partial_line = bytearray(others[-1])
            if len(self._partial_line) > MAX_BODY_BYTES:
                raise Error(f"{connection.endpoint} sent a line of more than {MAX_BODY_BYTES >> 20} MiB")
        line = decode(self._lines.popleft())
        if "type" not in line:
            raise Error(f"{connection.endpoint} sent a stream that is not VikDB's")
        self.has_begun = self._router.contact.is_made = True
        return line

    async def _read_piece(self, stream: Stream) -> bytes:
        # A node may be silent while it lists the state. A probe tells that from a freeze.
        expects_progress = self._position is not None
        patience = self._silence if expects_progress else self._silence / 2
        deadline = now() + MAX_STREAM_SILENCE
        while True:
            try:
                piece = await stream.connection.read_piece(Limit(patience, math.inf))
            except TimeoutError:
                if expects_progress or now() >= deadline:
                    raise
                if not await self._router.is_ready(stream, patience):
                    raise
                continue
            if piece is None:
                raise ConnectionError("the stream has ended")
            return piece
