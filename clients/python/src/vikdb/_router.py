"""Carries out the attempts that a `Call` chooses, over a pool of connections."""

import functools
import logging
import math
import ssl
from dataclasses import dataclass, replace

from ._clock import now
from ._connection import MIN_UPLOAD_BYTES, Connection, Limit, Phase, lacks_descriptors, rejects_certificate
from ._endpoint import Endpoint
from ._errors import Error, Gone, Unavailable
from ._groups import Group, Groups, MustGoAlone
from ._log import log
from ._messages import Request, Response, is_compressed
from ._pool import Pool
from ._resolver import Resolver
from ._retry import Attempt, Call
from ._route import MAX_SILENCE, Route
from ._runtime import AsyncioRuntime, Runtime
from ._settings import Settings
from ._token import MAX_TOKEN_CHANGES
from ._turnstile import Lane, Turnstile

BEHIND_OTHERS = "timed out behind this client's other requests, before the request was sent"


@dataclass
class Contact:
    """Whether a node has ever responded to a client. Until then, its endpoints may simply be wrong."""

    is_made: bool = False
    # Whether its only endpoint may be a load balancer; None until that matters.
    may_be_balanced: bool | None = None
    # When the lease of a block was last revoked.
    last_revocation: float = 0.0


class Stream(Response):
    """A successful response whose body is still to be read."""

    is_stream = True
    token: str | None = None

    def __init__(self, headers: dict[str, str], connection: Connection) -> None:
        super().__init__(200, headers)
        self.connection = connection


