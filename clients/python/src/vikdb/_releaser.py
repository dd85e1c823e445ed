"""Revokes leases whose release has failed in an outage. Others would wait for their expiry, which then begins anew."""

import asyncio
import contextlib

from . import _log
from ._background import MAX_SLEEP, LoopThread, OnDemand
from ._errors import Error, Unavailable, is_temporary
from ._operations import Operations
from ._recipe import STEP_SILENCE
from ._retry import Backoff
from ._router import Router


class Releaser(LoopThread[int, None]):
    """Its users are the leases' ids. They take turns, so that an outage costs one request at a time."""

    name = "vikdb releases"

    def __init__(self, router: Router) -> None:
        router = router.for_another_thread().without_lane().branch(max_silence=STEP_SILENCE)
        self._db = Operations(router)
        self._task: asyncio.Task[None] | None = None
        super().__init__(router.close)

    def add(self, lease: int) -> None:
        self.users[lease] = None
        self.wake()

    def end_when_idle(self, *, waits: bool) -> None:
        """The client is closed or gone, so the leases are left to expire."""
        self.users.clear()
        super().end_when_idle(waits=waits)

    def _step(self) -> float:
        _log.defer_on_this_thread()
        if self.users and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._revoke_all())
        return MAX_SLEEP

    async def _revoke_all(self) -> None:
        backoff = Backoff()
        for lease in self.users.copy():
            while not await self._is_settled(lease):
                await asyncio.sleep(backoff.next())
            self.remove(lease)

    async def _is_settled(self, lease: int) -> bool:
        try:
            await self._db.revoke_lease(lease)
        except Error as error:
            return not is_temporary(error)
        return True


class Releasers(OnDemand[Releaser]):
    def retry(self, lease: int) -> None:
        # Nobody could stop the retries of a client that is gone.
        if self.idle_time:
            # Without a descriptor or a thread, the lease expires.
            with contextlib.suppress(Unavailable, RuntimeError):
                self.use(lambda thread: thread.add(lease))
