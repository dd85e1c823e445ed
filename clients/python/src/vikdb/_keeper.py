"""Keeps a lease alive, and knows until when it is certain to be valid."""

import asyncio

from ._clock import now
from ._errors import AccessDenied, Error, LeaseLost, LeaseNotFound, Unavailable
from ._log import logger
from ._operations import Operations
from ._retry import Backoff
from ._router import Router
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
        while (sent := now()) < deadline:
            lease = await Operations(router.branch(timeout=timeout)).grant_lease(ttl)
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
        # One frozen node must not cost the lease.
        max_silence = min(self._router.max_silence, self._ttl / 10)
        backoff = Backoff()
        reason = "in time"
        deadline = self._time_at(GIVE_UP)
        while (sent := now()) < deadline:
            router = self._router.branch(timeout=deadline - sent, max_silence=max_silence, lane=Lane.RENEWALS)
            try:
                await Operations(router).renew_lease(self.id)
            except LeaseNotFound:
                raise LeaseLost("the lease was ended") from None
            except Error as error:
                # Even a denial is retried, because the token's file may be about to change.
                reason = f"({error})" if isinstance(error, AccessDenied) else "in time"
                await asyncio.sleep(min(backoff.next(), deadline - now()))
                continue
            if self.is_valid:
                self._renewed_at = sent
                return
        raise LeaseLost(f"the lease could not be renewed {reason}")

    def _time_at(self, fraction: float) -> float:
        return self._renewed_at + fraction * self._ttl
