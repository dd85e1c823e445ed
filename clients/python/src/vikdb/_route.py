"""Where a client sends its next request: to which endpoint and, if that is a proxy, to which node behind it."""

import functools
import itertools
import math
import socket
import zlib
from dataclasses import dataclass, field, replace

from ._endpoint import Endpoint

# Every number of nodes up to seven divides it.
LABEL_COUNT = 420
MAX_SILENCE = 3.0
# A single endpoint may be a load balancer with this many nodes.
MIN_ROUND = 3


class SilenceTracker:
    """Adds up the waits of callers whose deadlines are too short to show that a node has failed."""

    def __init__(self) -> None:
        self._responded_at = -math.inf
        self._waiting_since = math.inf
        self._departures = 0

    def note_response(self, now: float) -> None:
        """Only one that a caller has received counts."""
        self._responded_at = now
        self._waiting_since = math.inf
        self._departures = 0

    def should_leave(self, began: float, now: float, limit: float, endpoints: int) -> bool:
        """Whether to leave the node, after a caller has waited for it in vain."""
        self._waiting_since = min(self._waiting_since, max(began, self._responded_at))
        # Once all nodes were left, the network is the likelier cause.
        rounds = self._departures // max(endpoints, MIN_ROUND)
        if now - self._waiting_since < (min(rounds, MAX_SILENCE) or limit):
            return False
        self._waiting_since = math.inf
        self._departures += 1
        return True


@dataclass
class Route:
    """What a client has learned about where to send requests.

    Attributes:
        position: The endpoint to try first.
        turn: Counts the failures that led here. A proxy takes another node for each turn.
        forward_until: Until then followers are asked to forward writes, because their redirects were of no use.
        history_start: No node had an earlier state than this at `history_searched_at`.
    """

    endpoints: list[Endpoint]
    position: int = 0
    turn: int = 0
    forward_until: float = 0
    history_start: int = 0
    history_searched_at: float = 0
    silence: SilenceTracker = field(default_factory=SilenceTracker, compare=False)

    @property
    def endpoints_in_turn(self) -> list[Endpoint]:
        return self.endpoints[self.position :] + self.endpoints[: self.position]

    def copy(self) -> "Route":
        return replace(self, silence=SilenceTracker())

    def is_at(self, position: int, turn: int) -> bool:
        return (self.position, self.turn) == (position, turn)

    def leave(self, position: int, turn: int) -> bool:
        """Like `move_past`, unless the client has moved on already. Returns whether it has moved now."""
        if is_current := self.is_at(position, turn):
            self.move_past(position, turn)
        return is_current

    def move_past(self, position: int, turn: int) -> None:
        self.position = (position + 1) % len(self.endpoints)
        self.turn = turn + 1

    def headers(self, turn: int) -> dict[str, str]:
        # Several endpoints are usually the nodes themselves, which have no use for it.
        if turn == 0 and len(self.endpoints) > 1:
            return {}
        return {"Vik-Route": label((_first_turn() + turn) % LABEL_COUNT)}


@functools.cache
def label(number: int) -> str:
    """The first integer that nginx's `hash` turns into this number, modulo LABEL_COUNT.

    nginx takes the remainder by its number of servers, so consecutive labels lead to consecutive nodes. Arbitrary ones
    would send every third retry back to the node that has just failed.
    """
    labels = map(str, itertools.count())
    return next(text for text in labels if (zlib.crc32(text.encode()) >> 16 & 0x7FFF) % LABEL_COUNT == number)


@functools.cache
def _first_turn() -> int:
    """Spreads machines over the nodes."""
    return zlib.crc32(socket.gethostname().encode(errors="replace"))
