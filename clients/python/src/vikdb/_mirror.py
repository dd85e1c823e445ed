"""`mirror`: a local copy of the keys with a prefix."""

import asyncio
import contextlib
import functools
import inspect
import threading
from collections.abc import Callable
from weakref import WeakKeyDictionary

from ._arguments import Data, Duration, key_text, seconds, to_bytes
from ._clock import now
from ._errors import Error
from ._log import WarnOnce, logger
from ._recipe import Background, Host, Recipe, TaskHost, ThreadHost, guarded_exit
from ._retry import Backoff
from ._router import Router
from ._snapshot import Snapshot, updated
from ._threads import Event
from ._types import Entry, parse_entry
from ._watch_reader import WatchReader

OnChange = Callable[[Snapshot], object]


class MirrorRecipe(Recipe):
    def __init__(self, router: Router, prefix: Data, on_change: OnChange | None, wait: Duration | None) -> None:
        super().__init__(router, wait)
        if on_change is not None and not callable(on_change):
            raise TypeError(f"on_change must be a function that takes a snapshot, not {type(on_change).__name__}")
        self.on_change = on_change
        self.state = Snapshot()
        # What each thread or task last waited for, so that one cannot use up the news of another.
        self.baselines = WeakKeyDictionary[object, Snapshot]()
        self.confirmed_at = 0.0
        self.is_closed = False
        self._prefix = to_bytes(prefix, "prefix")
        self.name = f"the mirror of {key_text(self._prefix)!r}"
        self._warning = WarnOnce(f"{self.name} is falling behind")

    async def run(self) -> None:
        backoff = Backoff()
        while True:
            reader = WatchReader(self.router, {"prefix": self._prefix}, None, self._warning, wants_state=True)
            try:
                with contextlib.closing(reader):
                    await self._follow(reader)
            except Error as error:
                if not self.is_ready and not self.outlasts(error):
                    raise
                # Even a rejected token may be put right while the program runs.
                self._warning.warn(error)
            await asyncio.sleep(backoff.next())

    async def clean_up(self) -> None:
        self.is_closed = True

    async def _follow(self, reader: WatchReader) -> None:
        # A state that is being loaded stays in here until it is complete.
        loading: dict[str, Entry] = {}
        while True:
            line = await reader.next_line()
            if line["type"] == "reset":
                loading = {}
            elif line["type"] == "item":
                entry = parse_entry(line)
                loading[entry.key] = entry
            elif line["type"] == "synced":
                state = Snapshot(loading)
                loading = {}
                self._confirm(self.state if state == self.state else state)
            elif line["type"] == "change":
                self._confirm(updated(self.state, {change.key: change.entry for change in reader.changes_of(line)}))
            elif line["type"] == "progress":
                self._confirm(self.state)

    def _confirm(self, state: Snapshot) -> None:
        self.state = state
        self.confirmed_at = now()
        self.mark_ready()


def _current_reader() -> object:
    try:
        task = asyncio.current_task()
    except RuntimeError:
        task = None
    return task or threading.current_thread()


class _MirrorView(Host[MirrorRecipe]):
    # Where a new thread or task begins. It may continue a loop, since `asyncio.wait_for` can use a task for each wait.
    _last_awaited = Snapshot()

    def snapshot(self) -> Snapshot:
        """The newest state. It never shows part of a transaction, or of a reload after an outage."""
        self._check_open()
        # Others may wait between this read and the reader's first wait.
        self._own_baseline()
        return self._recipe.state

    @property
    def age(self) -> float:
        """The seconds since a change or a confirmation arrived. A node sends one every second.

        It shows a lost connection, but not a backlog: a line does not say when it was sent. If changes are made faster
        than the network or this process can take them, the state falls behind while `age` stays small.
        """
        self._check_open()
        return now() - self._recipe.confirmed_at

    def _check_open(self) -> None:
        self._raise_failure()
        if self._recipe.is_inherited:
            raise RuntimeError("a mirror is not updated after a fork: open one in this process")
        if not self._recipe.is_ready or self._recipe.is_closed:
            raise RuntimeError("a mirror can be used only inside its `with` block, or between start() and close()")

    def _baseline(self, since: Snapshot | None) -> Snapshot:
        self._check_open()
        if not isinstance(since, Snapshot | None):
            raise TypeError(f"since must be a snapshot, not {type(since).__name__}")
        return self._own_baseline() if since is None else since

    def _own_baseline(self) -> Snapshot:
        return self._recipe.baselines.setdefault(_current_reader(), self._last_awaited)

    @property
    def _is_over(self) -> bool:
        return self._recipe.is_closed or self._recipe.failure is not None or self._recipe.is_inherited

    def _has_news(self, baseline: Snapshot) -> bool:
        return self._recipe.state is not baseline or self._is_over

    def _log_callback_error(self) -> None:
        logger.exception("on_change of %s has failed, and is called again at the next change", self._recipe.name)

    def _take_news(self, baseline: Snapshot) -> bool:
        state = self._last_awaited = self._recipe.baselines[_current_reader()] = self.snapshot()
        return state is not baseline


