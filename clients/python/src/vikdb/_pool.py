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

    def take(self, endpoint: Endpoint) -> Connection | None:
        while connection := self._pop(endpoint):
            if connection.is_usable:
                return connection
            connection.close()
        return None

    def give_back(self, connection: Connection) -> None:
        idle = self._idle[connection.endpoint]
        if connection.finish() and len(idle) < MAX_IDLE_CONNECTIONS:
            idle.append(connection)
        else:
            connection.close()

    def evict_one(self) -> bool:
        """Frees a descriptor. Returns whether there was one to free."""
        for endpoint in self._idle:
            if connection := self._pop(endpoint):
                connection.close()
                return True
        return False

    def discard(self, endpoint: Endpoint) -> None:
        while connection := self._pop(endpoint):
            connection.close()

    def close(self) -> None:
        for endpoint in self._idle:
            self.discard(endpoint)

    def __del__(self) -> None:
        # Ctrl-C may have interrupted `__init__`.
        if hasattr(self, "_idle"):
            self.close()

    def _pop(self, endpoint: Endpoint) -> Connection | None:
        try:
            return self._idle[endpoint].pop()
        except IndexError:
            return None
