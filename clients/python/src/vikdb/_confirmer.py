"""Carries out a `Schedule` on a thread that does nothing else.

While other threads compute, each system call waits for the interpreter's lock again, for about 5 ms per thread. So
this thread's system calls must be few, however many claims it has.
"""

import asyncio
import contextlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Generic, NoReturn

from . import _log
from ._background import BackgroundLoop
from ._clock import now
from ._connection import has_spare_descriptor
from ._errors import AccessDenied, Error, LeaseLost, Unavailable
from ._retry import MAX_SILENCE
from ._router import Router
from ._runtime import SilenceReportingRuntime, wait_for_event
from ._schedule import GIVE_UP, Batch, Claim, S, Schedule
from ._threads import start_real_thread, uses_gevent

# asyncio's timers stand still while the machine is suspended, so long sleeps are taken in steps.
MAX_SLEEP = 1.0
MAX_JOIN_TIME = 1.0


class Confirmer(ABC, Generic[S]):
    """Serves the claims of one event loop, its owner. Only the owner calls its public methods."""

    thread_name: str

    def __init__(self, router: Router) -> None:
        # Only the owner changes this. The thread takes copies, which is atomic, so neither waits for the other.
        self.claims: dict[Claim[S], asyncio.Event] = {}
        self._owner = asyncio.get_running_loop()
        self._has_own_connections = uses_gevent()
        self._router = (router.for_another_thread() if self._has_own_connections else router).without_lane()
        self._schedule = Schedule[S]()
        self._has_news = asyncio.Event()
        self._is_stopping = False
        try:
            self._loop = BackgroundLoop()
        except OSError as error:
            raise Unavailable(f"this process cannot keep a lease: raise its `ulimit -n` ({error})") from None
        self.thread: threading.Thread | None = start_real_thread(self._work, self.thread_name)

    def add(self, claim: Claim[S]) -> None:
        self.claims[claim] = asyncio.Event()
        if claim.due_at < now() + MAX_SLEEP:
            call_on(self._loop, self._has_news.set)

    def stop(self) -> None:
        self._is_stopping = True
        call_on(self._loop, self._has_news.set)

    @abstractmethod
    async def _request(self, router: Router, claims: list[Claim[S]]) -> dict[Claim[S], str | None]:
        """Returns the verdicts for `Schedule.finish`. It must wait for a silent node until the router's timeout."""

    def _work(self) -> None:
        _log.defer_on_this_thread()
        with contextlib.closing(self._loop):
            self._loop.run_until_complete(self._serve())
        if self._has_own_connections:
            self._router.close()

    async def _serve(self) -> None:
        requests: dict[Batch[S], asyncio.Task[None]] = {}
        reported: set[Claim[S]] = set()
        while not self._is_stopping and not self._owner.is_closed():
            claims = set(self.claims)
            wake_at = self._schedule.advance(claims, now())
            for batch in requests.keys() - self._schedule.batches:
                requests.pop(batch).cancel()
            for batch in self._schedule.batches:
                if batch not in requests:
                    requests[batch] = asyncio.create_task(self._send(batch))
            lost = {claim for claim in claims if claim.loss}
            if lost - reported:
                call_on(self._owner, self._announce_losses)
            reported = lost
            await wait_for_event(self._has_news, min(wake_at - now(), MAX_SLEEP))
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)

    async def _send(self, batch: Batch[S]) -> None:
        silence = min(MAX_SILENCE, *(claim.policy.silence * claim.ttl for claim in batch.claims))
        deadline = max(claim.time_at(GIVE_UP) for claim in batch.claims)
        # The request gets a route of its own, which tells at which node it is.
        route = self._router.route.copy()

        def stall() -> None:
            if batch.is_stalled:
                return
            self._router.distrust(route.endpoints[route.position])
            self._router.route.move_past(route.position, route.turn)
            if has_spare_descriptor():
                self._schedule.stall(batch, now())
            else:
                self._schedule.fail(batch, now(), splits=False)
            self._has_news.set()

        first_turn = route.turn
        runtime = SilenceReportingRuntime(silence, stall)
        router = self._router.branch(
            route=route, timeout=deadline - batch.sent, max_silence=silence, runtime=runtime, uses_reserve=True
        )
        try:
            self._schedule.finish(batch, await self._request(router, batch.claims), now())
        except Error as error:
            # Even a denial is retried, because the token's file may be about to change.
            denial = str(error) if isinstance(error, AccessDenied) else None
            self._schedule.fail(batch, now(), splits=error.code != "unauthorized", denial=denial)
        if route.turn != first_turn or batch.is_stalled:
            self._router.route.position = route.position
            self._router.route.turn = route.turn
        self._has_news.set()

    def _announce_losses(self) -> None:
        for claim, is_lost in self.claims.copy().items():
            if claim.loss:
                is_lost.set()


class Confirmers(Generic[S]):
    """Has a `Confirmer` for each event loop that holds claims. A forked child has another loop, and so its own."""

    def __init__(self, create: Callable[[], Confirmer[S]]) -> None:
        self._create = create
        self._running: dict[asyncio.AbstractEventLoop, Confirmer[S]] = {}
        self._stopping: list[threading.Thread] = []

    @contextlib.contextmanager
    def confirming(self, claim: Claim[S]) -> Iterator[None]:
        loop = asyncio.get_running_loop()
        confirmer = self._running.get(loop) or self._running.setdefault(loop, self._create())
        try:
            confirmer.add(claim)
            yield
        finally:
            confirmer.claims.pop(claim, None)
            if not confirmer.claims:
                del self._running[loop]
                confirmer.stop()
                self._stopping = [each for each in [*self._stopping, confirmer.thread] if each and each.is_alive()]

    async def wait_for_loss(self, claim: Claim[S]) -> NoReturn:
        """Raises LeaseLost. It watches the deadline too, since a finalizer can hold up any thread."""
        is_lost = self._running[asyncio.get_running_loop()].claims[claim]
        while not claim.loss and (rest := claim.time_at(GIVE_UP) - now()) > 0:
            await wait_for_event(is_lost, rest)
        raise LeaseLost(claim.loss or claim.timeout_reason)

    async def join_stopped_threads(self) -> None:
        """Leaves a program without open blocks free of threads, so that it can fork safely."""
        deadline = now() + MAX_JOIN_TIME
        for thread in self._stopping:
            while thread.is_alive() and now() < deadline:
                await asyncio.sleep(0.001)


def call_on(loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
    # The loop may have been closed.
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)
