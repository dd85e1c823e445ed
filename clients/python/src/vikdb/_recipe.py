"""Work that continues in the background during a `with` block, and the two places where it can run.

A recipe is written once, for asyncio. `AsyncClient` runs it as a task, and `Client` on a thread with a loop of its own.
"""

import asyncio
import contextlib
import functools
import os
import queue
import selectors
import sys
import threading
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar, cast

from ._errors import Error
from ._operations import Operations
from ._router import Router
from ._runtime import AsyncioRuntime, now, race

# A frozen node delays each step of a recipe by this much.
STEP_SILENCE = 1.0


class Recipe(ABC):
    """It has connections of its own, so that a busy client does not delay a renewal."""

    def __init__(self, client_router: Router) -> None:
        self.router = client_router.branch(max_silence=STEP_SILENCE, runtime=AsyncioRuntime())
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

    def mark_ready(self) -> None:
        self.is_ready = True
        self.notify()

    def fail(self, error: Exception) -> None:
        self.failure = self.failure or error
        self.notify()

    def claim(self, notify: Callable[[], None]) -> None:
        if self._process is not None:
            raise RuntimeError("this object was already entered: ask the client for a new one for each `with` block")
        self._process = os.getpid()
        self.notify = notify

    @property
    def is_inherited(self) -> bool:
        """Whether this is a copy that a fork has made. The original continues in the parent."""
        return self._process not in (None, os.getpid())

    async def work(self) -> None:
        try:
            await self.run()
        except Exception as error:
            self.fail(error)

    async def finish(self, worker: "asyncio.Task[None]") -> None:
        """Only the end of the block leads here. Whatever happens to the worker, it releases nothing."""
        with contextlib.closing(self.router.pool):
            worker.cancel()
            await asyncio.wait([worker])
            await self.clean_up()
        self.notify()


R = TypeVar("R", bound=Recipe)
F = TypeVar("F", bound=Callable[..., None])


class Host(Generic[R]):
    def __init__(self, recipe: R) -> None:
        self._recipe = recipe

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
        if host._thread.ident is None:
            host._exit_guard = weakref.ref(bound, lambda _: host._request_stop())
        return bound


def guarded_exit(method: F) -> F:
    """Makes an `__exit__` stop its `ThreadHost` even if Ctrl-C arrives before its first line, where no `try` can help.

    A `with` statement keeps the method from before the block until after it, so the thread stops when that is dropped.
    """
    return cast(F, _GuardedExit(method))


class ThreadHost(Host[R]):
    def __init__(self, recipe: R) -> None:
        super().__init__(recipe)
        # Not a Condition, which Ctrl-C can leave locked, so that the thread would hang at its next notification.
        self._waiters: set[queue.SimpleQueue[None]] = set()
        self._stop_requested = asyncio.Event()
        self._thread = threading.Thread(target=self._work, name="vikdb", daemon=True)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._exit_guard: object = None

    def _start(self) -> None:
        self._recipe.claim(self._notify)
        # With epoll, a forked child that closes its copy of the loop would unregister the parent's sockets.
        self._loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        try:
            self._thread.start()
            self._wait_until(self._has_started, None)
            self._raise_failure()
        except BaseException:
            self._stop()
            raise

    def _stop(self) -> None:
        self._request_stop()
        self._exit_guard = None
        if self._can_reach_thread and self._thread.is_alive():
            self._thread.join()

    def _request_stop(self) -> None:
        if self._loop and self._can_reach_thread:
            # The loop is closed if the thread has already ended.
            with contextlib.suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._stop_requested.set)

    @property
    def _can_reach_thread(self) -> bool:
        """A forked child has no such thread, and an interpreter that is shutting down no longer runs it."""
        return not self._recipe.is_inherited and not sys.is_finalizing()

    def _work(self) -> None:
        assert self._loop
        try:
            with contextlib.closing(self._loop), contextlib.closing(self._serve()) as serving:
                self._loop.run_until_complete(serving)
        except BaseException as error:
            failure = RuntimeError(
                f"the thread of this block has died of {error!r}. It needs a real thread for its asyncio loop: "
                "with gevent or eventlet, do not patch threading"
            )
            failure.__cause__ = error
            self._recipe.fail(failure)

    async def _serve(self) -> None:
        worker = asyncio.create_task(self._recipe.work())
        await self._stop_requested.wait()
        await self._recipe.finish(worker)

    def _notify(self) -> None:
        for waiter in self._waiters.copy():
            waiter.put(None)

    def _wait_until(self, condition: Callable[[], bool], timeout: float | None) -> None:
        deadline = None if timeout is None else now() + timeout
        waiter = queue.SimpleQueue[None]()
        try:
            self._waiters.add(waiter)
            with contextlib.suppress(queue.Empty):
                while not condition():
                    waiter.get(timeout=None if deadline is None else max(deadline - now(), 0))
        finally:
            self._waiters.discard(waiter)


class TaskHost(Host[R]):
    # A loop keeps only weak references to its tasks, and a clean-up may outlast its block.
    _running: set["asyncio.Task[None]"] = set()

    def __init__(self, recipe: R) -> None:
        super().__init__(recipe)
        self._changed = asyncio.Event()
        self._is_stopping = False

    async def _start(self) -> None:
        self._recipe.claim(self._notify)
        self._worker = self._spawn(self._recipe.work())
        self._worker.add_done_callback(self._check_worker)
        try:
            await self._wait_until(self._has_started, None)
            self._raise_failure()
        except BaseException:
            await self._stop()
            raise

    async def _stop(self) -> None:
        if self._recipe.is_inherited:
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
