"""Limits on what the tasks of a client do at once, so that any number of them needs only a few connections."""

import asyncio
import enum
import math
import resource
from collections import OrderedDict

from ._clock import now

MAX_CALLS = 64
MAX_GROUPED_CALLS = 1024
MAX_BACKGROUND_REQUESTS = 16
MAX_POLLED_KEYS = 256


class Lane(enum.Enum):
    """A kind of work with a limit of its own, so that it never waits behind another kind."""

    CALLS = enum.auto()
    # Calls that may travel in a group. They need no connection, because each exchange takes a place among CALLS.
    GROUPED = enum.auto()
    # The requests of blocks that no other lane covers, such as those that take a lock.
    STEPS = enum.auto()
    RELEASES = enum.auto()
    # Each place is for one key, whose long polls take up to two connections.
    POLLS = enum.auto()

    @property
    def places(self) -> int:
        """Together the lanes leave at least a quarter of the process's descriptors."""
        if self is Lane.GROUPED:
            return MAX_GROUPED_CALLS
        descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        shares = {Lane.CALLS: (MAX_CALLS, 4), Lane.POLLS: (MAX_POLLED_KEYS, 8)}
        most, divisor = shares.get(self, (MAX_BACKGROUND_REQUESTS, 16))
        return most if descriptors == resource.RLIM_INFINITY else max(1, min(most, descriptors // divisor))


class Turnstile:
    """Admits a limited number of one loop's tasks, in order of arrival."""

    def __init__(self, places: int) -> None:
        self._free = places
        self._waiters = OrderedDict["asyncio.Future[bool]", None]()

    def try_enter(self) -> bool:
        """Like `enter`, without waiting."""
        if not self._free:
            return False
        self._free -= 1
        return True

    async def enter(self, deadline: float = math.inf) -> bool:
        """Returns whether the task got a place by the deadline. If so, it must call `leave`."""
        if self.try_enter():
            return True
        loop = asyncio.get_running_loop()
        waiter: asyncio.Future[bool] = loop.create_future()
        timer = None if deadline == math.inf else loop.call_later(deadline - now(), settle, waiter, False)
        self._waiters[waiter] = None
        try:
            return await waiter
        except asyncio.CancelledError:
            # The place may have been handed over just before.
            if waiter.done() and not waiter.cancelled() and waiter.result():
                self.leave()
            raise
        finally:
            self._waiters.pop(waiter, None)
            if timer:
                timer.cancel()

    def __enter__(self) -> None:
        """A `with` block holds a place that the task already has."""

    def __exit__(self, *exception: object) -> None:
        self.leave()

    def leave(self) -> None:
        while self._waiters:
            if settle(self._waiters.popitem(last=False)[0], True):
                return
        self._free += 1


def settle(waiter: "asyncio.Future[bool]", result: bool) -> bool:
    """Returns whether the task was still waiting."""
    if waiter.done() or waiter.get_loop().is_closed():
        return False
    waiter.set_result(result)
    return True