class Router:
    """Sends requests to whichever node can serve them. Threads, or the tasks of one loop, may share it."""

    def __init__(self, settings: Settings, runtime: Runtime) -> None:
        self.settings = settings
        self.runtime = runtime
        self.route = Route(settings.endpoints)
        self.timeout = settings.timeout
        self.max_silence = MAX_SILENCE
        self.contact = Contact()
        self._resolver = Resolver(settings.endpoints)
        self._pool = Pool(settings.endpoints)
        # For what keeps or ends a lease. Nothing else takes these, so they are there when descriptors have run out.
        self._reserve = Pool(settings.endpoints)
        self._uses_reserve = False
        # None if nothing limits the requests but the number of threads, or a place that the caller holds.
        self._lane = Lane.CALLS if isinstance(runtime, AsyncioRuntime) else None
        self._groups = Groups()

    def branch(
        self,
        *,
        route: Route | None = None,
        timeout: float | None = None,
        max_silence: float | None = None,
        runtime: Runtime | None = None,
        lane: Lane | None = None,
        uses_reserve: bool = False,
    ) -> "Router":
        """A router that differs in these respects, and shares all else."""
        router = self._copy()
        router.route = route or self.route
        router.timeout = timeout or self.timeout
        router.max_silence = max_silence or self.max_silence
        router.runtime = runtime or self.runtime
        router._lane = lane or self._lane
        router._uses_reserve = uses_reserve or self._uses_reserve
        return router

    def _copy(self) -> "Router":
        """A lock needs seven, and `copy.copy` is several times as slow."""
        router = Router.__new__(Router)
        router.__dict__.update(self.__dict__)
        return router

    def for_another_thread(self) -> "Router":
        """A router for a loop on another thread. It has its own connections, because gevent's belong to one thread."""
        router = self.branch(runtime=AsyncioRuntime())
        router._pool = Pool(self.settings.endpoints)
        router._reserve = Pool(self.settings.endpoints)
        return router

    @property
    def asyncio(self) -> AsyncioRuntime:
        assert isinstance(self.runtime, AsyncioRuntime)
        return self.runtime

    def without_lane(self) -> "Router":
        """For a caller that holds a place for all its requests."""
        router = self._copy()
        router._lane = None
        return router

    async def take_place(self, lane: Lane) -> Turnstile:
        """Waits for at most `timeout`. The caller must leave the turnstile."""
        turnstile = self.asyncio.lane(lane)
        if not await turnstile.enter(now() + self.timeout):
            raise Unavailable(BEHIND_OTHERS)
        return turnstile

    def close(self) -> None:
        self._pool.close()
        self._reserve.close()

    def distrust(self, endpoint: Endpoint) -> None:
        """After a failure. Behind a load balancer, idle connections may lead to the same node, but a new one won't."""
        self._pool.discard(endpoint)
        self._reserve.discard(endpoint)

    async def open_stream(self, request: Request) -> Stream:
        """Its connection is at the start of the body. The caller must close that."""
        response = await self.send(request)
        assert isinstance(response, Stream)
        return response

    async def is_ready(self, stream: Stream, timeout: float) -> bool:
        """Whether the node of this stream responds, and is in touch with a leader."""
        headers = self.route.headers(stream.turn)
        attempt = Attempt(stream.connection.endpoint, "/readyz?allow_full_disk=true", headers, timeout, stream.turn)
        limit = Limit(timeout, now() + timeout)
        try:
            connection = await self._connect(attempt, limit)
            response = await self._exchange(connection, Request("GET", attempt.target), attempt, limit)
        except OSError:
            return False
        return response.status < 500

    async def send(self, request: Request) -> Response:
        """Returns a successful response, or raises an Error."""
        began = now()
        try:
            return await self._send(request, began)
        except Gone:
            if not request.reads_past or not await self._may_be_balanced(began):
                raise
        return await self._send(replace(request, searches_balancer=True), began)

    async def _may_be_balanced(self, began: float) -> bool:
        endpoint, *others = self.route.endpoints
        if others:
            return False
        if self.contact.may_be_balanced is None:
            try:
                status = await self._send(Request("GET", "/cluster/status"), began)
            except Error:
                return True
            self.contact.may_be_balanced = not endpoint.leads_to_one_node(status.fields)
        return self.contact.may_be_balanced

    async def _send(self, request: Request, began: float) -> Response:
        # Blocks have other lanes, or none, so their requests never wait for a group.
        is_grouped = self._lane is Lane.CALLS and self._groups.takes(request)
        turnstile = await self.take_place(Lane.GROUPED if is_grouped else self._lane) if self._lane else None
        call = None
        try:
            self._pool.review_abandoned()
            # The route is read only now, because those ahead may have found a failed node.
            call = Call(request, self.route, began, self.timeout, self.max_silence)
            token_changes = 0
            while True:
                if pause := call.pause(now()):
                    await self.runtime.sleep(pause)
                token = self.settings.token.current()
                try:
                    response = await self._attempt(call, request, token, is_grouped)
                except MustGoAlone:
                    response = None
                    if await (places := self.asyncio.lane(Lane.CALLS)).enter(call.deadline):
                        assert turnstile
                        turnstile.leave()
                        turnstile, is_grouped = places, False
                        call.follow_route()
                    else:
                        call.postpone(BEHIND_OTHERS)
                if response is None:
                    continue
                if (
                    response.status in (401, 403)
                    and token_changes < MAX_TOKEN_CHANGES
                    and self.settings.token.replace(token, response.status)
                ):
                    token_changes += 1
                elif call.accept(response, now()):
                    return response
        finally:
            if turnstile:
                turnstile.leave()
            if call:
                call.end()

    async def _attempt(self, call: Call, request: Request, token: str | None, is_grouped: bool) -> Response | None:
        """None if there was no response, which has then been reported to the call."""
        attempt = call.begin(now())
        if token:
            attempt.headers["Authorization"] = "Bearer " + token
        try:
            response = await (self._send_in_turn if is_grouped else self._send_alone)(call, request, attempt)
        except OSError as error:
            self._pool.review_abandoned()
            if not (attempt.is_brief and isinstance(error, TimeoutError)):
                self._report(error, call, attempt.endpoint, attempt.was_sent)
            elif call.time_out(str(error), now(), was_sent=attempt.was_sent) and attempt.was_idle:
                self.distrust(attempt.endpoint)
            return None
        except MustGoAlone:
            raise
        except BaseException:
            self._pool.review_abandoned()
            if call.abandon(now()) and attempt.was_idle:
                self.distrust(attempt.endpoint)
            raise
        response.turn = attempt.turn
        if response.follows_authentication:
            self.settings.token.note_accepted(token)
        if isinstance(response, Stream):
            response.token = token
        if response.fields:
            self.contact.is_made = True
        if response.status >= 500:
            self.distrust(attempt.endpoint)
        elif request.read_key and response.is_denial and self._lane is Lane.CALLS:
            self._groups.exclude(request)
        return response

    async def _send_alone(self, call: Call, request: Request, attempt: Attempt) -> Response:
        connection = await self._connect(attempt, Limit(call.silence, call.deadline))
        attempt.was_idle = connection.was_idle
        try:
            return await self._exchange(connection, request, attempt, _limit(request, attempt, call.deadline))
        finally:
            attempt.was_sent = connection.phase is not Phase.HANDSHAKE

    async def _send_in_turn(self, call: Call, request: Request, attempt: Attempt) -> Response:
        """At once if its queue's lane is free, and otherwise with the others that wait for it."""
        groups = self._groups
        # That may have changed since the call began.
        if not groups.takes(request):
            raise MustGoAlone
        queue = groups.queue_of(request, attempt)
        if not (groups.is_free(queue) and (places := self.asyncio.lane(Lane.CALLS)).try_enter()):
            return await groups.join(queue, request, attempt, call.deadline, self._send_group)
        with places:
            lane = groups.occupy(queue)
            try:
                return await self._send_alone(call, request, attempt)
            finally:
                groups.release(lane)

    async def _send_group(self, group: Group) -> None:
        """It has no deadline, because it is cancelled when its last caller gives up."""
        places = self.asyncio.lane(Lane.CALLS)
        position, turn = self.route.position, self.route.turn
        await places.enter()
        with places:
            # Those ahead may have found that its node has failed.
            if not self.route.is_at(position, turn):
                group.settle(None)
                return
            limit = Limit(group.attempt.silence, math.inf)
            connection = await self._connect(group.attempt, limit)
            group.note_connection(connection.was_idle)
            try:
                # Before the group is sealed, so that a write that is cancelled meanwhile stays unsent.
                if connection.phase is Phase.HANDSHAKE:
                    await connection.shake_hands(limit)
                departure = group.seal()
            except BaseException:
                if connection.is_waiting:
                    self._abandon(connection, group.attempt, needs_timer=False)
                else:
                    connection.close()
                raise
            if departure is None:
                self._pool.give_back(connection)
                return
            request, attempt = departure
            group.deliver(await self._exchange(connection, request, attempt, _limit(request, attempt, math.inf)))

    def _report(self, error: OSError, call: Call, endpoint: Endpoint, was_sent: bool) -> None:
        log(logging.DEBUG, f"a request to {endpoint} failed: {error}")
        if lacks_descriptors(error) and not was_sent:
            call.postpone(f"this process cannot open a connection: raise its `ulimit -n` ({error})")
            return
        self.distrust(endpoint)
        if rejects_certificate(error):
            reason = f"the client certificate is missing or rejected: check cert_file ({error})"
            call.fail(reason, now(), was_sent=False, is_hopeless=True)
        else:
            call.fail(str(error), now(), was_sent=was_sent, is_hopeless=isinstance(error, ssl.SSLCertVerificationError))

    async def _connect(self, attempt: Attempt, limit: Limit) -> Connection:
        endpoint = attempt.endpoint
        connection = self._uses_reserve and self._reserve.take(endpoint) or self._pool.take(endpoint)
        if connection and attempt.needs_new_connection:
            connection.close()
        elif connection:
            connection.runtime = self.runtime
            connection.was_idle = True
            return connection
        try:
            return await self._open(attempt, limit)
        except OSError as error:
            if lacks_descriptors(error) and self._evict_one():
                return await self._open(attempt, limit)
            raise

    def _evict_one(self) -> bool:
        return self._pool.evict_one() or self._uses_reserve and self._reserve.evict_one()

    async def _open(self, attempt: Attempt, limit: Limit) -> Connection:
        round_number = attempt.turn // len(self.route.endpoints)
        tls = self.settings.tls()
        return await Connection.open(attempt.endpoint, tls, self._resolver, self.runtime, limit, round_number)

    async def _exchange(self, connection: Connection, request: Request, attempt: Attempt, limit: Limit) -> Response:
        needs_handshake = connection.phase is Phase.HANDSHAKE
        try:
            if needs_handshake:
                await connection.shake_hands(Limit(limit.silence - request.poll_time, limit.deadline))
            await connection.send(request.method, attempt.target, attempt.headers, request.body, limit)
            status, headers = await connection.read_head(limit)
            if request.is_stream and status == 200:
                if not is_compressed(headers):
                    return Stream(headers, connection)
                connection.close()
                return Response(status, headers)
            body = await connection.read_body(limit, request.on_piece if status == 200 else None)
        except BaseException as error:
            is_abandoned = connection.is_waiting or isinstance(error, TimeoutError) and attempt.is_brief
            if is_abandoned and not request.poll_time and not request.is_stream:
                # A frozen node would forward a write for as long as its connection is open.
                self._abandon(connection, attempt, needs_timer=request.is_write and not needs_handshake)
            else:
                # The response may still arrive, and the next caller must not take it for its own.
                connection.close()
            raise
        (self._reserve if self._uses_reserve else self._pool).give_back(connection)
        return Response(status, headers, body, is_raw=request.is_raw and not request.is_write)

    def _abandon(self, connection: Connection, attempt: Attempt, needs_timer: bool) -> None:
        has_timer = isinstance(self.runtime, AsyncioRuntime) and self.runtime.call_later(
            MAX_SILENCE + 0.1, self._pool.review_abandoned
        )
        if has_timer or not needs_timer:
            position = self.route.endpoints.index(attempt.endpoint)
            self._pool.abandon(connection, functools.partial(self.route.leave, position, attempt.turn))
        else:
            connection.close()


def _limit(request: Request, attempt: Attempt, deadline: float) -> Limit:
    return Limit(attempt.silence, deadline, is_upload=len(request.body) >= MIN_UPLOAD_BYTES and not request.poll_time)
