"""`register`: a key that is present while its process is, and comes back after an outage."""

import asyncio

from ._arguments import Data, Duration, key_bytes, key_text, to_bytes
from ._clock import now
from ._errors import ConditionFailed, Error, LeaseLost, LeaseNotFound
from ._keeper import LeaseKeeper
from ._lease import LeaseRecipe
from ._log import WarnOnce
from ._monitor import wait_for_change
from ._recipe import TaskHost, ThreadHost, guarded_exit
from ._retry import Backoff
from ._session import Session
from ._types import Entry


class RegistrationRecipe(LeaseRecipe):
    def __init__(self, session: Session, key: Data, value: Data, ttl: Duration, wait: Duration | None) -> None:
        super().__init__(session, ttl, wait)
        self._key = key_text(key_bytes(key))
        self._value = to_bytes(value, "the value")
        self._leases: set[int] = set()
        self._replaced_version = 0
        self._warning = WarnOnce(f"{self._key!r} may be missing until it can be stored again")

    async def run(self) -> None:
        backoff = Backoff()
        while True:
            try:
                if not self.is_ready:
                    self._replaced_version = await self._replaceable_version()
                # An earlier lease is left to expire. If it is still valid, the key moves to this one without a gap.
                await self.while_renewing(await self.grant(), self._keep_stored)
            except Error as error:
                has_lost_lease = isinstance(error, LeaseLost | LeaseNotFound)
                if not (self.is_ready or self.outlasts(error) or has_lost_lease and not self.is_late):
                    raise
                self._warning.warn(error)
            await asyncio.sleep(backoff.next())

    async def _keep_stored(self, keeper: LeaseKeeper) -> None:
        """Once the block has begun, only the end of the lease is a reason to get another."""
        self._leases.add(keeper.id)
        backoff = Backoff()
        while True:
            try:
                version = await (self._store_again(keeper.id) if self.is_ready else self._store_first(keeper.id))
                self._warning.reset()
                self.mark_ready()
                entry: Entry | None = Entry(self._key, self._value, version)
                while entry:
                    entry = await wait_for_change(self.router, entry, read_interval=self.ttl / 10)
                backoff = Backoff()
            except Error as error:
                if not self.is_ready or isinstance(error, LeaseNotFound):
                    raise
                self._warning.warn(error)
                await asyncio.sleep(backoff.next())

    async def _replaceable_version(self) -> int:
        """A key becomes permanent only with a new version, so a put on this condition replaces no such key."""
        entry = await self.db.get(self._key)
        if entry and entry.lease is None and entry.expires_in is None:
            error = ConditionFailed(
                f"{self._key!r} is a permanent key, which a registration would overwrite and later delete: "
                "choose another key, or delete this one first",
                code="precondition_failed",
            )
            error.current_version = entry.version
            raise error
        return entry.version if entry else 0

    async def _store_first(self, lease: int) -> int:
        deadline = now() + self.router.timeout
        while True:
            try:
                return await self.db.put(self._key, self._value, lease=lease, if_version=self._replaced_version)
            except ConditionFailed:
                if now() >= deadline:
                    raise
            self._replaced_version = await self._replaceable_version()

    async def _store_again(self, lease: int) -> int:
        """Returns the version that the key has afterwards.

        Only the first put replaces someone else's value, or two processes would overwrite each other for ever.
        """
        if_version = 0
        while True:
            try:
                version = await self.db.put(self._key, self._value, lease=lease, if_version=if_version)
            except ConditionFailed as error:
                if_version = error.current_version
                is_on_earlier_lease = error.current_lease != lease and error.current_lease in self._leases
                if not is_on_earlier_lease:
                    return if_version
            else:
                return version


class Registration(ThreadHost[RegistrationRecipe]):
    """See `Client.register`."""

    def start(self) -> "Registration":
        """Stores the key without a `with` block, and keeps it until `close`. Returns this object."""
        self._start()
        return self

    def close(self) -> None:
        """Removes the key, unless someone else has overwritten it. Any thread may call it, also more than once."""
        self._stop()

    def __enter__(self) -> None:
        if self._begin_block():
            self._start()

    @guarded_exit
    def __exit__(self, *exception: object) -> None:
        self._stop()


class AsyncRegistration(TaskHost[RegistrationRecipe]):
    """See `AsyncClient.register`."""

    async def start(self) -> "AsyncRegistration":
        """See `Registration.start`."""
        await self._start()
        return self

    async def close(self) -> None:
        """See `Registration.close`."""
        await self._stop()

    async def __aenter__(self) -> None:
        if self._begin_block():
            await self._start()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._stop()
        # Someone has cancelled its task, so the key may have expired during the block.
        if error is None:
            self._raise_failure()
