"""Everything that the calls, watches and blocks of one client share."""

import functools
import warnings
import weakref
from typing import Protocol

from . import _sandbox
from ._background import OnDemand
from ._confirmer import Confirmers
from ._keeper import Renewer
from ._key_checker import KeyChecker
from ._recipe import BlockThread
from ._releaser import Releaser, Releasers
from ._router import Router
from ._runtime import AsyncioRuntime, BlockingRuntime
from ._settings import Settings
from ._token import Token


class Stoppable(Protocol):
    def _stop(self) -> None: ...


class Session:
    """Only `Client` uses `background`.

    Attributes:
        router: For calls and watches.
        block_router: For the work of blocks, which runs on an asyncio loop.
    """

    def __init__(self, settings: Settings, is_blocking: bool) -> None:
        self.router = Router(settings, BlockingRuntime() if is_blocking else AsyncioRuntime())
        self.block_router = self.router.for_another_thread() if is_blocking else self.router
        self.background = OnDemand(functools.partial(BlockThread, self.block_router.close))
        self.renewals = Confirmers(functools.partial(Renewer, self.block_router))
        self.key_checks = Confirmers(functools.partial(KeyChecker, self.block_router))
        self.releases = Releasers(functools.partial(Releaser, self.block_router))
        self._is_blocking = is_blocking
        # Not a WeakSet, which cannot be copied while another thread adds to it.
        self._watches: set[weakref.ref[Stoppable]] = set()

    def __reduce__(self) -> tuple[type["Session"], tuple[Settings, bool]]:
        """A copy, as for a process pool, has the same settings and nothing else."""
        return Session, (self.router.settings, self._is_blocking)

    @property
    def effective(self) -> "Session":
        """This session, unless a test's sandbox replaces it."""
        sandbox = self.router.settings.diverting_sandbox
        return self if sandbox is None else sandbox.stand_in(self, self._make_stand_in)

    def track(self, watch: Stoppable) -> None:
        self._watches.add(weakref.ref(watch, self._watches.discard))

    def abandon(self) -> None:
        """Its client is gone, but blocks that were created before may still begin."""
        for threads in (self.background, self.renewals, self.key_checks, self.releases):
            threads.idle_time = 0
            threads.close(waits=False)

    def close(self) -> None:
        for reference in self._watches.copy():
            if watch := reference():
                watch._stop()
        for threads in (self.background, self.renewals, self.key_checks, self.releases):
            threads.close(waits=self._is_blocking)
        # A `Client`'s thread closes the connections of `block_router` itself, as gevent requires.
        self.router.close()
        if _sandbox.current:
            _sandbox.current.close_stand_in(self)

    def _make_stand_in(self, endpoints: list[str]) -> "Session":
        if self.router.settings.has_explicit_endpoints:
            given = ",".join(map(str, self.router.settings.endpoints))
            warnings.warn(
                f"this client was given {given}, but uses the test's nodes {','.join(endpoints)}: vikdb_cluster keeps "
                "tests away from the cluster in VIKDB_ENDPOINTS, or the default one. For a second cluster, start a "
                "vikdb.testing.Cluster",
                RuntimeWarning,
                stacklevel=1,
            )
        settings = Settings(endpoints, self.router.timeout, Token(None, None), None, None, None, None)
        return Session(settings, is_blocking=self._is_blocking)
