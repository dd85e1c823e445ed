"""Turns endpoints into addresses. A lookup has no timeout, so it runs on a thread that an attempt can leave behind."""

import os
import socket
from dataclasses import dataclass, field
from typing import Any

from ._clock import now
from ._endpoint import Endpoint
from ._runtime import Runtime
from ._threads import start_real_thread, unpatched

Address = tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]

# A lookup that takes longer is not waited for if the name's previous addresses are known.
SLOW_LOOKUP = 0.2
# Waiters poll for the result, which needs no descriptor and works in every runtime.
MIN_PAUSE = 0.001
MAX_PAUSE = 0.05


@dataclass
class _Lookup:
    began: float = field(default_factory=now)
    process: int = field(default_factory=os.getpid)
    is_done: bool = False
    error: str = "the name was not resolved in time"


class Resolver:
    """Attempts share the lookup in progress, and a late result serves the next. Thread-safe.

    It has no mutex, which a fork could leave locked. A race only costs a second lookup.
    """

    def __init__(self, endpoints: list[Endpoint]) -> None:
        self._addresses = {endpoint: _literal(endpoint) for endpoint in endpoints}
        self._names = [endpoint for endpoint in endpoints if not self._addresses[endpoint]]
        self._lookups: dict[Endpoint, _Lookup] = {}

    async def resolve(self, endpoint: Endpoint, round_number: int, runtime: Runtime, deadline: float) -> list[Address]:
        """Each round of failures begins with the next address."""
        if endpoint not in self._names:
            return self._addresses[endpoint]
        lookup = self._join(endpoint)
        # At least half of the attempt is left for connecting.
        await _wait(lookup, runtime, min(lookup.began + SLOW_LOOKUP, (now() + deadline) / 2))
        if not lookup.is_done and not self._addresses[endpoint]:
            # The other names are probably as slow, and the next attempt will need one of them.
            for name in self._names:
                if name != endpoint and not self._addresses[name]:
                    self._join(name)
            await _wait(lookup, runtime, deadline)
        if addresses := self._addresses[endpoint]:
            return _rotated(addresses, round_number)
        raise ConnectionError(lookup.error)

    def prefer(self, endpoint: Endpoint, round_number: int, address: Address) -> None:
        """Makes this round begin with an address that works, so that no new connection waits for a dead one."""
        addresses = self._addresses[endpoint]
        if address in addresses and (steps := (addresses.index(address) - round_number) % len(addresses)):
            self._addresses[endpoint] = _rotated(addresses, steps)

    def _join(self, endpoint: Endpoint) -> _Lookup:
        lookup = self._lookups.get(endpoint)
        if lookup is None or lookup.is_done or lookup.process != os.getpid():
            lookup = self._start(endpoint)
            self._lookups[endpoint] = lookup
        return lookup

    def _start(self, endpoint: Endpoint) -> _Lookup:
        lookup = _Lookup()
        look_up = unpatched("socket", "getaddrinfo")

        def work() -> None:
            try:
                found = look_up(endpoint.host.encode(), endpoint.port, type=socket.SOCK_STREAM)
                # A name server may shuffle the same addresses.
                if set(found) != set(self._addresses[endpoint]):
                    self._addresses[endpoint] = found
            except OSError as error:
                # The previous addresses stay, so that the cluster is reachable while the name server is down.
                lookup.error = str(error)
            finally:
                lookup.is_done = True

        start_real_thread(work, "vikdb resolver")
        return lookup


async def _wait(lookup: _Lookup, runtime: Runtime, deadline: float) -> None:
    while not lookup.is_done and (rest := deadline - now()) > 0:
        pause = min(max((now() - lookup.began) / 4, MIN_PAUSE), MAX_PAUSE)
        await runtime.sleep(min(pause, rest))


def _rotated(addresses: list[Address], steps: int) -> list[Address]:
    first = steps % len(addresses)
    return addresses[first:] + addresses[:first]


def _literal(endpoint: Endpoint) -> list[Address]:
    """Empty if the host is a name."""
    family = socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET
    try:
        socket.inet_pton(family, endpoint.host)
    except OSError:
        return []
    return [(family, socket.SOCK_STREAM, 0, "", (endpoint.host, endpoint.port))]
