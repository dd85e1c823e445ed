"""The synchronous client."""

import functools
import inspect
import ssl
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterable
from types import GenericAlias
from typing import Any, Concatenate, ParamSpec, TypeVar, cast, get_args

from ._arguments import Data, Duration
from ._files import FilePath
from ._lease import Lease, LeaseRecipe
from ._lock import Lock, LockRecipe
from ._mirror import Mirror, MirrorRecipe, OnChange
from ._operations import Operations, Pages
from ._registration import Registration, RegistrationRecipe
from ._router import Router
from ._runtime import run_blocking
from ._session import Session
from ._settings import Settings
from ._token import Token
from ._watch import Watch

P = ParamSpec("P")
T = TypeVar("T")


def _describe(function: Callable[..., object], method: Callable[..., object], result: object) -> None:
    """Unlike `functools.wraps`, this leaves no link to the method, through which `Mock` would find a coroutine."""
    functools.update_wrapper(function, method, assigned=("__name__", "__doc__"), updated=())
    del function.__dict__["__wrapped__"]
    function.__qualname__ = f"Client.{method.__name__}"
    function.__annotations__ = method.__annotations__ | {"return": result}
    function.__dict__["__signature__"] = inspect.signature(method).replace(return_annotation=result)


def _blocking(
    method: Callable[Concatenate[Operations, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["Client", P], T]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run_blocking(method(Operations(self._router), *args, **kwargs))

    _describe(call, method, method.__annotations__["return"])
    return call


class _BlockingPages(Operations):
    """Resumes a coroutine only for each page. Doing so for each item would cost as much as parsing it."""

    def _items_of(self, pages: Pages[T]) -> Generator[T, None, None]:  # type: ignore[override]
        try:
            while True:
                yield from run_blocking(pages.asend(None))
        except StopAsyncIteration:
            return
        finally:
            run_blocking(pages.aclose())


def _blocking_generator(
    method: Callable[Concatenate[Operations, P], AsyncGenerator[T, None]],
) -> Callable[Concatenate["Client", P], Generator[T, None, None]]:
    def call(self: "Client", /, *args: P.args, **kwargs: P.kwargs) -> Generator[T, None, None]:
        return cast(Generator[T, None, None], method(_BlockingPages(self._router), *args, **kwargs))

    item = get_args(method.__annotations__["return"])[0]
    _describe(call, method, GenericAlias(Generator, (item, None, None)))
    return call


class Client:
    """A client for a VikDB cluster. Create one and share it among threads or greenlets; a forked child may too.

    It connects on first use, follows the leader, and retries at other nodes until `timeout`. A retried write is applied
    only once. Keys and values are str or bytes, and durations are seconds or a timedelta.

    Its locks, leases, registrations and mirrors share up to four threads, which end after five idle seconds.

    Args:
        endpoints: URLs such as "http://node1:8080". List every node, or one load balancer: no other address is ever
            contacted. By default VIKDB_ENDPOINTS, or else http://localhost:8080.
        timeout: The limit for each request, including its retries. At most ten minutes.
        token: By default VIKDB_TOKEN.
        token_file: A file with the token, whose replacement is noticed within ten seconds.
            By default VIKDB_TOKEN_FILE.
        ca_file: The CAs for https endpoints, in PEM format. By default VIKDB_TLS_CA_FILE, or else the system's.
        cert_file: A client certificate. By default VIKDB_TLS_CERT_FILE.
        key_file: Its private key. By default VIKDB_TLS_KEY_FILE. New connections notice when these files change.
        ssl_context: Your own TLS settings, instead of those three files and their variables.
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
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        settings = Settings(endpoints, timeout, Token(token, token_file), ca_file, cert_file, key_file, ssl_context)
        self._session = Session(settings, is_blocking=True)

    @property
    def _router(self) -> Router:
        return self._session.effective.router

    get = _blocking(Operations.get)
    put = _blocking(Operations.put)
    put_many = _blocking(Operations.put_many)
    update = _blocking(Operations.update)
    delete = _blocking(Operations.delete)
    delete_prefix = _blocking(Operations.delete_prefix)
    increment = _blocking(Operations.increment)
    touch = _blocking(Operations.touch)
    transaction = _blocking(Operations.transaction)
    scan = _blocking_generator(Operations.scan)
    history = _blocking_generator(Operations.history)
    grant_lease = _blocking(Operations.grant_lease)
    renew_lease = _blocking(Operations.renew_lease)
    revoke_lease = _blocking(Operations.revoke_lease)
    lease_keys = _blocking(Operations.lease_keys)

    def watch(
        self,
        key: Data | None = None,
        *,
        prefix: Data | None = None,
        after: int | str | None = None,
        timeout: Duration | None = None,
    ) -> Watch:
        """Yields every change to a key, or to the keys with a prefix, once and in order, until it is closed.

        It waits out any outage, and logs a warning if that lasts. Raises Gone if the cluster no longer has the next
        change, or was restored. `mirror` recovers from both.

        Args:
            after: The version of a recent write, or the `position` of a change. By default the watch begins with this
                call, which then waits for a node.
            timeout: Raise TimeoutError after waiting this long for a change. You can then go on, and miss nothing.
                Until a node has accepted the watch, the client's own timeout applies instead.
        """
        return Watch(self._session.effective, key, prefix, after, timeout)

    def lock(self, name: Data, *, ttl: Duration = 30, wait: Duration | None = None, value: Data | None = None) -> Lock:
        """A cluster-wide lock for a `with` block, or for `acquire` and `release`. `vikdb lock` takes the same.

        Waiters get it in order of arrival; those of one client join that queue one at a time. It is not reentrant. It
        is also an election. Work only while `held` is true; after a loss, leaving the block raises LockLost. A process
        can be paused right after it has checked, so guard writes with the condition
        `txn.version(name, "==", lock.fence)`, or with a resource that rejects older fences.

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
        session = self._session.effective
        return Lock(LockRecipe(session, name, ttl, wait, value), session.background)

    def register(self, key: Data, value: Data, *, ttl: Duration = 30, wait: Duration | None = None) -> Registration:
        """Keeps a key present during a `with` block, or from `start` to `close`.

        If this process dies, the key stays for at most `ttl`. It is stored again if it is deleted or its lease is lost,
        but not when someone else overwrites it. The token must allow reading and writing it. If it loses a right later,
        the client warns and keeps trying.

        It replaces an existing key that has a lease or a TTL, and raises ConditionFailed for a permanent one.

        Args:
            wait: How long to wait out an outage before the block begins, as for `lock`; by default for ever.
        """
        session = self._session.effective
        return Registration(RegistrationRecipe(session, key, value, ttl, wait), session.background)

    def mirror(self, prefix: Data, *, on_change: OnChange | None = None, wait: Duration | None = None) -> Mirror:
        """A local copy of the keys with a prefix, which is up to date in a `with` block, or from `start` to `close`.

        Entering waits for the first complete state. After that it resumes after any failure, even a restore of the
        cluster; meanwhile it keeps the last state, its `age` grows, and it logs a warning if that lasts.

        Args:
            on_change: Called with the first snapshot before the mirror opens, and after each change on a thread of its
                own. If it is slow, it skips to the newest state. Only the first call's exception is raised;
                later ones are logged.
            wait: How long to wait out an outage before the first state, as for `lock`; by default for ever.
        """
        session = self._session.effective
        return Mirror(MirrorRecipe(session.block_router, prefix, on_change, wait), session.background)

    def lease(self, ttl: Duration = 30) -> Lease:
        """A lease that is renewed during a `with` block, and revoked at its end. After a loss that raises LeaseLost."""
        session = self._session.effective
        return Lease(LeaseRecipe(session, ttl), session.background)

    def close(self) -> None:
        """Ends the watches, idle threads and idle connections, and stops retrying releases that have failed.

        Locks, leases, registrations and mirrors stay open.
        """
        self._session.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def __del__(self) -> None:
        # A program that creates a client for each lock must not pile up idle threads.
        if hasattr(self, "_session"):
            self._session.abandon()

    def __repr__(self) -> str:
        return f"Client({[str(endpoint) for endpoint in self._session.router.settings.endpoints]})"
