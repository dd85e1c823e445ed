"""Decides where each attempt at a request goes, how long it may take, and when to give up. It has no I/O or clock.

docs/client-rules.md has the rules that all clients share.
"""

import random
from dataclasses import dataclass

from ._arguments import with_parameter
from ._endpoint import Endpoint
from ._errors import Error, Gone, Unavailable
from ._messages import Request, Response
from ._route import Route
from ._slots import give_back, take_slot

# However short the timeout, a node is not given up for another sooner than this.
MIN_SILENCE = 0.5
# How long callers may give up on a node, without any response in between, before the client leaves it.
SUSPICIOUS_SILENCE = 0.1
FORWARDING_TIME = 60.0
# How often to connect again at once, to reach another node behind a load balancer. If that picks at random, it misses
# one of three nodes twice in a million searches, and one of five once in a thousand.
MAX_REDIALS = 32
# The cluster remembers an idempotency key for ten minutes at least, which leaves the last attempt one to arrive.
MAX_RETRY_TIME = 540.0


class Backoff:
    """Pauses that double up to a second. They have jitter, so that clients do not all return at once."""

    def __init__(self) -> None:
        self._pause = 0.025

    def next(self) -> float:
        self._pause = min(2 * self._pause, 1.0)
        return self._pause * random.uniform(0.75, 1)


@dataclass
class Attempt:
    """One exchange with one node, which may be silent for `silence` seconds at a time.

    Attributes:
        is_brief: Whether the call's whole timeout is shorter than that, and so is no measure of the node.
        forwarding: For a write of keys, the target's parameter `forward`.
        was_idle: Whether its connection came from the pool. A new one that is slow says nothing against the others.
    """

    endpoint: Endpoint
    target: str
    headers: dict[str, str]
    silence: float
    turn: int
    needs_new_connection: bool = False
    is_brief: bool = False
    forwarding: str = ""
    was_idle: bool = False
    was_sent: bool = False


