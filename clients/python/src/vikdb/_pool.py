"""The connections that a client keeps between requests."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from ._clock import now
from ._connection import Connection, Phase
from ._endpoint import Endpoint
from ._route import MAX_SILENCE

T = TypeVar("T")

MAX_IDLE_CONNECTIONS = 64
MAX_ABANDONED_CONNECTIONS = 16


@dataclass
class _Abandoned:
    connection: Connection
    deadline: float
    on_failure: Callable[[], bool]


class Pool:
    """Idle connections. One in use is not in here, so an interrupted request has nothing to give back.

    It has no mutex, which a fork could leave locked: the operations of a deque are atomic.
    """

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self._idle = {endpoint: deque[Connection]() for endpoint in endpoints}
        self._abandoned = deque[_Abandoned]()
        # Closed one per request. All at once, they could take a renewal's time while other threads compute.
        self._discarded = deque[Connection]()

    def take(self, endpoint: Endpoint) -> Connection | None:
        connection = _pop(self._idle[endpoint])
        if connection is None or connection.is_usable:
            return connection
        connection.close()
        # The others are older still.
        self.discard(endpoint)
        return None

    def give_back(self, connection: Connection) -> None:
        idle = self._idle[connection.endpoint]
        if connection.finish() and len(idle) < MAX_IDLE_CONNECTIONS:
            idle.append(connection)
        else:
            connection.close()
        if self._discarded and (discarded := _pop(self._discarded)):
            discarded.close()

    def abandon(self, connection: Connection, on_failure: Callable[[], bool]) -> None:
        """Keeps a connection whose caller has stopped waiting. `review_abandoned` continues with it.

        `on_failure` is called if its node does not respond after all, and returns whether to distrust that.
        """
        if connection.phase is Phase.SENDING or len(self._abandoned) >= MAX_ABANDONED_CONNECTIONS:
            connection.close()
        else:
            self._abandoned.appendleft(_Abandoned(connection, now() + MAX_SILENCE, on_failure))

    def review_abandoned(self) -> None:
        for _ in range(len(self._abandoned)):
            if abandoned := _pop(self._abandoned):
                self._review(abandoned)

    def _review(self, abandoned: _Abandoned) -> None:
        connection = abandoned.connection
        try:
            has_responded = connection.catch_up()
            if not has_responded and now() < abandoned.deadline:
                self._abandoned.appendleft(abandoned)
                return
        except OSError:
            has_responded = False
        if has_responded:
            self.give_back(connection)
            return
        connection.close()
        if abandoned.on_failure():
            self.discard(connection.endpoint)

    def evict_one(self) -> bool:
        """Frees a descriptor. Returns whether there was one to free."""
        if abandoned := _pop(self._abandoned):
            self._discarded.append(abandoned.connection)
        for connections in (self._discarded, *self._idle.values()):
            if connection := _pop(connections):
                connection.close()
                return True
        return False

    def discard(self, endpoint: Endpoint) -> None:
        while connection := _pop(self._idle[endpoint]):
            self._discarded.append(connection)

    def close(self) -> None:
        while self.evict_one():
            pass

    def __del__(self) -> None:
        # Ctrl-C may have interrupted `__init__`.
        if hasattr(self, "_discarded"):
            self.close()


def _pop(items: deque[T]) -> T | None:
    try:
        return items.pop()
    except IndexError:
        return None
