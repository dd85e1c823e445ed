"""The client for asyncio."""

from collections.abc import Iterable

from ._arguments import Data, Duration
from ._lease import AsyncLease, LeaseRecipe
from ._lock import AsyncLock, LockRecipe
from ._mirror import AsyncMirror, MirrorRecipe
from ._operations import Operations
from ._registration import AsyncRegistration, RegistrationRecipe
from ._router import Router
from ._runtime import AsyncioRuntime
from ._settings import FilePath, Settings, Token


class AsyncClient(Operations):
    """The twin of `Client` for asyncio, with the same arguments. Share it among the tasks of one loop at a time.

    Up to 64 requests are in flight, and others wait their turn. A cancelled write may still take effect.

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
    ) -> None:
        settings = Settings(endpoints, timeout, Token(token, token_file), ca_file, cert_file, key_file)
        super().__init__(Router(settings, AsyncioRuntime()))

    def lock(
        self, name: Data, *, ttl: Duration = 30, wait: Duration | None = None, value: Data | None = None
    ) -> AsyncLock:
        """See `Client.lock`. A loss also cancels the block. Renewals run on your loop, so do not block it."""
        return AsyncLock(LockRecipe(self._router, name, ttl, wait, value))

    def register(self, key: Data, value: Data, *, ttl: Duration = 30) -> AsyncRegistration:
        """See `Client.register`."""
        return AsyncRegistration(RegistrationRecipe(self._router, key, value, ttl))

    def mirror(self, prefix: Data) -> AsyncMirror:
        """See `Client.mirror`."""
        return AsyncMirror(MirrorRecipe(self._router, prefix))

    def lease(self, ttl: Duration = 30) -> AsyncLease:
        """See `Client.lease`. A loss also cancels the block."""
        return AsyncLease(LeaseRecipe(self._router, ttl))

    async def close(self) -> None:
        """See `Client.close`."""
        self._router.pool.close()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    def __repr__(self) -> str:
        return f"AsyncClient({[str(endpoint) for endpoint in self._router.settings.endpoints]})"
