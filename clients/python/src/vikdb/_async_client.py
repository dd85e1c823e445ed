"""The client for asyncio."""

import ssl
from collections.abc import Iterable

from ._arguments import Data, Duration
from ._files import FilePath
from ._lease import AsyncLease, LeaseRecipe
from ._lock import AsyncLock, LockRecipe
from ._mirror import AsyncMirror, MirrorRecipe, OnChange
from ._operations import Operations
from ._registration import AsyncRegistration, RegistrationRecipe
from ._router import Router
from ._session import Session
from ._settings import Settings
from ._token import Token
from ._watch import AsyncWatch


class AsyncClient(Operations):
    """The twin of `Client` for asyncio, with the same arguments. Share it among the tasks of one loop at a time.

    Gets and small writes that wait at the same time travel in one request, but each keeps its own result and version.
    Up to 1,024 such calls and 64 requests are in flight. Others wait their turn, but renewals never wait for them. A
    cancelled write may still take effect.

    Each `async with` block has a background task. Cancelling all tasks, as the end of `asyncio.run` does, ends its
    renewals and updates, but releases nothing before the block ends. A lock or lease then counts as lost, and its block
    is cancelled only when the lease is about to expire.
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
        self._session = Session(settings, is_blocking=False)

    @property
    def _router(self) -> Router:
        return self._session.effective.router

    def watch(
        self,
        key: Data | None = None,
        *,
        prefix: Data | None = None,
        after: int | str | None = None,
        timeout: Duration | None = None,
    ) -> AsyncWatch:
        """See `Client.watch`. A wait that is cancelled, as by `asyncio.wait_for`, loses nothing either.

        Without `after`, it begins when its `async with` block or its iteration does.
        """
        return AsyncWatch(self._session.effective, key, prefix, after, timeout)

    def lock(
        self, name: Data, *, ttl: Duration = 30, wait: Duration | None = None, value: Data | None = None
    ) -> AsyncLock:
        """See `Client.lock`. A loss also cancels the block. Renewals continue while your loop is busy."""
        return AsyncLock(LockRecipe(self._session.effective, name, ttl, wait, value))

    def register(
        self, key: Data, value: Data, *, ttl: Duration = 30, wait: Duration | None = None
    ) -> AsyncRegistration:
        """See `Client.register`."""
        return AsyncRegistration(RegistrationRecipe(self._session.effective, key, value, ttl, wait))

    def mirror(self, prefix: Data, *, on_change: OnChange | None = None, wait: Duration | None = None) -> AsyncMirror:
        """See `Client.mirror`. An async `on_change` runs as a task, and a plain function on another thread."""
        return AsyncMirror(MirrorRecipe(self._router, prefix, on_change, wait))

    def lease(self, ttl: Duration = 30) -> AsyncLease:
        """See `Client.lease`. A loss also cancels the block."""
        return AsyncLease(LeaseRecipe(self._session.effective, ttl))

    async def close(self) -> None:
        """See `Client.close`."""
        self._session.close()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def __del__(self) -> None:
        # A program that creates a client for each lock must not pile up idle threads.
        if hasattr(self, "_session"):
            self._session.abandon()

    def __repr__(self) -> str:
        return f"AsyncClient({[str(endpoint) for endpoint in self._session.router.settings.endpoints]})"
