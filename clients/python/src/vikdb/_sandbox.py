"""Keeps a test that uses `vikdb_cluster` away from the cluster that the developer's environment names.

Setting the variables is not enough, because a client at a module's top level has read them long before.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._session import Session


class Sandbox:
    """While it is `current`, clients that were configured by the environment before it use these endpoints instead.

    Without endpoints, as before and after the test's cluster runs, all such clients raise.
    """

    def __init__(self, endpoints: list[str] | None) -> None:
        self._endpoints = endpoints
        self._stand_ins: dict[Session, Session] = {}

    @property
    def has_nodes(self) -> bool:
        return self._endpoints is not None

    def stand_in(self, session: "Session", create: Callable[[list[str]], "Session"]) -> "Session":
        if self._endpoints is None:
            raise RuntimeError(
                "a test uses vikdb_cluster, which is not running now, so the call would reach a real cluster: "
                "add vikdb_cluster to the arguments of the fixture that makes it, and give that fixture function scope"
            )
        return self._stand_ins.get(session) or self._stand_ins.setdefault(session, create(self._endpoints))

    def close_stand_in(self, session: "Session") -> None:
        if stand_in := self._stand_ins.get(session):
            stand_in.close()

    def close(self) -> None:
        for stand_in in self._stand_ins.copy().values():
            stand_in.close()

    def admits(self, birthplace: "Sandbox | None") -> bool:
        """Whether a client that read the environment in that sandbox may go where the environment told it to."""
        return birthplace is self and self.has_nodes


current: Sandbox | None = None
