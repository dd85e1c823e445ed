"""Work that continues in the background during a `with` block, and the two places where it can run.

A recipe is written once, for asyncio. `AsyncClient` runs it as a task of the caller's loop, and `Client` as one on its
background thread.
"""

import asyncio
import contextlib
import functools
import math
import os
import sys
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar, cast

from ._arguments import Duration, seconds
from ._background import BackgroundLoop, LoopThread, OnDemand, call_on
from ._clock import now
from ._errors import Error, is_temporary
from ._operations import Operations
from ._router import Router
from ._runtime import LoopEvent, race
from ._threads import Waiters
from ._turnstile import Lane

# A frozen node delays each step of a recipe by this much.
STEP_SILENCE = 1.0
ALREADY_ENTERED = "this object was already entered, and works only once: ask the client for a new one"


class Recipe(ABC):
    """Its block lasts from `__enter__`, `start` or `acquire` until `__exit__`, `close` or `release`."""

    def __init__(self, router: Router, wait: Duration | None = None) -> None:
        self._wait = math.inf if wait is None else seconds(wait, "wait")
        # When the wait for the block's beginning ends.
        self.deadline = math.inf
        self.router = router.branch(max_silence=STEP_SILENCE, lane=Lane.STEPS)
        self.db = Operations(self.router)
        self.is_ready = False
        self.failure: Exception | None = None
        # Tells the host that an attribute has changed.
        self.notify: Callable[[], None] = lambda: None
        self._process: int | None = None

    @abstractmethod
    async def run(self) -> None:
        """Calls `mark_ready` when the block may begin, and continues until it is cancelled or fails."""

    @abstractmethod
    async def clean_up(self) -> None:
        """Called once the block has ended, and not before, even after a failure."""

    @property
    def is_late(self) -> bool:
        return now() >= self.deadline

    def outlasts(self, error: Error) -> bool:
        """Whether to keep waiting for the block's beginning after this error."""
        return is_temporary(error) and not self.is_late and self.router.contact.is_made

    def mark_ready(self) -> None:
        self.is_ready = True
        self.notify()

    def fail(self, error: Exception) -> None:
        self.failure = self.failure or error
        self.notify()

    def claim(self, notify: Callable[[], None]) -> None:
        if self.is_claimed:
            raise RuntimeError(ALREADY_ENTERED)
        if self.router.settings.diverting_sandbox:
            raise RuntimeError("this object would reach a real cluster: create it in the test that uses vikdb_cluster")
        self._process = os.getpid()
        self.notify = notify

    @property
    def is_claimed(self) -> bool:
        return self._process is not None

    @property
    def is_inherited(self) -> bool:
        """Whether this is a copy that a fork has made. The original continues in the parent."""
        return self._process not in (None, os.getpid())

    async def work(self) -> None:
        self.deadline = now() + self._wait
        try:
            await self.run()
        except Exception as error:
            self.fail(error)

    async def finish(self, worker: "asyncio.Task[None]") -> None:
        """Only the end of the block leads here. Whatever happens to the worker, it releases nothing."""
        worker.cancel()
        await asyncio.wait([worker])
        await self.clean_up()
        self.notify()


R = TypeVar("R", bound=Recipe)
F = TypeVar("F", bound=Callable[..., None])


class Host(Generic[R]):
    def __init__(self, recipe: R) -> None:
        self._recipe = recipe
        self._is_stopping = False
        self._starter: object = None
        self._has_block = False

    def _caller_identity(self) -> object:
        return threading.get_ident()

    def _claim(self, notify: Callable[[], None]) -> None:
        self._recipe.claim(notify)
        self._starter = self._caller_identity()

    def _begin_block(self) -> bool:
        """Returns whether the block must start the work. It need not in `with db.lock(name).acquire():`."""
        recipe = self._recipe
        is_open = recipe.is_ready and not self._is_stopping and not recipe.is_inherited
        # Another thread or task probably takes the object for a mutex, and expects to wait for it.
        is_own = self._starter == self._caller_identity()
        # `asyncio.wait_for` acquires in a task of its own.
        is_handed_over = isinstance(self._starter, asyncio.Task) and self._starter.done()
        can_take_over = is_open and (is_own or is_handed_over)
        if self._has_block or recipe.is_claimed and not can_take_over:
            raise RuntimeError(ALREADY_ENTERED)
        self._has_block = True
        return not recipe.is_claimed

    def _has_started(self) -> bool:
        return self._recipe.is_ready or self._recipe.failure is not None

    def _raise_failure(self) -> None:
        if self._recipe.failure:
            raise self._recipe.failure


class _GuardedExit:
    def __init__(self, method: Callable[..., None]) -> None:
        self._method = method

    def __get__(self, host: "ThreadHost[Any] | None", owner: type) -> Callable[..., None]:
        if host is None:
            return self._method
        # Python may drop a bound method before it calls it, but not a partial.
        bound = functools.partial(self._method, host)
        # A later lookup, such as a debugger's, is not that of the `with` statement.
        if not host._has_block:
            host._exit_guard = weakref.ref(bound, lambda _: host._request_stop() if host._has_block else None)
        return bound


