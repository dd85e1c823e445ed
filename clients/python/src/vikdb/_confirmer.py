"""Carries out a `Schedule` on a thread that does nothing else.

While other threads compute, each system call waits for the interpreter's lock again, for about 5 ms per thread. So
this thread's system calls must be few, however many claims it has.
"""

import asyncio
import contextlib
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, NoReturn

from . import _log
from ._background import MAX_SLEEP, LoopThread, OnDemand, call_on
from ._clock import now
from ._connection import has_spare_descriptor
from ._errors import AccessDenied, Error, LeaseLost
from ._route import MAX_SILENCE
from ._router import Router
from ._runtime import LoopEvent, SilenceReportingRuntime, wait_for_event
from ._schedule import GIVE_UP, Batch, Claim, S, Schedule
from ._threads import uses_gevent


class Confirmer(LoopThread[Claim[S], tuple[asyncio.AbstractEventLoop, asyncio.Event]], ABC):
    """Its users are claims, each with its holder's loop and the event that announces a loss."""

    def __init__(self, router: Router) -> None:
        self._needs_connection = uses_gevent()
        self._router = (router.for_another_thread() if uses_gevent() else router).without_lane()
        self._schedule = Schedule[S]()
        self._requests: dict[Batch[S], asyncio.Task[None]] = {}
        self._lost: set[Claim[S]] = set()
        super().__init__(self._router.close if uses_gevent() else None)

    def add(self, claim: Claim[S], is_lost: asyncio.Event) -> None:
        # Under gevent it cannot use the grant's connection, so it opens its own before descriptors can run out.
        if self._needs_connection:
            claim.doubt(now())
        self.users[claim] = (asyncio.get_running_loop(), is_lost)
        if claim.due_at < now() + MAX_SLEEP:
            self.wake()

    @abstractmethod
    async def _request(self, router: Router, claims: list[Claim[S]]) -> dict[Claim[S], str | None]:
        """Returns the verdicts for `Schedule.finish`. It must wait for a silent node until the router's timeout."""

    def _step(self) -> float:
        _log.defer_on_this_thread()
        users = self.users.copy()
        for claim in [claim for claim, (owner, _) in users.items() if owner.is_closed()]:
            self.remove(claim)
            del users[claim]
        wake_at = self._schedule.advance(set(users), now())
        for batch in self._requests.keys() - self._schedule.batches:
            self._requests.pop(batch).cancel()
        for batch in self._schedule.batches:
            if batch not in self._requests:
                self._requests[batch] = asyncio.create_task(self._send(batch))
        lost = {claim for claim in users if claim.loss}
        for owner in {users[claim][0] for claim in lost - self._lost}:
            call_on(owner, self._announce_losses)
        self._lost = lost
        return wake_at - now()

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
            self._needs_connection = False
        except Error as error:
            # Even a denial is retried, because the token's file may be about to change.
            denial = str(error) if isinstance(error, AccessDenied) else None
            self._schedule.fail(batch, now(), splits=error.code != "unauthorized", denial=denial)
        except Exception as error:
            _log.log(logging.WARNING, f"{self.name}: retrying after {error!r}")
            self._schedule.fail(batch, now(), splits=False)
        if route.turn != first_turn or batch.is_stalled:
            self._router.route.position = route.position
            self._router.route.turn = route.turn
        self._has_news.set()

    def _announce_losses(self) -> None:
        for claim, (owner, is_lost) in self.users.copy().items():
            if claim.loss and owner is asyncio.get_running_loop():
                is_lost.set()


class Confirmers(OnDemand[Confirmer[S]]):
    @contextlib.contextmanager
    def confirming(self, claim: Claim[S]) -> Iterator[Callable[[], Coroutine[Any, Any, NoReturn]]]:
        """Yields a function that raises LeaseLost once the claim is lost."""
        is_lost = LoopEvent()

        async def wait_for_loss() -> NoReturn:
            # It watches the deadline too, since a finalizer can hold up any thread.
            while not claim.loss and (rest := claim.time_at(GIVE_UP) - now()) > 0:
                await wait_for_event(is_lost, rest)
            raise LeaseLost(claim.loss or claim.timeout_reason)

        confirmer = self.use(lambda thread: thread.add(claim, is_lost))
        try:
            yield wait_for_loss
        finally:
            confirmer.remove(claim)
