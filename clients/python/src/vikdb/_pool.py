"""The connections that a client keeps between requests."""

from collections import deque

from ._connection import Connection
from ._endpoint import Endpoint

MAX_IDLE_CONNECTIONS = 64


class Pool:
    """Idle connections. One in use is not in here, so an interrupted request has nothing to give back.

    It has no mutex, which a fork could leave locked: the operations of a deque are atomic.
    """

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self._idle = {endpoint: deque[Connection]() for endpoint in endpoints}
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

    def evict_one(self) -> bool:
        """Frees a descriptor. Returns whether there was one to free."""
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


def _pop(connections: deque[Connection]) -> Connection | None:
    try:
        return connections.pop()
    except IndexError:
        return None