def guarded_exit(method: F) -> F:
    """Makes an `__exit__` stop its `ThreadHost` even if Ctrl-C arrives before its first line, where no `try` can help.

    A `with` statement keeps the method from before the block until after it, so the work stops when that is dropped.
    """
    return cast(F, _GuardedExit(method))


class BlockThread(LoopThread["ThreadHost[Any]", "asyncio.Task[None] | None"]):
    """Where the blocks of a `Client` start, wait and end."""

    name = "vikdb"

    def add(self, host: "ThreadHost[Any]") -> None:
        self.users[host] = None
        self._loop.call_soon_threadsafe(self._begin, host)

    def _begin(self, host: "ThreadHost[Any]") -> None:
        task = self.users[host] = asyncio.create_task(host._serve())
        task.add_done_callback(lambda _: self.remove(host))
        task.add_done_callback(lambda _: host._end(task.exception()))

    def _fail(self, error: BaseException) -> None:
        for host in list(self.users):
            host._end(error)


Background = OnDemand[BlockThread]


class ThreadHost(Host[R]):
    def __init__(self, recipe: R, background: Background) -> None:
        super().__init__(recipe)
        self._background = background
        self._waiters = Waiters()
        # Each side sets this or `_is_stopping` and then reads the other, so the work never begins or is told to stop.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop_requested = LoopEvent()
        self._has_ended = False
        self._exit_guard: object = None

    def _start(self) -> None:
        self._claim(self._notify)
        try:
            self._background.use(lambda thread: thread.add(self))
            self._waiters.wait_until(lambda: self._has_started() or self._has_ended or self._recipe.is_inherited)
            self._raise_failure()
            if self._is_stopping or self._recipe.is_inherited:
                raise Error("it was closed, or the process has forked, before it had started", code="cancelled")
        except BaseException:
            self._stop()
            raise

    def _stop(self) -> None:
        self._request_stop()
        self._exit_guard = None
        if self._loop and self._can_wait:
            self._waiters.wait_until(lambda: self._has_ended or self._recipe.is_inherited)

    def _request_stop(self) -> None:
        if not self._recipe.is_claimed:
            return
        self._is_stopping = True
        if self._loop and self._can_reach_thread:
            call_on(self._loop, self._stop_requested.set)

    @property
    def _can_reach_thread(self) -> bool:
        """A forked child has no such thread, and an interpreter that is shutting down no longer runs it."""
        return not self._recipe.is_inherited and not sys.is_finalizing()

    @property
    def _can_wait(self) -> bool:
        """The garbage collector can end a forgotten block on a background thread, which must not wait for others."""
        with contextlib.suppress(RuntimeError):
            if isinstance(asyncio.get_running_loop(), BackgroundLoop):
                return False
        return self._can_reach_thread

    async def _serve(self) -> None:
        self._loop = asyncio.get_running_loop()
        if self._is_stopping:
            return
        worker = asyncio.create_task(self._recipe.work())
        await self._stop_requested.wait()
        await self._recipe.finish(worker)

    def _end(self, error: BaseException | None) -> None:
        if error:
            failure = RuntimeError(f"the client's background work has died of {error!r}: it needs a real thread")
            failure.__cause__ = error
            self._recipe.fail(failure)
        self._has_ended = True
        self._notify()

    def _notify(self) -> None:
        self._waiters.notify()


class TaskHost(Host[R]):
    # A loop keeps only weak references to its tasks, and a clean-up may outlast its block.
    _running: set["asyncio.Task[None]"] = set()

    def __init__(self, recipe: R) -> None:
        super().__init__(recipe)
        self._changed = asyncio.Event()

    def _caller_identity(self) -> object:
        return asyncio.current_task()

    async def _start(self) -> None:
        self._claim(self._notify)
        self._worker = self._spawn(self._recipe.work())
        self._worker.add_done_callback(self._check_worker)
        try:
            await self._wait_until(lambda: self._has_started() or self._is_stopping, None)
            self._raise_failure()
            if self._is_stopping:
                raise Error("it was closed before it had started", code="cancelled")
        except BaseException:
            await self._stop()
            raise

    async def _stop(self) -> None:
        if self._recipe.is_inherited or not self._recipe.is_claimed or self._is_stopping:
            return
        self._is_stopping = True
        try:
            await self._recipe.finish(self._worker)
        except asyncio.CancelledError:
            # A loop that shuts down cancels every task, but not one that starts afterwards. Unlike awaiting the task,
            # `wait` does not pass a further cancellation on to it.
            await asyncio.wait([self._spawn(self._recipe.finish(self._worker))])
            raise

    def _spawn(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        task = asyncio.create_task(work, name="vikdb")
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    def _check_worker(self, worker: "asyncio.Task[None]") -> None:
        # The end of `asyncio.run` cancels every task, and so do many programs when they shut down.
        if worker.cancelled() and not self._is_stopping:
            self._recipe.fail(Error("the block's background task was cancelled", code="cancelled"))

    def _notify(self) -> None:
        self._changed.set()

    async def _wait_until(self, condition: Callable[[], bool], timeout: float | None) -> None:
        async def wait() -> None:
            while not condition():
                self._changed.clear()
                await self._changed.wait()

        await (wait() if timeout is None else race(wait(), asyncio.sleep(timeout)))
