"""Notices when one key changes."""

import asyncio

from ._arguments import key_path, target
from ._clock import now
from ._errors import Error, KeyNotFound, is_temporary
from ._messages import Request
from ._operations import Operations
from ._retry import Backoff
from ._route import Route
from ._router import Router
from ._runtime import race
from ._turnstile import Lane
from ._types import Entry, parse_entry

POLL_SECONDS = 5
# A proxy that reloads may reject a request or two.
MAX_REJECTIONS = 4


async def wait_for_change(router: Router, entry: Entry, read_interval: float = 1) -> Entry | None:
    """Returns the key's new state, or None if it was deleted. It waits out outages, but raises a lasting denial.

    A frozen node looks the same as a key that does not change. So two polls run at once, each among its own half of
    the endpoints. While the client polls as many keys as it may, this one is read every `read_interval` instead.
    """
    polls = router.asyncio.lane(Lane.POLLS)
    while not await polls.enter(now() + read_interval):
        try:
            current = await Operations(router).get(entry.key)
        except Error as error:
            if _is_denial(error):
                raise
        else:
            if current is None or current.version != entry.version:
                return current
    with polls:
        endpoints = router.route.endpoints_in_turn
        halves = [half for half in (endpoints[::2], endpoints[1::2]) if half]
        routes = [Route(half, turn=router.route.turn + index) for index, half in enumerate(halves)]
        router = router.without_lane().branch(timeout=POLL_SECONDS + router.max_silence)
        return await race(*(_poll(router.branch(route=route), entry) for route in routes))


def _is_denial(error: Error) -> bool:
    # An invalid token is left to the renewals, which wait for its file to change for as long as they can.
    return not is_temporary(error) and error.code != "unauthorized"


async def _poll(router: Router, entry: Entry) -> Entry | None:
    path = target(key_path(entry.raw_key), consistency="linearizable", wait=POLL_SECONDS)
    request = Request("GET", path, headers={"If-None-Match": f'"{entry.version}"'}, poll_time=POLL_SECONDS)
    backoff = Backoff()
    rejections = 0
    while True:
        try:
            response = await router.send(request)
        except KeyNotFound:
            return None
        except Error as error:
            if _is_denial(error):
                rejections += 1
            if rejections == MAX_REJECTIONS:
                raise
        else:
            rejections = 0
            if response.status == 304:
                continue
            # A proxy may drop the condition, so a 200 alone proves nothing.
            if response.fields["version"] != entry.version:
                return parse_entry(response.fields, entry.key)
        await asyncio.sleep(backoff.next())
