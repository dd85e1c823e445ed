"""One waiter's place in the queue for a lock. docs/lock-protocol.md specifies it for all clients."""

import asyncio
import contextlib
from collections.abc import Iterator

from . import txn
from ._arguments import key_text
from ._errors import ConditionFailed, Error, LeaseNotFound, is_temporary
from ._log import WarnOnce
from ._monitor import wait_for_change
from ._operations import Operations
from ._router import Router
from ._runtime import race
from ._types import Entry

# How long the lock may stay free before the first waiter is presumed dead or frozen.
STALL_TIME = 0.5
# A waiter checks for that every second if it is next, and less often the further back it is, up to this many.
MAX_LOOK_AHEAD = 5
MAX_EVICTIONS = 64


class LockQueue:
    def __init__(self, router: Router, lock: bytes, lease: int, identity: bytes, permanence: WarnOnce) -> None:
        self._router = router
        self._db = Operations(router)
        self._lock = lock
        self._lease = lease
        self._identity = identity
        self._permanence = permanence
        self._prefix = b".vikdb/waiters/%d:%s/" % (len(lock), lock)
        self._ticket = self._prefix + b"%020d" % lease
        self._has_joined = False
        self._is_first = False
        self._may_hold_lock = False
        self._is_usable = True

    async def join(self) -> bool:
        """Stores the ticket unless that was done or cannot be done. Returns whether this call stored it."""
        if self._has_joined or not self._is_usable:
            return False
        with self._optional():
            await self._db.put(self._ticket, self._identity, lease=self._lease)
            self._has_joined = True
        return self._has_joined

    async def wait_for_turn(self) -> None:
        """Waits until no ticket is ahead of this waiter."""
        # If the key may already be this lease's, those ahead may be waiting for this client.
        if self._may_hold_lock or not self._is_usable:
            return
        with self._optional():
            # Ascending, because only that direction skips deleted ranges.
            while self._is_usable and (ahead := await self._tickets_ahead(MAX_LOOK_AHEAD)):
                # After joining it looks again, because others may have joined in between.
                if self._has_joined:
                    await self._wait_for_nearest(ahead)
                else:
                    await self.join()
            self._is_first = True

    async def take_lock(self, value: bytes) -> Entry | None:
        """Stores the lock's key unless it exists, and then leaves the queue.

        Returns the version and lease that the key has afterwards; None if they are not known.
        """
        try:
            # A waiter usually leaves the queue by taking the lock, and a read is cheaper than a write that fails.
            holder = await self._db.get(self._lock) if self._has_joined else None
            return holder or await self._store_lock(value)
        except Error as error:
            self._may_hold_lock |= error.outcome == "unknown"
            raise
        finally:
            # Others may have joined by the next try.
            self._is_first = False

    async def read_lock(self) -> Entry | None:
        """Warns of data that happens to have the lock's name, because that wait would never end."""
        holder = await self._db.get(self._lock)
        if holder and holder.lease is None and holder.expires_in is None:
            self._permanence.warn("the key has no lease or time to live, so it stays locked until it is deleted")
        return holder

    async def _wait_for_nearest(self, ahead: list[Entry]) -> None:
        count = len(ahead)
        if count == MAX_LOOK_AHEAD:
            ahead = await self._tickets_ahead(1, reverse=True)
        if ahead:
            await race(wait_for_change(self._router, ahead[-1]), self._evict_every(count))

    async def _store_lock(self, value: bytes) -> Entry | None:
        if not (self._has_joined and self._is_usable):
            try:
                version = await self._db.put(self._lock, value, lease=self._lease, if_exists=False)
            except ConditionFailed as error:
                return self._holder(error.current_version, error.current_lease)
            return self._holder(version, self._lease)
        operations = [txn.put(self._lock, value, lease=self._lease), txn.delete(self._ticket)]
        if self._is_first:
            # Nodes remember a deleted range as empty, so later scans need not step over all past tickets.
            operations.append(txn.delete_range(self._prefix, self._ticket))
        with self._optional():
            result = await self._db.transaction(
                when=[txn.absent(self._lock)], then=operations, otherwise=[txn.get(self._lock)]
            )
            if result.succeeded:
                return self._holder(result.version, self._lease)
            return None if result.results[0].is_omitted else result.results[0].entry
        return None

    def _holder(self, version: int, lease: int | None) -> Entry:
        if not version:
            raise Error("a failed condition did not name the key's version")
        return Entry(key_text(self._lock), b"", version, lease)

    @contextlib.contextmanager
    def _optional(self) -> Iterator[None]:
        """The lock also works without its queue, as when the ticket is too long or a proxy allows only the lock."""
        try:
            yield
        except Error as error:
            if isinstance(error, LeaseNotFound) or is_temporary(error) and error.code != "unexpected_response":
                raise
            self._is_usable = False

    async def _tickets_ahead(self, count: int, reverse: bool = False) -> list[Entry]:
        # Gone would make this waiter give up its place, and an earlier state lists tickets that have left.
        scan = self._db.scan(
            start=self._prefix, end=self._ticket, limit=count, reverse=reverse, keys_only=True, pages="latest"
        )
        return [ticket async for ticket in scan]

    async def _evict_every(self, seconds: float) -> None:
        while True:
            await asyncio.sleep(seconds)
            with contextlib.suppress(Error):
                await self._evict_stalled_waiters()

    async def _evict_stalled_waiters(self) -> None:
        count = 1
        while await self.read_lock() is None and (tickets := await self._tickets_ahead(count)):
            await asyncio.sleep(STALL_TIME)
            conditions = [txn.absent(self._lock), txn.exists(tickets[0].key)]
            if not await self._db.transaction(when=conditions, then=[txn.delete(ticket.key) for ticket in tickets]):
                return
            # A machine may have died with many waiters.
            count = min(2 * count, MAX_EVICTIONS)
