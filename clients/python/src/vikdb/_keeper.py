"""Keeps a lease alive, and knows until when it is certain to be valid."""

import asyncio
import dataclasses
import itertools

from ._clock import now
from ._connection import has_spare_descriptor
from ._errors import AccessDenied, Error, LeaseLost, Unavailable
from ._log import logger
from ._messages import Request, Response, encode
from ._operations import Operations
from ._retry import Backoff
from ._router import Router
from ._runtime import race
from ._turnstile import Lane

# Fractions of the time to live, counted from when the last successful renewal was sent.
RENEWAL_DUE = 1 / 3
TOO_OLD_TO_BEGIN = 2 / 3
# A block that is still running needs time to stop.
GIVE_UP = 0.79
# The lease is valid until then, even if the cluster's clocks run a hundredth faster.
EXPIRY = 0.99

# Enough to get past a frozen node. A lease that is not revoked expires.
REVOCATION_TIME = 3.0
# asyncio's timers stand still while the machine is suspended, so long sleeps are taken in steps.
MAX_SLEEP = 1.0
# The most leases that one request renews.
MAX_BATCH = 100


class LeaseKeeper:
    def __init__(self, router: Router, lease: int, ttl: float, sent: float) -> None:
        self.id = lease
        self._router = router
        self._ttl = ttl
        # The cluster cannot have started counting before the request was sent.
        self._renewed_at = sent
        self._has_expired = False

    @classmethod
    async def grant(cls, router: Router, ttl: float, timeout: float | None = None) -> "LeaseKeeper":
        # The grant leaves a connection in the reserve, for the renewals and the revocation.
        router = router.branch(uses_reserve=True)
        deadline = now() + router.timeout
        while (began := now()) < deadline:
            limited = router.branch(timeout=timeout)
            # The wait behind other blocks counts towards the timeout, but does not age the lease.
            with await limited.take_place(Lane.STEPS):
                sent = now()
                rest = limited.without_lane().branch(timeout=began + limited.timeout - sent)
                lease = await Operations(rest).grant_lease(ttl)
            # A grant that had to wait for an election may have used up most of its time.
            if now() - sent <= ttl / 2:
                return cls(router, lease, ttl, sent)
        raise Unavailable("granting a lease took more than half of its ttl")

    @property
    def is_valid(self) -> bool:
        """Depends only on the clock, so it is right even if renewals hang. Once false, it stays false."""
        if now() >= self._time_at(EXPIRY):
            self._has_expired = True
        return not self._has_expired

    @property
    def is_fresh(self) -> bool:
        """Whether enough time is left to begin work that depends on the lease."""
        return now() < self._time_at(TOO_OLD_TO_BEGIN)

    @property
    def time_left(self) -> float:
        """The seconds until work that depends on the lease must stop, unless it is renewed."""
        return self._time_at(GIVE_UP) - now()

    @property
    def _is_due(self) -> bool:
        return now() >= self._time_at(RENEWAL_DUE)

    async def keep_alive(self) -> None:
        """Raises LeaseLost, unless it is cancelled first."""
        while True:
            while (rest := self._time_at(RENEWAL_DUE) - now()) > 0:
                await asyncio.sleep(min(rest, MAX_SLEEP))
            await self._renew()

    async def revoke(self) -> None:
        router = self._router.without_lane().branch(timeout=REVOCATION_TIME, max_silence=REVOCATION_TIME / 4)
        try:
            # Its time counts only from its turn, because many blocks may end at once.
            with await self._router.take_place(Lane.RELEASES):
                await Operations(router).revoke_lease(self.id)
        except Error as error:
            logger.warning("could not revoke lease %d, so its keys stay until it expires: %s", self.id, error)

    async def _renew(self) -> None:
        """Leases that wait for their turn share a request, so that any number of them is renewed in time."""
        due = self._router.asyncio.due_leases()
        backoff = Backoff()
        reason = "in time"
        previous = self._renewed_at
        deadline = self._time_at(GIVE_UP)
        batch_size = MAX_BATCH
        while self._renewed_at == previous:
            if (rest := deadline - now()) <= 0:
                raise LeaseLost(f"the lease could not be renewed {reason}")
            try:
                due[self] = None
                with await self._router.branch(timeout=rest).take_place(Lane.RENEWALS):
                    if self._renewed_at == previous:
                        others = (other for other in due if other is not self and other._is_due)
                        await self._send_renewal([self, *itertools.islice(others, batch_size - 1)], deadline)
            except LeaseLost:
                raise
            except Error as error:
                # Even a denial is retried, because the token's file may be about to change.
                reason = f"({error})" if isinstance(error, AccessDenied) else "in time"
                # Another lease may have caused it.
                batch_size = 1
                await asyncio.sleep(min(backoff.next(), deadline - now()))
            finally:
                due.pop(self, None)

    async def _send_renewal(self, keepers: list["LeaseKeeper"], deadline: float) -> None:
        """Raises LeaseLost if this lease has ended. The others learn that from their own requests."""
        sent = now()
        # One frozen node must not cost the lease.
        max_silence = min(self._router.max_silence, self._ttl / 10)
        router = self._router.without_lane().branch(timeout=deadline - sent, max_silence=max_silence)
        body = encode({"ids": [keeper.id for keeper in keepers]})
        gone = (await _send_to_any(router, Request("POST", "/lease/renew", body, is_write=True))).fields["gone"]
        if self.id in gone:
            raise LeaseLost("the lease was ended")
        for keeper in keepers:
            if keeper.id not in gone and keeper.is_valid:
                keeper._renewed_at = max(keeper._renewed_at, sent)

    def _time_at(self, fraction: float) -> float:
        return self._renewed_at + fraction * self._ttl


async def _send_to_any(router: Router, request: Request) -> Response:
    """Keeps waiting for a silent node while it tries the others.

    That node may be frozen. But all disks may be slow instead, and then a new attempt queues behind the earlier ones.
    """
    # Only giving up the first connection would make room for a second.
    if not has_spare_descriptor():
        return await router.send(request)
    position, turn = router.route.position, router.route.turn

    async def send_elsewhere() -> Response:
        await asyncio.sleep(router.max_silence)
        router.distrust(router.route.endpoints[position])
        router.route.move_past(position, turn)
        return await router.send(request)

    return await race(router.send(dataclasses.replace(request, poll_time=router.timeout)), send_elsewhere())
