"""Decides which claims to confirm when, and in which batches. It has no I/O, clock or thread.

A claim is what a holder must have the cluster confirm again and again: that its lease lives, or that its lock's key is
unchanged. docs/lock-protocol.md has the rules, which `ClaimSchedule` of the Swift client follows too.
"""

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar

S = TypeVar("S")

# This part of its ttl after the last confirmation, a claim is lost. A block that is still running needs time to stop.
GIVE_UP = 0.79
# The limit for active batches, and also for stalled ones.
MAX_BATCHES = 8
MIN_PAUSE = 0.025
MAX_PAUSE = 1.0


@dataclass(frozen=True)
class Policy:
    """What differs between the kinds of claims.

    Attributes:
        interval: The part of the ttl between confirmations.
        silence: The part of the ttl for which a node may be silent before another is tried too.
        failure: Why a claim is lost if it is not confirmed.
    """

    interval: float
    silence: float
    max_batch_size: int
    failure: str


class Claim(Generic[S]):
    """Only its schedule changes it, but any thread may read it.

    Attributes:
        confirmed_at: When the last successful request was sent. The cluster cannot have acted on it earlier.
        on_loss: Called on the schedule's thread, so it must neither block nor run the application's code.
    """

    def __init__(self, subject: S, ttl: float, confirmed_at: float, policy: Policy) -> None:
        self.subject = subject
        self.ttl = ttl
        self.policy = policy
        self.loss: str | None = None
        self.on_loss: Callable[[], None] = lambda: None
        self._doubted_at = -math.inf
        self.confirm(confirmed_at)

    def time_at(self, fraction: float) -> float:
        return self.confirmed_at + fraction * self.ttl

    @property
    def timeout_reason(self) -> str:
        return f"{self.policy.failure} " + (f"({self.denial})" if self.denial else "in time")

    def confirm(self, sent: float) -> None:
        self.confirmed_at: float = sent
        self.due_at = self.time_at(self.policy.interval) if sent >= self._doubted_at else sent
        self.max_batch_size = self.policy.max_batch_size
        self.failures = 0
        self.denial: str | None = None

    def doubt(self, now: float) -> None:
        """Makes it due until a request that is sent from now on confirms it."""
        self._doubted_at = now
        self.due_at = min(self.due_at, now)

    def lose(self, reason: str) -> None:
        if self.loss is None:
            self.loss = reason
            self.on_loss()


@dataclass(eq=False)
class Batch(Generic[S]):
    """The claims of one request."""

    claims: list[Claim[S]]
    sent: float
    is_stalled: bool = False

    @property
    def unsettled(self) -> list[Claim[S]]:
        return [claim for claim in self.claims if claim.loss is None and claim.confirmed_at < self.sent]


class Schedule(Generic[S]):
    """After `advance`, exactly the requests in `batches` must be in flight."""

    def __init__(self) -> None:
        self.batches: list[Batch[S]] = []

    def advance(self, claims: set[Claim[S]], now: float) -> float:
        """Takes the claims that are held. Returns when to call it again, unless a request ends or stalls sooner."""
        for claim in claims:
            _expire(claim, now)
        held = {claim for claim in claims if claim.loss is None}
        self.batches = [batch for batch in self.batches if not held.isdisjoint(batch.unsettled)]
        active = [batch for batch in self.batches if not batch.is_stalled]
        idle = held.difference(*(batch.unsettled for batch in active))
        for _, members in zip(range(MAX_BATCHES - len(active)), _group(idle, now), strict=False):
            self.batches.append(Batch(members, now))
            idle.difference_update(members)
        deadlines = [claim.time_at(GIVE_UP) for claim in held]
        return min(deadlines + [claim.due_at for claim in idle if claim.due_at > now], default=math.inf)

    def finish(self, batch: Batch[S], verdicts: Mapping[Claim[S], str | None], now: float) -> None:
        """A verdict is None for a confirmation, or the reason for a loss. Claims without one get smaller batches."""
        for claim, loss in verdicts.items():
            _expire(claim, now)
            if loss:
                claim.lose(loss)
            elif claim.loss is None and batch.sent > claim.confirmed_at:
                claim.confirm(batch.sent)
        self.fail(batch, now, splits=True)

    def fail(self, batch: Batch[S], now: float, *, splits: bool, denial: str | None = None) -> None:
        """Pass `splits` if a single claim, or their number, may be the cause."""
        self.batches = [other for other in self.batches if other is not batch]
        for claim in batch.unsettled:
            claim.due_at = now + min(MIN_PAUSE * 2 ** min(claim.failures, 10), MAX_PAUSE, claim.ttl / 10)
            claim.failures += 1
            claim.denial = denial or claim.denial
            if splits:
                _split(claim, batch)

    def stall(self, batch: Batch[S], now: float) -> None:
        """Its node is silent. The request continues beside a new one, because all nodes may be slow."""
        batch.is_stalled = True
        for claim in batch.unsettled:
            # One silent node may be frozen. At two, the cause may be a lease that is gone, and waits for the engine.
            if claim.failures:
                _split(claim, batch)
            claim.due_at = now
            claim.failures += 1
        stalled = [other for other in self.batches if other.is_stalled]
        # If all nodes are slow, the large and the old ones achieve the most.
        if len(stalled) > MAX_BATCHES:
            self.batches.remove(min(reversed(stalled), key=lambda other: len(other.unsettled)))


def _expire(claim: Claim[S], now: float) -> None:
    if now >= claim.time_at(GIVE_UP):
        claim.lose(claim.timeout_reason)


def _split(claim: Claim[S], batch: Batch[S]) -> None:
    claim.max_batch_size = min(claim.max_batch_size, math.ceil(len(batch.claims) / MAX_BATCHES))


def _group(claims: set[Claim[S]], now: float) -> Iterator[list[Claim[S]]]:
    """Larger batches come first, so that claims which keep failing do not hold up the others."""
    by_size: dict[int, list[Claim[S]]] = {}
    for claim in claims:
        # Those that are half due come along, and so fall into step with the others.
        if now >= claim.due_at or not claim.failures and now >= claim.time_at(claim.policy.interval / 2):
            by_size.setdefault(claim.max_batch_size, []).append(claim)
    for size in sorted(by_size, reverse=True):
        members = sorted(by_size[size], key=lambda claim: claim.due_at)
        for first in range(0, len(members), size):
            if members[first].due_at <= now:
                yield members[first : first + size]
