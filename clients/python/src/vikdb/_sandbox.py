"""Keeps a test that uses `vikdb_cluster` away from the cluster that the developer's environment names.

Setting the variables is not enough, because a client at a module's top level has read them long before.
"""

import secrets
from collections.abc import Callable
from typing import Protocol, TypeVar, cast

from ._endpoint import Endpoint


class Closable(Protocol):
    def close(self) -> None: ...


S = TypeVar("S", bound=Closable)


class Sandbox:
    """While it is `current`, clients that were configured by the environment before it use these endpoints instead.

    Without endpoints, as before and after the test's cluster runs, all such clients raise.

    `real` is what the environment named outside the test, which a program may have saved and may use at any time.
    """

    def __init__(self, endpoints: list[str] | None, real: set[Endpoint]) -> None:
        # Unlike a reference, it survives the pickling of a client.
        self.id = secrets.token_hex(8)
        self.endpoints = endpoints
        self._real = real
        self._stand_ins: dict[Closable, Closable] = {}

    def stand_in(self, session: S, create: Callable[[list[str]], S]) -> S:
        if self.endpoints is None:
            raise RuntimeError(
                "a test uses vikdb_cluster, which is not running now, so the call would reach a real cluster: "
                "add vikdb_cluster to the arguments of the fixture that makes it, and give that fixture function scope"
            )
        return cast(S, self._stand_ins.get(session) or self._stand_ins.setdefault(session, create(self.endpoints)))

    def close_stand_in(self, session: Closable) -> None:
        if stand_in := self._stand_ins.get(session):
            stand_in.close()

    def close(self) -> None:
        for stand_in in self._stand_ins.copy().values():
            stand_in.close()

    def is_real(self, endpoints: list[Endpoint]) -> bool:
        return not self._real.isdisjoint(endpoints)

    def allows_variable(self, endpoints: list[Endpoint]) -> bool:
        """A test may point the variable at its own server. Another machine's address comes from a file such as .env."""
        return not self.is_real(endpoints) and all(endpoint.is_loopback for endpoint in endpoints)

    def admits(self, birthplace: str | None, endpoints: list[Endpoint]) -> bool:
        """Whether a client that read the environment in that sandbox may go where the environment told it to."""
        return birthplace == self.id and self.endpoints is not None and self.allows_variable(endpoints)


current: Sandbox | None = None
# The URLs of all running `Cluster`s. They are never real, even if a fixture puts them into the environment.
test_node_urls: set[str] = set()


def are_test_nodes(endpoints: list[Endpoint]) -> bool:
    return bool(endpoints) and test_node_urls.issuperset(map(str, endpoints))