class Mirror(_MirrorView, ThreadHost[MirrorRecipe]):
    """See `Client.mirror`."""

    def __init__(self, recipe: MirrorRecipe, background: Background) -> None:
        if inspect.iscoroutinefunction(recipe.on_change):
            raise TypeError("on_change is an async function, which only AsyncClient can call")
        super().__init__(recipe, background)
        self._caller: threading.Thread | None = None
        self._caller_has_ended = Event()

    def start(self) -> "Mirror":
        """Opens it without a `with` block: waits for the first state, and follows it until `close`. Returns it."""
        self._start()
        self._last_awaited = self._recipe.state
        if on_change := self._recipe.on_change:
            state = self._last_awaited
            try:
                on_change(state)
                # Under gevent this is a greenlet, so the callback can use whatever the application does.
                caller = threading.Thread(
                    target=self._call, args=[on_change, state], name="vikdb on_change", daemon=True
                )
                caller.start()
                self._caller = caller
            except BaseException:
                self._stop()
                raise
        return self

    def close(self) -> None:
        """Ends the updates, and waits for a running `on_change`. Any thread may call it, also more than once."""
        self._stop()
        if self._caller not in (None, threading.current_thread()) and self._can_wait:
            self._caller_has_ended.wait()

    def __enter__(self) -> "Mirror":
        return self.start() if self._begin_block() else self

    @guarded_exit
    def __exit__(self, *exception: object) -> None:
        self.close()

    def _call(self, on_change: OnChange, state: Snapshot) -> None:
        self._caller = threading.current_thread()
        try:
            while True:
                self._waiters.wait_until(functools.partial(self._has_news, state))
                if self._is_over:
                    return
                state = self._recipe.state
                try:
                    on_change(state)
                except Exception:
                    self._log_callback_error()
        finally:
            self._caller_has_ended.set()

    def wait(self, timeout: Duration | None = None, *, since: Snapshot | None = None) -> bool:
        """Waits for a change. Returns False if there was none within the timeout.

        A change since the previous `wait` of this thread or task counts too, so a loop misses none. To compare with
        another state, pass its snapshot as `since`.
        """
        baseline = self._baseline(since)
        limit = None if timeout is None else seconds(timeout, "timeout")
        self._waiters.wait_until(lambda: self._has_news(baseline), limit)
        return self._take_news(baseline)


async def _call_once(on_change: OnChange, state: Snapshot) -> None:
    # A plain function may block, which on the loop would hold up all other tasks.
    result = on_change(state) if inspect.iscoroutinefunction(on_change) else await asyncio.to_thread(on_change, state)
    if inspect.isawaitable(result):
        await result


class AsyncMirror(_MirrorView, TaskHost[MirrorRecipe]):
    """See `AsyncClient.mirror`."""

    _caller: "asyncio.Task[None] | None" = None

    async def start(self) -> "AsyncMirror":
        """See `Mirror.start`."""
        await self._start()
        self._last_awaited = self._recipe.state
        if on_change := self._recipe.on_change:
            state = self._last_awaited
            try:
                await _call_once(on_change, state)
            except BaseException:
                await self._stop()
                raise
            self._caller = self._spawn(self._call(on_change, state))
        return self

    async def close(self) -> None:
        """Ends the updates, and cancels a running `on_change`. It may be called more than once."""
        caller = None if self._caller is asyncio.current_task() or self._recipe.is_inherited else self._caller
        if caller:
            caller.cancel()
        await self._stop()
        if caller:
            await asyncio.wait([caller])

    async def __aenter__(self) -> "AsyncMirror":
        return await self.start() if self._begin_block() else self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def _call(self, on_change: OnChange, state: Snapshot) -> None:
        while True:
            await self._wait_until(functools.partial(self._has_news, state), None)
            if self._is_over:
                return
            state = self._recipe.state
            try:
                await _call_once(on_change, state)
            except Exception:
                self._log_callback_error()

    async def wait(self, timeout: Duration | None = None, *, since: Snapshot | None = None) -> bool:
        """See `Mirror.wait`."""
        baseline = self._baseline(since)
        limit = None if timeout is None else seconds(timeout, "timeout")
        await self._wait_until(lambda: self._has_news(baseline), limit)
        return self._take_news(baseline)
