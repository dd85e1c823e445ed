"""`watch`: a generator of changes that survives a timeout, and that others can close.

A plain generator dies of any exception, even a cancellation. Here the reading is a coroutine of its own, which a
caller that stops waiting merely leaves unfinished. So it keeps its place, and its count of how long a node is silent.
"""

import asyncio
import contextlib
import math
import socket
import time
import types
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from dataclasses import dataclass
from typing import Any

from . import _arguments as arguments
from ._arguments import Data, Duration, Json
from ._clock import now
from ._log import WarnOnce
from ._router import Router
from ._runtime import poll
from ._session import Session
from ._types import Change
from ._watch_reader import WatchReader, parse_position

# How often a thread that waits looks whether another has closed the watch. Waking it would take two more descriptors.
CLOSE_CHECK_INTERVAL = 0.1


class _Feed:
    """The changes that have been read, and not yet delivered."""

    def __init__(
        self, router: Router, key: Data | None, prefix: Data | None, after: int | str | None, timeout: Duration | None
    ) -> None:
        keys = arguments.key_or_prefix(key, prefix)
        (name,) = keys.values()
        warning = WarnOnce(f"the watch of {arguments.key_text(name)!r} is falling behind")
        self.reader = WatchReader(router, keys, parse_position(after), warning, wants_state=False)
        self.timeout = math.inf if timeout is None else arguments.seconds(timeout, "timeout")
        self.changes = deque[Change]()
        self.failure: Exception | None = None
        self.is_closed = False

    @property
    def must_wait(self) -> bool:
        return not (self.changes or self.failure or self.is_closed)

    @property
    def awaits_position(self) -> bool:
        return self.must_wait and not self.reader.has_position

    async def fill(self) -> None:
        """Reads one line, and any changes that have arrived with it."""
        try:
            line: Json | None = await self.reader.next_line()
            while line:
                if line["type"] == "change":
                    self.changes.extend(self.reader.changes_of(line))
                line = self.reader.buffered_line()
        except Exception as error:
            self.failure = error
            self.reader.close()
        except BaseException:
            self.reader.close()
            raise

    def time_left(self, began: float) -> float:
        """A watch that timed out before it had begun would miss the changes until the next call."""
        return began + self.timeout - now() if self.reader.has_begun and self.reader.has_position else math.inf

    def check_position(self) -> None:
        if self.failure and not self.reader.has_position:
            raise self.failure

    def timeout_error(self) -> TimeoutError:
        return TimeoutError(f"no change within {self.timeout:g} s")

    def take(self) -> Change | None:
        """None at the end."""
        if self.is_closed:
            return None
        if self.changes:
            return self.changes.popleft()
        assert self.failure
        self.is_closed = True
        raise self.failure


@dataclass
class _Pause:
    """What a suspended coroutine waits for: the socket, if there is one, or the time."""

    until: float
    sock: socket.socket | None = None
    writing: bool = False

    def wait(self, seconds: float) -> bool:
        """Returns whether the pause is over."""
        seconds = max(min(seconds, self.until - now()), 0)
        if self.sock is None:
            time.sleep(seconds)
        elif poll(self.sock, seconds, self.writing):
            return True
        return now() >= self.until


@types.coroutine
def _suspend(pause: _Pause) -> Generator[_Pause, None, None]:
    yield pause


class _SuspendingRuntime:
    """Leaves all waiting to `Watch`."""

    async def sleep(self, seconds: float) -> None:
        await _suspend(_Pause(now() + seconds))

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        await _suspend(_Pause(now() + seconds, sock, writing))


