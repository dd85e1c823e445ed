"""The thread on which the blocks of a `Client` start, wait and end. It runs only while one of them is open."""

import _thread
import asyncio
import contextlib
import os
import selectors
import threading
from collections import deque
from collections.abc import Callable
from typing import Protocol

from ._clock import now
from ._threads import start_real_thread, unpatched, uses_gevent

MAX_TIME_WITHOUT_POLL = 0.005


class Job(Protocol):
    async def _serve(self) -> None:
        """Runs on the thread's loop."""

    def _end(self, error: BaseException | None) -> None:
        """Called on the thread once `_serve` is over, or can never run."""


class Background:
    """Thread-safe. A forked child gets a thread of its own, and leaves its copy of the parent's untouched."""

    def __init__(self, close_connections: Callable[[], None]) -> None:
        self._close_connections = close_connections
        self._mutexes: dict[int, _thread.RLock] = {}
        self._threads: dict[int, LoopThread] = {}

    def submit(self, job: Job) -> "LoopThread":
        process = os.getpid()
        # gevent leaves this type alone. It is reentrant, because a signal handler may open a block.
        mutex = self._mutexes.setdefault(process, _thread.RLock())
        with mutex:
            thread = self._threads.get(process)
            if thread and not thread.is_over:
                thread.add(job)
            else:
                thread = LoopThread(job, mutex, self._close_connections)
                self._threads[process] = thread
            return thread


class LoopThread:
    """It ends with its last job. The mutex keeps a job from being added while it decides to."""

    def __init__(self, first: Job, mutex: _thread.RLock, close_connections: Callable[[], None]) -> None:
        self.is_over = False
        self._mutex = mutex
        self._close_connections = close_connections
        self._new = deque([first])
        self._running: dict[asyncio.Task[None], Job] = {}
        self._finished: list[asyncio.Task[None]] = []
        self._has_news = asyncio.Event()
        self._loop = BackgroundLoop()
        self._thread: threading.Thread | None = start_real_thread(self._work, "vikdb")

    def add(self, job: Job) -> None:
        """The caller holds the mutex."""
        self._new.append(job)
        self._loop.call_soon_threadsafe(self._has_news.set)

    def join_if_over(self) -> None:
        """Leaves a program without open blocks free of threads, so that it can fork safely."""
        if self.is_over and self._thread and self._thread is not threading.current_thread():
            self._thread.join()

    def _work(self) -> None:
        with contextlib.closing(self._loop), contextlib.closing(self._serve()) as serving:
            try:
                self._loop.run_until_complete(serving)
            except BaseException as error:
                with self._mutex:
                    self.is_over = True
                for job in [*self._new, *self._running.values()]:
                    job._end(error)

    async def _serve(self) -> None:
        while not self.is_over:
            self._has_news.clear()
            while self._new:
                job = self._new.popleft()
                task = asyncio.create_task(job._serve())
                self._running[task] = job
                task.add_done_callback(self._note_end)
            await self._has_news.wait()
            self._end_finished_jobs()

    def _note_end(self, task: "asyncio.Task[None]") -> None:
        self._finished.append(task)
        self._has_news.set()

    def _end_finished_jobs(self) -> None:
        with self._mutex:
            self.is_over = len(self._finished) == len(self._running) and not self._new
            # gevent's sockets cannot outlive the thread that made them.
            if self.is_over and uses_gevent():
                self._close_connections()
        while self._finished:
            task = self._finished.pop()
            error = task.exception()
            self._running.pop(task)._end(error)


class _Selector(selectors.PollSelector):
    """Not epoll, with which a forked child that closes its copy of the loop would unregister the parent's sockets."""

    def __init__(self) -> None:
        super().__init__()
        self._polled_at = now()
        if uses_gevent():
            # gevent's poll would work only on the calling thread.
            self._selector = unpatched("select", "poll")()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        # asyncio polls between any two steps of a task, and each poll gives up the interpreter's lock.
        if timeout == 0 and now() - self._polled_at < MAX_TIME_WITHOUT_POLL:
            return []
        events = super().select(timeout)
        self._polled_at = now()
        return events


class BackgroundLoop(asyncio.SelectorEventLoop):
    """The loop of one of the client's own threads."""

    def __init__(self) -> None:
        super().__init__(_Selector())
