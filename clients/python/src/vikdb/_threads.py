"""Real threads, and waiting for them, whether or not gevent has patched the standard library.

gevent turns threads into greenlets, which would all see one running asyncio loop, and which stand still whenever one of
them computes. So background work gets a real thread, and callers wait for it without holding up other greenlets.
"""

import contextlib
import importlib
import math
import queue
import sys
import threading
from collections.abc import Callable
from typing import Any

from ._clock import now

# gevent takes a wait without a timeout for a deadlock, because it does not know of other threads.
MAX_WAIT = 60.0


def uses_gevent() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_anything_patched())


def unpatched(module: str, name: str) -> Any:
    if uses_gevent():
        return sys.modules["gevent.monkey"].get_original(module, name)
    return getattr(importlib.import_module(module), name)


def start_real_thread(work: Callable[[], None], name: str) -> threading.Thread | None:
    """Starts a daemon thread. Returns None under gevent, where it cannot be joined."""
    if uses_gevent():
        unpatched("_thread", "start_new_thread")(_run_and_free_hub, (work,))
        return None
    thread = threading.Thread(target=work, name=name, daemon=True)
    thread.start()
    return thread


def _run_and_free_hub(work: Callable[[], None]) -> None:
    work()
    # Its descriptors would wait for the garbage collector. The public `get_hub` would create one, and can deadlock.
    if (hub := sys.modules["gevent.hub"]._get_hub()) is not None:
        hub.destroy()


class _ThreadWaiter:
    def __init__(self) -> None:
        self._signals = queue.SimpleQueue[None]()

    def wake(self) -> None:
        self._signals.put(None)

    def sleep(self, seconds: float) -> None:
        with contextlib.suppress(queue.Empty):
            self._signals.get(timeout=seconds)


class _GreenletWaiter:
    def __init__(self) -> None:
        self._loop = sys.modules["gevent"].get_hub().loop
        self._event = importlib.import_module("gevent.event").Event()

    def wake(self) -> None:
        self._loop.run_callback_threadsafe(self._event.set)

    def sleep(self, seconds: float) -> None:
        self._event.wait(seconds)
        self._event.clear()


class Waiters:
    """Threads or greenlets that wait for a condition.

    Not a `threading.Condition`, which Ctrl-C can leave locked, so that the next notification would hang.
    """

    def __init__(self) -> None:
        self._waiters: set[_ThreadWaiter | _GreenletWaiter] = set()

    def notify(self) -> None:
        for waiter in self._waiters.copy():
            waiter.wake()

    def wait_until(self, condition: Callable[[], bool], timeout: float | None = None) -> None:
        deadline = math.inf if timeout is None else now() + timeout
        waiter = _GreenletWaiter() if uses_gevent() else _ThreadWaiter()
        try:
            self._waiters.add(waiter)
            while not condition() and (rest := deadline - now()) > 0:
                waiter.sleep(min(rest, MAX_WAIT))
        finally:
            self._waiters.discard(waiter)


class Event(threading.Event):
    """An event that a real thread can set for a greenlet."""

    def __init__(self) -> None:
        super().__init__()
        self._is_set = False
        self._waiters = Waiters()

    def is_set(self) -> bool:
        return self._is_set

    def set(self) -> None:
        self._is_set = True
        self._waiters.notify()

    def clear(self) -> None:
        self._is_set = False

    def wait(self, timeout: float | None = None) -> bool:
        self._waiters.wait_until(self.is_set, timeout)
        return self._is_set
