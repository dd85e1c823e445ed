"""The client's own threads. Each starts on demand, and ends when it has been idle for a while."""

import _socket
import _thread
import asyncio
import atexit
import contextlib
import os
import selectors
import threading
import weakref
from collections.abc import Callable
from typing import Any, Generic, TypeVar

from ._clock import now
from ._errors import Unavailable
from ._runtime import LoopEvent, wait_for_event
from ._threads import start_real_thread, unpatched, uses_gevent

IDLE_TIME = 5.0
# Timers stand still while the machine is suspended, so long sleeps are taken in steps.
MAX_SLEEP = 1.0
MAX_TIME_WITHOUT_POLL = 0.005

K = TypeVar("K")
V = TypeVar("V")
T = TypeVar("T", bound="LoopThread[Any, Any]")


class LoopThread(Generic[K, V]):
    """Runs an event loop for its users. It reads copies of them, which is atomic, so it never waits while in use."""

    name: str

    def __init__(self, close_connections: Callable[[], None] | None) -> None:
        self.users: dict[K, V] = {}
        self.is_over = False
        self._used_at = now()
        self._close_connections = close_connections
        self._has_news = LoopEvent()
        try:
            self._loop = BackgroundLoop()
        except OSError as error:
            raise Unavailable(f"this process cannot start an event loop: raise its `ulimit -n` ({error})") from None

    def start(self, mutex: _thread.RLock, idle_time: float) -> None:
        self._mutex = mutex
        self._idle_time = idle_time
        self._thread = start_real_thread(self._work, self.name)
        _pid_by_thread[self] = os.getpid()

    def end_when_idle(self, *, waits: bool) -> None:
        """`waits` joins a thread that is already idle, so that the program can fork safely."""
        self._idle_time = 0
        if not self.users:
            self.wake()
            if waits and self._thread and self._thread is not threading.current_thread():
                self._thread.join(MAX_SLEEP)

    def wake(self) -> None:
        call_on(self._loop, self._has_news.set)

    def remove(self, user: K) -> None:
        self.users.pop(user, None)
        self._used_at = now()
        if not self.users and not self._idle_time:
            self.wake()

    def _step(self) -> float:
        """Does what is due. Returns the seconds until more is."""
        return MAX_SLEEP

    def _fail(self, error: BaseException) -> None:
        raise error

    def _work(self) -> None:
        with contextlib.closing(self._loop), contextlib.closing(self._serve()) as serving:
            try:
                self._loop.run_until_complete(serving)
            except BaseException as error:
                with self._mutex:
                    self.is_over = True
                self._fail(error)

    async def _serve(self) -> None:
        while not self.is_over:
            await wait_for_event(self._has_news, min(self._step(), MAX_SLEEP))
            if self.users or now() < self._used_at + self._idle_time:
                continue
            with self._mutex:
                self.is_over = not self.users
                # The client might never be closed, and gevent's sockets cannot outlive the thread that made them.
                if self.is_over and self._close_connections:
                    self._close_connections()
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)


_pid_by_thread = weakref.WeakKeyDictionary[LoopThread[Any, Any], int]()


@atexit.register
def _end_idle_threads() -> None:
    """A thread that wakes while the interpreter shuts down aborts a process that has no descriptor left."""
    for reference in _pid_by_thread.keyrefs():
        if (thread := reference()) and _pid_by_thread[thread] == os.getpid():
            thread.end_when_idle(waits=True)


class OnDemand(Generic[T]):
    """Has at most one running thread. A forked child gets its own, and leaves its copy of the parent's untouched."""

    def __init__(self, create: Callable[[], T]) -> None:
        self.idle_time = IDLE_TIME
        self._create = create
        self._mutexes: dict[int, _thread.RLock] = {}
        self._threads: dict[int, T] = {}

    def use(self, add_user: Callable[[T], None]) -> T:
        # It keeps users from being added while a thread ends. Reentrant, because a signal handler may open a block.
        mutex = self._mutexes.setdefault(os.getpid(), _thread.RLock())
        with mutex:
            thread = self._threads.get(os.getpid())
            if thread is None or thread.is_over:
                thread = self._create()
                thread.start(mutex, self.idle_time)
                self._threads[os.getpid()] = thread
            add_user(thread)
            return thread

    def close(self, *, waits: bool) -> None:
        if thread := self._threads.get(os.getpid()):
            thread.end_when_idle(waits=waits)


def call_on(loop: asyncio.AbstractEventLoop, callback: Callable[..., None], *arguments: Any) -> None:
    # The loop may have been closed.
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, *arguments)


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

    def time(self) -> float:
        """Not `time.monotonic`, which a test may freeze. A timer from then would never fire once it has thawed."""
        return now()

    def _make_self_pipe(self) -> None:
        """Not gevent's sockets, which could not be closed once the thread that has created this loop has ended."""
        self._ssock, self._csock = _socket.socketpair()
        self._ssock.setblocking(False)
        self._csock.setblocking(False)
        self._add_reader(self._ssock.fileno(), self._read_from_self)  # type: ignore[attr-defined]