class Call:
    """The attempts at one request. Endpoints are tried in turn, with a pause after each round.

    Report the end of each attempt to `accept`, `fail`, `postpone`, `abandon` or `time_out`, then wait for `pause`. The
    first two raise the request's error when there is no point in another attempt, and `begin` does when there is no
    time for one. Call `end` once, whatever the outcome.
    """

    def __init__(self, request: Request, route: Route, now: float, timeout: float, max_silence: float) -> None:
        self.deadline = now + timeout
        self._request = request
        self._route = route
        self._position = route.position
        self._turn = route.turn if request.turn is None else request.turn
        self.silence = min(max_silence, max(timeout / 4, MIN_SILENCE))
        self._slot = take_slot() if request.writes_keys and not request.idempotency_key else None
        self._idempotency_key = self._slot.next_key() if self._slot else request.idempotency_key
        self._began = now
        self._backoff = Backoff()
        self._failures = 0
        self._redials = 0
        self._owes_pause = False
        self._retry_after = 0.0
        # The positions that have redirected or failed, and those among them that asking again would not change.
        self._tried: set[int] = set()
        self._hopeless: set[int] = set()
        self._is_forwarded = False
        self._may_be_applied = False
        # When the first attempt began that may have been applied.
        self._open_since = now
        self._reason = "timed out before the request was sent"
        # A node's own explanation is more useful than the news that another node is down.
        self._rejection: Error | None = None

    def begin(self, now: float) -> Attempt:
        if not self._may_be_applied:
            self._open_since = now
        if now >= self.deadline or self._request.writes_keys and now - self._open_since >= MAX_RETRY_TIME:
            raise self._final_error()
        self._began = now
        target = self._request.target
        headers = self._request.headers | self._route.headers(self._turn)
        silence = self.silence + self._request.poll_time
        forwarding = ""
        if self._request.writes_keys:
            # A single endpoint may be a load balancer.
            self._is_forwarded = len(self._route.endpoints) == 1 or now < self._route.forward_until
            forwarding = "forward=true" if self._is_forwarded else "forward=false"
            target = with_parameter(target, forwarding)
            if self._idempotency_key:
                headers["Idempotency-Key"] = self._idempotency_key
        is_brief = self._failures == 0 and self.deadline - now < self.silence
        return Attempt(self._endpoint, target, headers, silence, self._turn, self._redials > 0, is_brief, forwarding)

    def accept(self, response: Response, now: float) -> bool:
        """Returns whether the request has succeeded."""
        self._route.silence.note_response(now)
        if response.status == 304 or response.status == 200 and (response.fields or response.is_stream):
            return True
        if response.status == 307 or response.code == "leader_unreachable" and self._could_forward:
            self._redirect(Endpoint.of_redirect(response.headers.get("location", "")), now)
            return False
        error = response.to_error(self._endpoint)
        is_open = self._request.is_write and response.leaves_outcome_open
        if response.code == "gone" and self._request.reads_past:
            self._rejection = error
            if not (self._request.searches_balancer and self._redial()):
                self._move_on(is_hopeless=True)
        elif response.invites_retry:
            self._may_be_applied |= is_open
            if not isinstance(self._rejection, Gone):
                self._rejection = error
            if response.status == 429:
                self._retry_after = min(response.retry_after, self.silence)
            # Every other node would send a write back to this one.
            if response.status == 429 and self._request.is_write:
                self._owes_pause = True
            else:
                self._move_on()
        else:
            if response.code == "idempotency_key_superseded":
                self._slot = None
            if response.status >= 500:
                self._route.move_past(self._position, self._turn)
            if is_open or self._may_be_applied and not response.is_verdict:
                error.outcome = "unknown"
            raise error
        return False

    def fail(self, reason: str, now: float, *, was_sent: bool, is_hopeless: bool = False) -> None:
        """The attempt got no complete response."""
        self._may_be_applied |= was_sent and self._request.is_write
        # An attempt that the deadline cut short says less than the one before it.
        if self._failures == 0 or now < self.deadline:
            self._reason = f"{self._endpoint}: {reason}"
        # The request itself may be slow, wherever it goes.
        if now - self._began >= self.silence:
            self.silence *= 2
        self._move_on(is_hopeless)

    def postpone(self, reason: str) -> None:
        """This process could not make the attempt, which says nothing about the node."""
        self._reason = reason
        self._owes_pause = True

    def follow_route(self) -> None:
        """After a wait in this process, during which others may have found a failed node."""
        self._position, self._turn = self._route.position, self._route.turn

    def abandon(self, now: float, limit: float = SUSPICIOUS_SILENCE) -> bool:
        """The caller was cancelled or interrupted during the attempt. Returns whether the node may be frozen."""
        route = self._route
        began = self._began + self._request.poll_time
        if not route.is_at(self._position, self._turn):
            return False
        should_leave = route.silence.should_leave(began, now, limit, len(route.endpoints))
        if should_leave:
            route.move_past(self._position, self._turn)
        return should_leave

    def time_out(self, reason: str, now: float, *, was_sent: bool) -> bool:
        """Like `abandon`, for a brief attempt at the call's deadline."""
        self._may_be_applied |= was_sent and self._request.is_write
        self._reason = f"{self._endpoint}: {reason}"
        return self.abandon(now, limit=0)

    def end(self) -> None:
        if self._slot:
            give_back(self._slot)

    def pause(self, now: float) -> float:
        if not self._owes_pause:
            return 0
        self._owes_pause = False
        pause, self._retry_after = self._retry_after + self._backoff.next(), 0
        return max(0, min(pause, self.deadline - now))

    @property
    def _endpoint(self) -> Endpoint:
        return self._route.endpoints[self._position]

    @property
    def _could_forward(self) -> bool:
        return self._request.writes_keys and not self._is_forwarded

    def _redirect(self, destination: Endpoint | None, now: float) -> None:
        """Only endpoints are contacted, so neither token nor data goes anywhere that the caller did not name."""
        self._tried.add(self._position)
        endpoints = self._route.endpoints
        if destination in endpoints and (position := endpoints.index(destination)) not in self._tried:
            self._position = position
            self._route.position = position
        elif self._could_forward:
            self._route.forward_until = now + FORWARDING_TIME
        else:
            self._reason = f"{self._endpoint} redirects to {destination}, which has failed or is not an endpoint"
            if self._request.is_write or destination in endpoints or not self._redial():
                self._move_on()

    def _redial(self) -> bool:
        """Only another node can serve the request, and the endpoint may be a load balancer. Returns whether to try."""
        self._redials += 1
        if self._redials > MAX_REDIALS:
            return False
        self._advance()
        return True

    def _advance(self) -> None:
        self._route.move_past(self._position, self._turn)
        self._position = (self._position + 1) % len(self._route.endpoints)
        self._turn += 1

    def _move_on(self, is_hopeless: bool = False) -> None:
        count = len(self._route.endpoints)
        self._tried.add(self._position)
        if is_hopeless:
            self._hopeless.add(self._position)
        self._advance()
        self._failures += 1
        self._owes_pause = self._failures % count == 0
        # A watch that gives up loses its place, so it waits for the nodes that are down. Other reads do not.
        has_asked_all = self._request.reads_past and not self._request.is_stream and len(self._tried) == count
        if len(self._hopeless) == count or self._hopeless and has_asked_all:
            raise self._final_error()

    def _final_error(self) -> Error:
        others = [str(endpoint) for endpoint in self._route.endpoints if str(endpoint) not in self._reason]
        error = self._rejection or Unavailable(
            self._reason + (f" (other endpoints: {', '.join(others)})" if others else "")
        )
        if self._may_be_applied:
            error.outcome = "unknown"
        return error