class Watch(Generator[Change, None, None]):
    """See `Client.watch`. One thread at a time may read it. A `with` block closes it."""

    def __init__(
        self, session: Session, key: Data | None, prefix: Data | None, after: int | str | None, timeout: Duration | None
    ) -> None:
        self._filling: Coroutine[Any, None, None] | None = None
        self._pause: _Pause | None = None
        self._is_reading = False
        self._feed = _Feed(session.router.branch(runtime=_SuspendingRuntime()), key, prefix, after, timeout)
        session.track(self)
        try:
            self._read_while(lambda: self._feed.awaits_position)
            self._feed.check_position()
        except BaseException:
            self._stop()
            raise

    def send(self, value: None) -> Change:
        self._read_while(lambda: self._feed.must_wait)
        if change := self._feed.take():
            return change
        raise StopIteration

    def throw(self, kind: Any, value: Any = None, traceback: Any = None) -> Change:
        self._stop()
        return super().throw(kind, value, traceback)

    def close(self) -> None:
        """Ends the iteration, also for a thread that is waiting in it. A signal handler may call it too."""
        self._stop()

    def __enter__(self) -> "Watch":
        return self

    def __exit__(self, *exception: object) -> None:
        self._stop()

    def __del__(self) -> None:
        # `__init__` may have rejected an argument.
        if hasattr(self, "_feed"):
            self._stop()

    def _stop(self) -> None:
        self._feed.is_closed = True
        # Otherwise the reading thread does this.
        if not self._is_reading:
            filling, self._filling = self._filling, None
            if filling:
                filling.close()
            self._feed.reader.close()

    def _read_while(self, must_wait: Callable[[], bool]) -> None:
        if self._is_reading:
            raise ValueError("another thread is already reading this watch")
        try:
            self._is_reading = True
            self._wait(must_wait)
        finally:
            self._is_reading = False
            if self._feed.is_closed:
                self._stop()

    def _wait(self, must_wait: Callable[[], bool]) -> None:
        began = now()
        while must_wait():
            if self._pause is None or self._pause.wait(min(self._feed.time_left(began), CLOSE_CHECK_INTERVAL)):
                self._resume()
            elif self._feed.time_left(began) <= 0:
                raise self._feed.timeout_error()

    def _resume(self) -> None:
        try:
            self._filling = self._filling or self._feed.fill()
            self._pause = self._filling.send(None)
        except StopIteration:
            self._filling = self._pause = None
        except BaseException:
            # Ctrl-C nearly always arrives during a pause, where it does no harm. Here a change may have been dropped.
            self._feed.failure = RuntimeError("the watch was interrupted: pass the last position to a new one")
            raise


class AsyncWatch(AsyncGenerator[Change, None]):
    """See `AsyncClient.watch`. An `async with` block closes it."""

    def __init__(
        self, session: Session, key: Data | None, prefix: Data | None, after: int | str | None, timeout: Duration | None
    ) -> None:
        self._filling: asyncio.Task[None] | None = None
        self._feed = _Feed(session.router, key, prefix, after, timeout)
        session.track(self)

    async def asend(self, value: None) -> Change:
        await self._read_while(lambda: self._feed.must_wait)
        if change := self._feed.take():
            return change
        raise StopAsyncIteration

    async def athrow(self, kind: Any, value: Any = None, traceback: Any = None) -> Change:
        await self.aclose()
        return await super().athrow(kind, value, traceback)

    async def aclose(self) -> None:
        """Ends the iteration, also for a task that is waiting in it."""
        self._stop()
        if self._filling and not self._filling.done():
            await asyncio.wait([self._filling])

    close = aclose

    async def __aenter__(self) -> "AsyncWatch":
        try:
            await self._read_while(lambda: self._feed.awaits_position)
            self._feed.check_position()
        except BaseException:
            await self.aclose()
            raise
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    def __del__(self) -> None:
        # `__init__` may have rejected an argument.
        if hasattr(self, "_feed"):
            self._stop()

    async def _read_while(self, must_wait: Callable[[], bool]) -> None:
        began = now()
        while must_wait():
            if self._filling is None or self._filling.done():
                self._filling = asyncio.create_task(self._feed.fill(), name="vikdb")
            rest = self._feed.time_left(began)
            # Unlike awaiting the task, `wait` does not pass a cancellation on to it.
            done, _ = await asyncio.wait([self._filling], timeout=None if rest == math.inf else max(rest, 0))
            if not done and must_wait():
                raise self._feed.timeout_error()

    def _stop(self) -> None:
        self._feed.is_closed = True
        task, reader = self._filling, self._feed.reader
        if task is None or task.done():
            reader.close()
            return

        def cancel() -> None:
            task.cancel()
            # The loop must let go of the socket first.
            task.add_done_callback(lambda _: reader.close())

        # The garbage collector may run on any thread, and the loop may be closed.
        with contextlib.suppress(RuntimeError):
            task.get_loop().call_soon_threadsafe(cancel)
