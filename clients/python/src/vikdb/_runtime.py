"""The two ways to wait: by blocking the thread, and on an asyncio loop.

The client is written once, as coroutines that wait only through a `Runtime`. Those of `BlockingRuntime` never suspend,
so `run_blocking` can finish a whole call on the caller's thread, without an event loop.
"""

import asyncio
import select
import socket
import time
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

from ._turnstile import Lane, Turnstile, settle

T = TypeVar("T")


class Runtime(Protocol):
    async def sleep(self, seconds: float) -> None: ...

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        """Returns when the socket is ready or the time is over."""


class BlockingRuntime:
    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        poll(sock, seconds, writing)


def poll(sock: socket.socket, seconds: float, writing: bool) -> bool:
    """Blocks until the socket is ready or the time is over. Returns whether it is ready."""
    sockets = select.poll()
    sockets.register(sock, select.POLLOUT if writing else select.POLLIN)
    return bool(sockets.poll(max(seconds, 0) * 1000))


class AsyncioRuntime:
    def __init__(self) -> None:
        # A turnstile belongs to one loop, but a client may outlive an `asyncio.run`, or be inherited by a fork.
        self._lanes = weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, dict[Lane, Turnstile]]()
        self._locks = weakref.WeakValueDictionary[tuple[asyncio.AbstractEventLoop, bytes], Turnstile]()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        await _wait_for_socket(sock, seconds, writing)

    def call_later(self, seconds: float, function: Callable[[], None]) -> bool:
        """Returns False without a loop, as when the garbage collector closes a coroutine."""
        try:
            asyncio.get_running_loop().call_later(seconds, function)
        except RuntimeError:
            return False
        return True

    def lane(self, lane: Lane) -> Turnstile:
        loop = asyncio.get_running_loop()
        lanes = self._lanes.get(loop) or self._lanes.setdefault(loop, {})
        return lanes.get(lane) or lanes.setdefault(lane, Turnstile(lane.places))

    def local_lock(self, key: bytes) -> Turnstile:
        """The queue of this client's tasks for a lock. It exists for as long as one of them refers to it."""
        return self._locks.setdefault((asyncio.get_running_loop(), key), Turnstile(1))


class SilenceReportingRuntime:
    """Calls a function when a node is silent for a while, and keeps waiting. It needs asyncio.

    A timer for the whole request would also count the waits for the interpreter's lock, and blame the node for them.
    """

    def __init__(self, silence: float, report: Callable[[], None]) -> None:
        self._silence = silence
        self._report = report

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        if not await _wait_for_socket(sock, min(seconds, self._silence), writing) and seconds > self._silence:
            self._report()
            await _wait_for_socket(sock, seconds - self._silence, writing)


async def _wait_for_socket(sock: socket.socket, seconds: float, writing: bool) -> bool:
    """Returns whether it became ready in time."""
    loop = asyncio.get_running_loop()
    add = loop.add_writer if writing else loop.add_reader
    remove = loop.remove_writer if writing else loop.remove_reader
    descriptor = sock.fileno()
    is_ready: asyncio.Future[bool] = loop.create_future()
    add(descriptor, settle, is_ready, True)
    timer = loop.call_later(seconds, settle, is_ready, False)
    try:
        return await is_ready
    finally:
        timer.cancel()
        remove(descriptor)


class LoopEvent(asyncio.Event):
    """An event for one of the client's own threads.

    The first wait for a plain `asyncio.Event` takes a global mutex to record the loop. gevent patches that mutex, and
    two real threads that meet at it can then hang for ever.
    """

    def _get_loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()


async def wait_for_event(event: asyncio.Event, seconds: float) -> None:
    """Waits for at most this long, and leaves the event cleared. The caller must be its only waiter."""
    timer = asyncio.get_running_loop().call_later(seconds, event.set)
    try:
        await event.wait()
        event.clear()
    finally:
        timer.cancel()


def run_blocking(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through `BlockingRuntime`."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call was suspended")


async def race(*coroutines: Coroutine[Any, Any, T]) -> T:
    """Returns or raises as the first coroutine to finish does, once the others have been cancelled. Needs asyncio."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    return next(task for task in tasks if task in done).result()
