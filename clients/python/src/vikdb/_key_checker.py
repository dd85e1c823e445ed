"""Notices when the key of a held lock changes."""

import asyncio
import contextlib
from typing import NoReturn

from . import txn
from ._arguments import key_path, target
from ._background import call_on
from ._clock import now
from ._confirmer import Confirmer
from ._errors import AccessDenied, Error, KeyNotFound
from ._log import WarnOnce
from ._messages import Request, encode
from ._monitor import MAX_REJECTIONS
from ._retry import Backoff
from ._router import Router
from ._runtime import LoopEvent, race
from ._schedule import Claim, Policy
from ._types import Entry
from ._watch_reader import WatchReader

# A read that is repeated once still ends within a fifth of the ttl. Nodes of 0.7 accept no larger batch by default.
KEY_CHECKS = Policy(interval=1 / 10, silence=1 / 20, max_batch_size=128, failure="its key could not be read")
CHANGED = "its key was changed or deleted"
# A key is watched only after this, so that a lock that is held briefly opens no connection.
WATCH_DELAY = 0.05
# Proxies commonly limit a request's first line to 8 KiB.
MAX_WATCH_QUERY_BYTES = 7000


class KeyChecker(Confirmer[Entry]):
    """Reads all keys again and again, so it never takes silence for an unchanged key. One watch makes it prompt."""

    name = "vikdb key checks"

    def __init__(self, router: Router) -> None:
        self._has_new_keys = LoopEvent()
        self._warning = WarnOnce("the keys of held locks cannot be watched")
        # Reads move on when they are merely slow, which must not send the client's other calls to a frozen node.
        super().__init__(router.branch(route=router.route.copy()))

    def add(self, claim: Claim[Entry], is_lost: asyncio.Event) -> None:
        super().add(claim, is_lost)
        if not self._has_new_keys.is_set():
            call_on(self._loop, self._has_new_keys.set)

    async def _serve(self) -> None:
        self._watching = asyncio.create_task(self._watch_held_keys())
        await super()._serve()

    async def _request(self, router: Router, claims: list[Claim[Entry]]) -> dict[Claim[Entry], str | None]:
        if len(claims) == 1:
            return {claims[0]: await _check_one(router, claims[0])}
        body = encode({"then": [txn.get(claim.subject.key).fields for claim in claims]})
        response = await router.send(Request("POST", "/kv/txn", body, poll_time=router.timeout))
        return {
            claim: None if result.get("version") == claim.subject.version else CHANGED
            for claim, result in zip(claims, response.fields["results"], strict=False)
            if not result.get("omitted")
        }

    async def _watch_held_keys(self) -> None:
        claims = await self._wait_for_new_keys([])
        while True:
            claims = await race(self._wait_for_new_keys(claims), self._watch(claims))

    async def _wait_for_new_keys(self, watched: list[Claim[Entry]]) -> list[Claim[Entry]]:
        """Returns the claims to watch instead."""
        while True:
            await self._has_new_keys.wait()
            self._has_new_keys.clear()
            earlier = list(self.users)
            await asyncio.sleep(WATCH_DELAY)
            wanted = _fit_into_query([claim for claim in earlier if claim in self.users and not claim.loss])
            if not set(wanted).issubset(watched) or watched and not wanted:
                return wanted

    async def _watch(self, claims: list[Claim[Entry]]) -> NoReturn:
        backoff = Backoff()
        while True:
            if held := {claim.subject.key: claim for claim in claims if claim in self.users and not claim.loss}:
                with contextlib.suppress(Error):
                    await self._follow(held)
                self._doubt(claims)
            await asyncio.sleep(backoff.next())

    async def _follow(self, claims: dict[str, Claim[Entry]]) -> None:
        keys = [claim.subject.raw_key for claim in claims.values()]
        reader = WatchReader(self._router, {"key": keys}, None, self._warning, wants_state=False)
        with contextlib.closing(reader):
            while True:
                line = await reader.next_line()
                if line["type"] == "created":
                    # A key may have changed before the watch began.
                    self._doubt(list(claims.values()))
                elif line["type"] == "change":
                    for change in reader.changes_of(line):
                        claim = claims.get(change.key)
                        if claim and claim in self.users and change.version > claim.subject.version:
                            claim.lose(CHANGED)
                            self._has_news.set()

    def _doubt(self, claims: list[Claim[Entry]]) -> None:
        for claim in claims:
            claim.doubt(now())
        self._has_news.set()


async def _check_one(router: Router, claim: Claim[Entry]) -> str | None:
    """Needs no transaction, which a proxy may forbid."""
    path = target(key_path(claim.subject.raw_key), consistency="linearizable")
    try:
        response = await router.send(Request("GET", path, poll_time=router.timeout))
    except KeyNotFound:
        return CHANGED
    except AccessDenied as error:
        # An invalid token is retried for as long as possible, because its file may be about to change.
        if error.code == "forbidden" and claim.denial and claim.failures + 1 >= MAX_REJECTIONS:
            return str(error)
        raise
    return None if response.fields["version"] == claim.subject.version else CHANGED


def _fit_into_query(claims: list[Claim[Entry]]) -> list[Claim[Entry]]:
    size = 0
    for count, claim in enumerate(claims):
        size += len("&key=") + (4 * len(claim.subject.raw_key) + 2) // 3
        if size > MAX_WATCH_QUERY_BYTES:
            return claims[:count]
    return claims
