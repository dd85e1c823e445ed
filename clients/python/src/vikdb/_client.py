"""The synchronous client."""

import functools
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._arguments import Data, Duration
from ._lease import Lease, LeaseRecipe
from ._lock import Lock, LockRecipe
from ._mirror import Mirror, MirrorRecipe
from ._operations import Operations
from ._registration import Registration, RegistrationRecipe
from ._router import Router
from ._runtime import BlockingRuntime, run_blocking
from ._settings import FilePath, Settings, Token

P = ParamSpec("P")
T = TypeVar("T")


def _blocking(
    method: Callable[Concatenate[Operations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Client", P], T]:
    @functools.wraps(method)
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(method(self._operations, *args, **kwargs))

    return call


def _blocking_generator(
    method: Callable[Concatenate[Operations, P], AsyncGenerator[T, None]],
) -> Callable[Concatenate["Client", P], Generator[T, None, None]]:
    def iterate(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        try:
            while True:
                yield run_blocking(items.asend(None))
        except StopAsyncIteration:
            return
        finally:
            run_blocking(items.aclose())

    @functools.wraps(method)
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> Generator[T, None, None]:
        return iterate(method(self._operations, *args, **kwargs))

    return call


class Client:
    """A client for a VikDB cluster. Create one and share it among threads; a forked child may use it too.

    It connects on first use, follows the leader, and retries at other nodes until `timeout`. A retried write is applied
    only once. Keys and values are str or bytes, and durations are seconds or a timedelta.

    Args:
        endpoints: URLs such as "http://node1:8080". List every node, or one load balancer: no other address is ever
            contacted. By default VIKDB_ENDPOINTS, or else http://localhost:8080.
        timeout: The limit for each request, including its retries. At most ten minutes.
        token: By default VIKDB_TOKEN.
        token_file: A file with the token, which is read again when a node rejects it. By default VIKDB_TOKEN_FILE.
        ca_file: The CAs for https endpoints, in PEM format. By default VIKDB_TLS_CA_FILE, or else the system's.
        cert_file: A client certificate. By default VIKDB_TLS_CERT_FILE.
        key_file: Its private key. By default VIKDB_TLS_KEY_FILE.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str] | None = None,
        *,
        timeout: Duration = 10,
        token: str | None = None,
        token_file: FilePath | None = None,
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
    ) -> None:
        settings = Settings(endpoints, timeout, Token(token, token_file), ca_file, cert_file, key_file)
        self._router = Router(settings, BlockingRuntime())
        self._operations = Operations(self._router)

    get = _blocking(Operations.get)
    put = _blocking(Operations.put)
    delete = _blocking(Operations.delete)
    delete_prefix = _blocking(Operations.delete_prefix)
    increment = _blocking(Operations.increment)
    touch = _blocking(Operations.touch)
    transaction = _blocking(Operations.transaction)
    scan = _blocking_generator(Operations.scan)
    history = _blocking_generator(Operations.history)
    watch = _blocking_generator(Operations.watch)
    grant_lease = _blocking(Operations.grant_lease)
    renew_lease = _blocking(Operations.renew_lease)
    revoke_lease = _blocking(Operations.revoke_lease)
    lease_keys = _blocking(Operations.lease_keys)

    def lock(self, name: Data, *, ttl: Duration = 30, wait: Duration | None = None, value: Data | None = None) -> Lock:
        """A cluster-wide lock for a `with` block, the same that `vikdb lock` takes. It is also an election.

        Waiters get it in order of arrival. It is not reentrant. Work only while `held` is true; after a loss, leaving
        the block raises LockLost. A process can be paused right after it has checked, so guard writes with the
        condition `txn.version(name, "==", lock.fence)`, or with a resource that rejects older fences.

        If someone deletes or changes the key, `held` usually turns false at once. With a frozen follower, even behind
        a load balancer, it takes a tenth of the ttl, plus a twentieth for each read that goes to that node. A holder
        that cannot read its key at all gives up after 79 % of the ttl. The token must allow reading and writing it.

        Args:
            name: The key that stands for the lock.
            ttl: How long the lock stays held if this process dies.
            wait: How long to wait for another holder before raising LockHeld; by default for ever. Once a node has
                responded to this client, the wait outlasts outages. A request under way at its end may add `timeout`.
            value: The key's value, such as the leader's address. By default the host name and process id.
        """
        return Lock(LockRecipe(self._router, name, ttl, wait, value))

    def register(self, key: Data, value: Data, *, ttl: Duration = 30) -> Registration:
        """Keeps a key present during a `with` block, and for at most `ttl` after this process dies.

        The key is stored again if it is deleted or its lease is lost, but not when someone else overwrites it.
        The token must allow reading and writing it. If it loses a right later, the client warns and keeps trying.
        """
        return Registration(RegistrationRecipe(self._router, key, value, ttl))

    def mirror(self, prefix: Data) -> Mirror:
        """A local copy of the keys with a prefix, which stays up to date during a `with` block.

        Entering waits for the first complete state. After that it resumes after any failure, even a restore of the
        cluster; meanwhile it keeps the last state, and its `age` grows.
        """
        return Mirror(MirrorRecipe(self._router, prefix))

    def lease(self, ttl: Duration = 30) -> Lease:
        """A lease that is renewed during a `with` block, and revoked at its end. After a loss that raises LeaseLost."""
        return Lease(LeaseRecipe(self._router, ttl))

    def close(self) -> None:
        """Closes the idle connections. Blocks and watches close their own."""
        self._router.pool.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"Client({[str(endpoint) for endpoint in self._router.settings.endpoints]})"
