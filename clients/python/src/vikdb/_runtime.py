"""The two ways to wait: by blocking the thread, and on an asyncio loop.

The client is written once, as coroutines that wait only through a `Runtime`. Those of `BlockingRuntime` never suspend,
so `run_blocking` can finish a whole call on the caller's thread, without an event loop.
"""

import asyncio
import contextlib
import select
import socket
import time
from collections.abc import Coroutine
from typing import Any, Protocol, TypeVar

T = TypeVar("T")

# Leases expire while this machine is suspended. Linux's CLOCK_MONOTONIC leaves that time out; that of macOS does not.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
MAX_CONCURRENT_REQUESTS = 64


def now() -> float:
    return time.clock_gettime(_CLOCK)


class Runtime(Protocol):
    async def sleep(self, seconds: float) -> None: ...

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        """Returns when the socket is ready or the time is over."""

    def request_slot(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Limits the number of requests in flight, each of which needs a connection."""


class BlockingRuntime:
    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        poll = select.poll()
        poll.register(sock, select.POLLOUT if writing else select.POLLIN)
        poll.poll(max(seconds, 0) * 1000)

    def request_slot(self) -> contextlib.AbstractAsyncContextManager[None]:
        # The number of threads is the limit.
        return contextlib.nullcontext()


class AsyncioRuntime:
    def __init__(self) -> None:
        self._slots: tuple[asyncio.AbstractEventLoop, asyncio.Semaphore] | None = None

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def wait(self, sock: socket.socket, seconds: float, *, writing: bool = False) -> None:
        loop = asyncio.get_running_loop()
        add = loop.add_writer if writing else loop.add_reader
        remove = loop.remove_writer if writing else loop.remove_reader
        descriptor = sock.fileno()
        ready = asyncio.Event()
        add(descriptor, ready.set)
        timer = loop.call_later(seconds, ready.set)
        try:
            await ready.wait()
        finally:
            timer.cancel()
            remove(descriptor)

    def request_slot(self) -> contextlib.AbstractAsyncContextManager[None]:
        # A semaphore belongs to one loop, but a client may outlive an `asyncio.run`.
        loop = asyncio.get_running_loop()
        if self._slots is None or self._slots[0] is not loop:
            self._slots = (loop, asyncio.Semaphore(MAX_CONCURRENT_REQUESTS))
        return self._slots[1]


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
