"""`lease`, and what it shares with `lock`: a block that depends on a lease, and must learn when that is lost."""

import asyncio
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from ._arguments import Duration, ttl_seconds
from ._confirmer import Confirmers
from ._errors import LeaseLost
from ._keeper import LeaseKeeper
from ._recipe import Background, Host, Recipe, TaskHost, ThreadHost, guarded_exit
from ._runtime import race
from ._schedule import Claim, S
from ._session import Session
from ._threads import Event

# The message of the CancelledError with which a loss ends a block.
LOSS = "vikdb: the block's lease was lost"


class LeaseRecipe(Recipe):
    def __init__(self, session: Session, ttl: Duration, wait: Duration | None = None) -> None:
        super().__init__(session.block_router, wait)
        self.session = session
        self.ttl = ttl_seconds(ttl)
        self.keeper: LeaseKeeper | None = None
        self.is_released = False
        # Unlike `notify`, it is called on the thread that finds the loss, and does not wait for this recipe's loop.
        self.on_loss: Callable[[], None] = lambda: None
        self._loss: str | None = None

    @property
    def is_held(self) -> bool:
        if not self.is_ready or self.is_released or self.failure or self._loss or self.is_inherited:
            return False
        return self.keeper is not None and self.keeper.is_valid

    async def run(self) -> None:
        keeper = await self.grant()
        await self.hold(keeper.claim, self.session.renewals)

    async def hold(self, claim: Claim[S], confirmers: Confirmers[S]) -> None:
        with confirmers.confirming(claim) as wait_for_loss:
            self.depend_on(claim)
            self.mark_ready()
            await wait_for_loss()

    async def while_renewing(
        self, keeper: LeaseKeeper, work: Callable[[LeaseKeeper], Coroutine[Any, Any, None]]
    ) -> None:
        """Cancels the work and raises LeaseLost if the lease is lost first."""
        with self.session.renewals.confirming(keeper.claim) as wait_for_loss:
            await race(wait_for_loss(), work(keeper))

    def depend_on(self, claim: Claim[Any]) -> None:
        def note_loss() -> None:
            if not self.is_released:
                self._loss = self._loss or claim.loss
                self.on_loss()

        claim.on_loss = note_loss
        if claim.loss:
            note_loss()

    async def grant(self, timeout: float | None = None) -> LeaseKeeper:
        self.keeper = await LeaseKeeper.grant(self.router, self.ttl, timeout)
        return self.keeper

    async def clean_up(self) -> None:
        self.is_released = True
        await self.revoke()

    async def revoke(self) -> None:
        if self.keeper:
            await self.keeper.revoke(self.session.releases)

    def loss(self) -> LeaseLost:
        return LeaseLost(str(self.failure or self._loss or "the lease could not be renewed in time"))


R = TypeVar("R", bound=LeaseRecipe)


class Holder(Host[R]):
    @property
    def held(self) -> bool:
        """Whether this process still holds it. Once false, it stays false.

        It turns false before the lease can expire, even if this process was paused or its renewals hang. If someone
        else ends a lease, that is noticed at the next renewal; `Client.lock` has the limits for a lock.
        """
        return self._recipe.is_held

    @property
    def _is_lost(self) -> bool:
        """Whether it ended although nobody released it."""
        recipe = self._recipe
        return recipe.is_ready and not (recipe.is_held or recipe.is_released or recipe.is_inherited)

    def _check_acquired(self) -> None:
        if not self._recipe.is_claimed:
            raise RuntimeError("call acquire() before release()")

    def _raise_failure(self) -> None:
        # It was acquired, but lost before the block could begin.
        if self._recipe.is_ready and self._recipe.failure:
            raise self._recipe.loss()
        super()._raise_failure()


class BlockingHolder(Holder[R], ThreadHost[R]):
    def __init__(self, recipe: R, background: Background) -> None:
        super().__init__(recipe, background)
        self.lost: threading.Event = Event()
        """Set at a loss. If renewals fail, that is a fifth of the ttl before the lease can expire."""
        recipe.on_loss = self.lost.set

    def acquire(self: "B") -> "B":
        """Takes it without a `with` block, and returns it. It is held until `release`, which any thread may call."""
        self._start()
        return self

    def release(self) -> None:
        """Gives it up. Raises LockLost, or for a lease LeaseLost, if it was lost before. A second call does nothing."""
        self._check_acquired()
        self.__exit__(None, None, None)

    def __enter__(self: "B") -> "B":
        if self._begin_block():
            self._start()
        elif self._is_lost:
            self.release()
        return self

    @guarded_exit
    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            is_lost = self._is_lost
            self._recipe.is_released = True
        finally:
            self._stop()
        if is_lost:
            self.lost.set()
            # Ctrl-C and `sys.exit` must still end the program.
            if isinstance(error, Exception | None):
                raise self._recipe.loss()

    def _notify(self) -> None:
        if self._recipe.is_ready and self._recipe.failure:
            self.lost.set()
        super()._notify()


