"""The package's logger. Its handlers are the application's code, and may block."""

import _thread
import contextlib
import logging
import os
from collections import deque

from ._threads import start_real_thread, unpatched

logger = logging.getLogger("vikdb")

MAX_DEFERRED_RECORDS = 1000

_this_thread = unpatched("_thread", "_local")()


class _Backlog:
    """Passes records to the logger on a thread that runs only while there are some."""

    def __init__(self) -> None:
        self.reset()
        os.register_at_fork(after_in_child=self.reset)

    def reset(self) -> None:
        self._records = deque[tuple[int, str]](maxlen=MAX_DEFERRED_RECORDS)
        self._draining: _thread.LockType = unpatched("_thread", "allocate_lock")()

    def add(self, level: int, message: str) -> None:
        self._records.append((level, message))
        if not self._draining.locked():
            # At the limit of threads, the record waits for the next.
            with contextlib.suppress(RuntimeError):
                start_real_thread(self._drain, "vikdb log")

    def _drain(self) -> None:
        while self._records and self._draining.acquire(blocking=False):
            try:
                while self._records:
                    logger.log(*self._records.popleft())
            finally:
                self._draining.release()


_backlog = _Backlog()


def defer_on_this_thread() -> None:
    """From now on, `log` leaves the handlers to another thread."""
    _this_thread.defers = True


def log(level: int, message: str) -> None:
    if not getattr(_this_thread, "defers", False):
        logger.log(level, message)
    elif level >= logger.getEffectiveLevel():
        _backlog.add(level, message)


class WarnOnce:
    """Reports a problem when it begins, rather than at every retry."""

    def __init__(self, problem: str) -> None:
        self._problem = problem
        self._has_warned = False

    def warn(self, cause: object) -> None:
        if not self._has_warned:
            log(logging.WARNING, f"{self._problem}: {cause}")
        self._has_warned = True

    def reset(self) -> None:
        if self._has_warned:
            log(logging.INFO, f"resolved: {self._problem}")
        self._has_warned = False
