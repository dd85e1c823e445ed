"""Grants, renews and revokes the leases of blocks, and knows until when they are certain to be valid."""

from ._clock import now
from ._confirmer import Confirmer
from ._errors import Error, Unavailable, is_temporary
from ._log import logger
from ._messages import Request, encode
from ._operations import Operations
from ._releaser import Releasers
from ._router import Router
from ._schedule import GIVE_UP, Claim, Policy
from ._turnstile import Lane

RENEWALS = Policy(interval=1 / 3, silence=1 / 10, max_batch_size=1000, failure="the lease could not be renewed")

# Fractions of the time to live, counted from when the last successful renewal was sent.
TOO_OLD_TO_BEGIN = 2 / 3
# The lease is valid until then, even if the cluster's clocks run a hundredth faster.
EXPIRY = 0.99

# Enough to get past a frozen node.
REVOCATION_TIME = 3.0


class Renewer(Confirmer[int]):
    name = "vikdb renewals"

    async def _request(self, router: Router, claims: list[Claim[int]]) -> dict[Claim[int], str | None]:
        body = encode({"ids": [claim.subject for claim in claims]})
        response = await router.send(Request("POST", "/lease/renew", body, is_write=True, poll_time=router.timeout))
        gone = set(response.fields["gone"])
        return {claim: "the lease was ended" if claim.subject in gone else None for claim in claims}


class LeaseKeeper:
    def __init__(self, router: Router, lease: int, ttl: float, sent: float) -> None:
        self.id = lease
        self._router = router
        self.claim = Claim(lease, ttl, sent, RENEWALS)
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
        if now() >= self.claim.time_at(EXPIRY):
            self._has_expired = True
        return not self._has_expired

    @property
    def is_fresh(self) -> bool:
        """Whether enough time is left to begin work that depends on the lease."""
        return now() < self.claim.time_at(TOO_OLD_TO_BEGIN)

    @property
    def time_left(self) -> float:
        """The seconds until work that depends on the lease must stop, unless it is renewed."""
        return self.claim.time_at(GIVE_UP) - now()

    async def revoke(self, releases: Releasers) -> None:
        began = now()
        contact = self._router.contact
        turnstile = self._router.asyncio.lane(Lane.RELEASES)
        await turnstile.enter()
        try:
            with turnstile:
                # The time starts again whenever another revocation succeeds, because many blocks may end at once.
                time_left = max(began, contact.last_revocation) + REVOCATION_TIME - now()
                if time_left <= 0:
                    raise Unavailable("no node responded to the revocations before it")
                router = self._router.without_lane().branch(timeout=time_left, max_silence=REVOCATION_TIME / 4)
                await Operations(router).revoke_lease(self.id)
                contact.last_revocation = now()
        except Error as error:
            outlook = "a retry succeeds or it expires" if is_temporary(error) else "it expires"
            logger.warning("could not revoke lease %d, so its keys stay until %s: %s", self.id, outlook, error)
            if is_temporary(error):
                releases.retry(self.id)
