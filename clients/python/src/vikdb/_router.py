"""Carries out the attempts that a `Call` chooses, over a pool of connections."""

import copy
import ssl
from collections import deque
from dataclasses import dataclass

from ._connection import Connection, Limit, rejects_certificate
from ._log import logger
from ._messages import Request, Response
from ._retry import MAX_SILENCE, Attempt, Call, Route
from ._runtime import MAX_CONCURRENT_REQUESTS, Runtime, now
from ._settings import Endpoint, Settings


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
        if connection.finish() and len(idle) < MAX_CONCURRENT_REQUESTS:
            idle.append(connection)
        else:
            connection.close()

    def close(self) -> None:
        for endpoint in self._idle:
            while connection := self._pop(endpoint):
                connection.close()

    def __del__(self) -> None:
        # Ctrl-C may have interrupted `__init__`.
        if hasattr(self, "_idle"):
            self.close()

    def _pop(self, endpoint: Endpoint) -> Connection | None:
        try:
            return self._idle[endpoint].pop()
        except IndexError:
            return None


@dataclass
class Contact:
    """Whether a node has ever responded to a client. Until then, its endpoints may simply be wrong."""

    is_made: bool = False


class Stream(Response):
    """A successful response whose body is still to be read."""

    def __init__(self, headers: dict[str, str], connection: Connection) -> None:
        super().__init__(200, headers)
        self.connection = connection


class Router:
    """Sends requests to whichever node can serve them. Threads, or the tasks of one loop, may share it."""

    def __init__(self, settings: Settings, runtime: Runtime) -> None:
        self.settings = settings
        self.runtime = runtime
        self.route = Route(settings.endpoints)
        self.pool = Pool(settings.endpoints)
        self.timeout = settings.timeout
        self.max_silence = MAX_SILENCE
        self.contact = Contact()

    def branch(
        self,
        *,
        endpoints: list[Endpoint] | None = None,
        timeout: float | None = None,
        max_silence: float | None = None,
        runtime: Runtime | None = None,
    ) -> "Router":
        """A router that differs in these respects.

        It shares the route unless it has its own endpoints, and the connections unless it has its own runtime.
        """
        router = copy.copy(self)
        router.timeout = timeout or self.timeout
        router.max_silence = max_silence or self.max_silence
        if endpoints:
            router.route = Route(endpoints)
        if runtime:
            router.runtime = runtime
            router.pool = Pool(self.settings.endpoints)
        return router

    async def open_stream(self, request: Request) -> Connection:
        """Returns a connection at the start of the body. The caller must close it."""
        response = await self.send(request)
        assert isinstance(response, Stream)
        return response.connection

    async def is_ready(self, endpoint: Endpoint, timeout: float) -> bool:
        """Whether this node responds, and is in touch with a leader."""
        attempt = Attempt(endpoint, "/readyz?allow_full_disk=true", {}, timeout)
        limit = Limit(timeout, now() + timeout)
        try:
            connection = await self._connect(endpoint, limit)
            response = await self._exchange(connection, Request("GET", attempt.target), attempt, limit)
        except OSError:
            return False
        return response.status < 500

    async def send(self, request: Request) -> Response:
        """Returns a successful response, or raises an Error."""
        call = Call(request, self.route, now(), self.timeout, self.max_silence)
        may_replace_token = True
        # Those ahead in the queue have earlier deadlines, so this wait ends in time.
        async with self.runtime.request_slot():
            while True:
                if pause := call.pause(now()):
                    await self.runtime.sleep(pause)
                attempt = call.begin(now())
                if token := self.settings.token.text:
                    attempt.headers["Authorization"] = "Bearer " + token
                limit = Limit(attempt.silence, call.deadline)
                connection = None
                try:
                    connection = await self._connect(attempt.endpoint, limit)
                    response = await self._exchange(connection, request, attempt, limit)
                except OSError as error:
                    logger.debug("a request to %s failed: %s", attempt.endpoint, error)
                    if rejects_certificate(error):
                        reason = f"the client certificate is missing or rejected: check cert_file ({error})"
                        call.fail(reason, now(), was_sent=False, is_hopeless=True)
                    else:
                        is_untrusted = isinstance(error, ssl.SSLCertVerificationError)
                        call.fail(str(error), now(), was_sent=connection is not None, is_hopeless=is_untrusted)
                    continue
                except BaseException:
                    call.abandon(now())
                    raise
                if response.fields or isinstance(response, Stream):
                    self.contact.is_made = True
                if response.status == 401 and may_replace_token and self.settings.token.replace(token):
                    may_replace_token = False
                elif call.accept(response, now()):
                    return response

    async def _connect(self, endpoint: Endpoint, limit: Limit) -> Connection:
        return self.pool.take(endpoint) or await Connection.open(endpoint, self.settings.tls, self.runtime, limit)

    async def _exchange(self, connection: Connection, request: Request, attempt: Attempt, limit: Limit) -> Response:
        try:
            await connection.send(request.method, attempt.target, attempt.headers, request.body, limit)
            status, headers = await connection.read_head(limit)
            if request.is_stream and status == 200:
                return Stream(headers, connection)
            body = await connection.read_body(limit)
        except BaseException:
            # The response may still arrive, and the next caller must not take it for its own.
            connection.close()
            raise
        self.pool.give_back(connection)
        return Response(status, headers, body)
