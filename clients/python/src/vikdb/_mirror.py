"""`mirror`: a local copy of the keys with a prefix."""

import asyncio
import contextlib

from ._arguments import Data, Duration, key_text, seconds, to_bytes
from ._errors import Error
from ._log import WarnOnce
from ._recipe import Host, Recipe, TaskHost, ThreadHost, guarded_exit
from ._retry import Backoff
from ._router import Router
from ._runtime import now
from ._snapshot import Snapshot, updated
from ._types import Entry, parse_entry
from ._watch import WatchReader


class MirrorRecipe(Recipe):
    def __init__(self, router: Router, prefix: Data) -> None:
        super().__init__(router)
        self.state = Snapshot()
        self.confirmed_at = 0.0
        self.is_closed = False
        self._prefix = to_bytes(prefix, "prefix")
        self._warning = WarnOnce(f"the mirror of {key_text(self._prefix)!r} is falling behind")

    async def run(self) -> None:
        backoff = Backoff()
        while True:
            reader = WatchReader(self.router, {"prefix": self._prefix}, position=None, wants_state=True)
            try:
                with contextlib.closing(reader):
                    await self._follow(reader)
            except Error as error:
                if not self.is_ready:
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
        self._warning.reset()
        self.mark_ready()


class _MirrorView(Host[MirrorRecipe]):
    _last_awaited: Snapshot

    def snapshot(self) -> Snapshot:
        """The newest state. It never shows part of a transaction, or of a reload after an outage."""
        self._check_open()
        return self._recipe.state

    @property
    def age(self) -> float:
        """The seconds since a change or a confirmation arrived. A node sends one every second; before 0.6.0, every ten.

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
            raise RuntimeError("a mirror can be used only inside its `with` block")

    def _baseline(self, since: Snapshot | None) -> Snapshot:
        self._check_open()
        if not isinstance(since, Snapshot | None):
            raise TypeError(f"since must be a snapshot, not {type(since).__name__}")
        return self._last_awaited if since is None else since

    def _has_news(self, baseline: Snapshot) -> bool:
        return self._recipe.state is not baseline or self._recipe.is_closed or self._recipe.failure is not None

    def _take_news(self, baseline: Snapshot) -> bool:
        self._last_awaited = self.snapshot()
        return self._last_awaited is not baseline


class Mirror(_MirrorView, ThreadHost[MirrorRecipe]):
    """See `Client.mirror`."""

    def __enter__(self) -> "Mirror":
        self._start()
        self._last_awaited = self._recipe.state
        return self

    @guarded_exit
    def __exit__(self, *exception: object) -> None:
        self._stop()

    def wait(self, timeout: Duration | None = None, *, since: Snapshot | None = None) -> bool:
        """Waits for a change. Returns False if there was none within the timeout.

        A change since the previous `wait` returned counts too, so a loop misses none. If several loops wait, each must
        pass the snapshot that it last handled as `since`.
        """
        baseline = self._baseline(since)
        self._wait_until(lambda: self._has_news(baseline), None if timeout is None else seconds(timeout, "timeout"))
        return self._take_news(baseline)


class AsyncMirror(_MirrorView, TaskHost[MirrorRecipe]):
    """See `AsyncClient.mirror`."""

    async def __aenter__(self) -> "AsyncMirror":
        await self._start()
        self._last_awaited = self._recipe.state
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self._stop()

    async def wait(self, timeout: Duration | None = None, *, since: Snapshot | None = None) -> bool:
        """See `Mirror.wait`."""
        baseline = self._baseline(since)
        limit = None if timeout is None else seconds(timeout, "timeout")
        await self._wait_until(lambda: self._has_news(baseline), limit)
        return self._take_news(baseline)