class AsyncHolder(Holder[R], TaskHost[R]):
    def __init__(self, recipe: R) -> None:
        super().__init__(recipe)
        self.lost = asyncio.Event()
        """Set at a loss, which also cancels an `async with` block."""
        self._block: asyncio.Task[object] | None = None
        self._has_cancelled_block = False
        # A task may take a lock while it cleans up after a cancellation.
        self._earlier_cancellations = 0
        self._cancellations_before_loss = 0

    async def acquire(self: "A") -> "A":
        """Takes it without a block, and returns it. A loss then cancels nothing: check `held`, or wait for `lost`."""
        await self._start()
        return self

    async def release(self) -> None:
        """Gives it up. Raises LockLost, or for a lease LeaseLost, if it was lost before. A second call does nothing."""
        self._check_acquired()
        await self._leave(None, is_own_cancellation=False)

    async def __aenter__(self: "A") -> "A":
        if self._begin_block():
            await self._start()
        elif self._is_lost:
            await self.release()
        self._block = asyncio.current_task()
        if sys.version_info >= (3, 11) and self._block:
            self._earlier_cancellations = self._block.cancelling()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._leave(error, self._withdraw_cancellation(error) and isinstance(error, asyncio.CancelledError))

    async def _leave(self, error: BaseException | None, is_own_cancellation: bool) -> None:
        is_lost = self._is_lost
        self._recipe.is_released = True
        await self._stop()
        if is_lost:
            self.lost.set()
        if is_own_cancellation or is_lost and isinstance(error, Exception | None):
            raise self._recipe.loss()

    def _withdraw_cancellation(self, error: BaseException | None) -> bool:
        """Returns whether the block was cancelled by the loss alone. Python 3.10 cannot tell if it was by more."""
        block = self._block
        self._block = None
        if sys.version_info >= (3, 11) and block and self._has_cancelled_block:
            others = block.uncancel()
            # Before 3.13, a TaskGroup whose task has failed leaves the count raised, although nothing is pending.
            if sys.version_info < (3, 13) and _stems_from_loss_alone(error):
                return others <= self._cancellations_before_loss
            return others <= self._earlier_cancellations
        return self._has_cancelled_block

    def _notify(self) -> None:
        if self._recipe.is_ready and self._recipe.failure and not self.lost.is_set():
            self.lost.set()
            if self._worker.cancelled() and self._recipe.keeper:
                # The block was probably cancelled too, and may clean up for as long as the lease protects it.
                asyncio.get_running_loop().call_later(self._recipe.keeper.time_left, self._cancel_block)
            else:
                self._cancel_block()
        super()._notify()

    def _cancel_block(self) -> None:
        if self._block:
            if sys.version_info >= (3, 11):
                self._cancellations_before_loss = self._block.cancelling()
            self._has_cancelled_block = self._block.cancel(LOSS)


def _stems_from_loss_alone(error: BaseException | None) -> bool:
    """False if the loss has interrupted the clean-up after someone else's cancellation."""
    chain: list[BaseException] = []
    while error is not None and error not in chain:
        chain.append(error)
        error = error.__context__
    return {str(link) for link in chain if isinstance(link, asyncio.CancelledError)} == {LOSS}


B = TypeVar("B", bound="BlockingHolder[Any]")
A = TypeVar("A", bound="AsyncHolder[Any]")


class _LeaseView(Host[LeaseRecipe]):
    @property
    def id(self) -> int:
        """Pass it as `lease=` to attach a key."""
        if self._recipe.keeper is None:
            raise RuntimeError("a lease has no id until its `with` block is entered, or it is acquired")
        return self._recipe.keeper.id


class Lease(_LeaseView, BlockingHolder[LeaseRecipe]):
    """See `Client.lease`."""


class AsyncLease(_LeaseView, AsyncHolder[LeaseRecipe]):
    """See `AsyncClient.lease`."""
