"""`lock`: a key that is attached to a lease. The key alone decides who holds it; the queue only who tries next."""

import asyncio
import math
import os
import socket
from collections.abc import Coroutine
from typing import Any

from ._arguments import Data, Duration, key_bytes, key_text, to_bytes
from ._clock import now
from ._errors import Error, LeaseLost, LeaseNotFound, LockHeld, LockLost, Unavailable
from ._keeper import LeaseKeeper
from ._key_checker import KEY_CHECKS
from ._lease import AsyncHolder, BlockingHolder, LeaseRecipe
from ._lock_queue import LockQueue
from ._log import WarnOnce
from ._monitor import wait_for_change
from ._recipe import Host
from ._retry import Backoff
from ._runtime import race
from ._schedule import Claim
from ._session import Session
from ._turnstile import Turnstile
from ._types import Entry

# The least time to give a cluster that has never responded.
MIN_CONTACT_TIME = 0.01


class LockRecipe(LeaseRecipe):
    def __init__(self, session: Session, name: Data, ttl: Duration, wait: Duration | None, value: Data | None) -> None:
        super().__init__(session, ttl, wait)
        self.fence: int | None = None
        self._key = key_bytes(name)
        self._identity = os.fsencode(f"{socket.gethostname()} {os.getpid()}")
        self._value = self._identity if value is None else to_bytes(value, "the value")
        self._permanence = WarnOnce(f"waiting for the lock {key_text(self._key)!r}")
        self._warning = WarnOnce(f"still waiting for the lock {key_text(self._key)!r} after an error")
        # Set while this is the one task of its client that competes for the lock.
        self._local_lock: Turnstile | None = None

    async def run(self) -> None:
        began = now()
        try:
            await self._wait_locally()
            await self._compete(contact_deadline=began + self.router.timeout)
        except Exception:
            self._leave_local_queue()
            raise

    async def clean_up(self) -> None:
        try:
            await super().clean_up()
        finally:
            self._leave_local_queue()

    async def _wait_locally(self) -> None:
        """Tasks of one client join the cluster's queue one at a time, so those that wait here cost nothing.

        This only saves work. The key alone excludes holders, so the last try at the deadline can do without it.
        """
        local_lock = self.router.asyncio.local_lock(self._key)
        if await local_lock.enter(self.deadline):
            self._local_lock = local_lock
        elif holder := await self.db.get(self._key):
            raise LockHeld(f"someone else holds the lock {holder.key!r}")

    def _leave_local_queue(self) -> None:
        if self._local_lock:
            self._local_lock.leave()
        self._local_lock = None

    async def _compete(self, contact_deadline: float) -> None:
        backoff = Backoff()
        while True:
            # With wrong endpoints, the tasks in the local queue must not each take the whole timeout in turn.
            timeout = None if self.router.contact.is_made else max(contact_deadline - now(), MIN_CONTACT_TIME)
            try:
                keeper = await self.grant(timeout)
                await self.while_renewing(keeper, self._hold)
            except (LeaseLost, LeaseNotFound):
                if self.is_ready:
                    raise
                if self.is_late:
                    raise Unavailable("lost contact with the cluster while waiting for the lock") from None
            except Error as error:
                if self.is_ready or not self._tolerates(error):
                    raise
            # The old lease may have a ticket, or even the lock.
            await self.revoke()
            self.keeper = None
            await asyncio.sleep(backoff.next())

    def loss(self) -> LeaseLost:
        return LockLost(f"the lock {key_text(self._key)!r} was lost: {super().loss()}")

    async def _hold(self, keeper: LeaseKeeper) -> None:
        entry = await self._acquire(keeper.id)
        if not keeper.is_fresh:
            raise LeaseLost("the lease could not be renewed in time")
        self.fence = entry.version
        self.depend_on(keeper.claim)
        await self.hold(Claim(entry, self.ttl, now(), KEY_CHECKS), self.session.key_checks)

    async def _acquire(self, lease: int) -> Entry:
        queue = LockQueue(self.router, self._key, lease, self._identity, self._permanence)
        backoff = Backoff()
        while True:
            try:
                # At the deadline there is a last try, which tells a held lock from an outage.
                await self._until_deadline(queue.wait_for_turn())
                holder = await queue.take_lock(self._value)
                if holder is None:
                    continue
                if holder.lease == lease:
                    return holder
                # Only a read shows whether the key has a time to live.
                if holder.lease is None:
                    await queue.read_lock()
                if self.is_late:
                    raise LockHeld(f"someone else holds the lock {holder.key!r}")
                # Others may have arrived at the same time.
                if not await queue.join():
                    await self._until_deadline(wait_for_change(self.router, holder))
            except Error as error:
                if not self._tolerates(error):
                    raise
                await self._until_deadline(asyncio.sleep(backoff.next()))

    async def _until_deadline(self, work: Coroutine[Any, Any, object]) -> None:
        if self.is_late:
            work.close()
        elif self.deadline == math.inf:
            await work
        else:
            await race(work, asyncio.sleep(self.deadline - now()))

    def _tolerates(self, error: Error) -> bool:
        """Whether to keep waiting after this error."""
        if not self.outlasts(error):
            return False
        self._warning.warn(error)
        return True


class _LockView(Host[LockRecipe]):
    @property
    def fence(self) -> int:
        """The fencing token, which grows from each holder to the next. It is the version of the lock's key."""
        if self._recipe.fence is None:
            raise RuntimeError("a lock has no fence until its `with` block is entered, or it is acquired")
        return self._recipe.fence


class Lock(_LockView, BlockingHolder[LockRecipe]):
    """See `Client.lock`."""


class AsyncLock(_LockView, AsyncHolder[LockRecipe]):
    """See `AsyncClient.lock`."""
