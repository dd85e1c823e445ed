"""Lets the calls of an `AsyncClient` that wait at the same time travel in one request.

It lies below the retries: an attempt gets its own response, or else what became of the whole request.
docs/client-rules.md has the rules that all clients share.
"""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, replace
from typing import Any

from ._arguments import Json, to_base64, with_parameter
from ._clock import now
from ._endpoint import Endpoint
from ._messages import Request, Response, decode, encode
from ._retry import Attempt

MAX_CALL_BYTES = 4 << 10
MAX_GROUP_BYTES = 1 << 20
# The callers of a group of gets wait for its whole response, so large values travel alone.
MAX_VALUE_BYTES = 256 << 10
# A group that is older than this no longer holds up the next.
LANE_TIME = 0.01
# How an older node or a proxy says that it takes no groups, and for how long to believe it.
REFUSALS = (400, 403, 404, 405, 413)
REFUSAL_TIME = 60.0
EXCLUSION_TIME = 10.0
MAX_EXCLUDED_FOLDERS = 64

_FIELD_NAMES = {"Idempotency-Key": "idempotency_key", "If-Match": "if_match", "If-None-Match": "if_none_match"}

# The loop, whether the calls write, and what they must have in common to share a request.
Queue = tuple[asyncio.AbstractEventLoop, bool, Endpoint, int, str | None, str, float]
Carrier = Callable[["Group"], Coroutine[Any, Any, None]]


class MustGoAlone(Exception):
    """The attempt has had no effect, and says nothing about the node."""


@dataclass(slots=True)
class _Member:
    request: Request
    attempt: Attempt
    deadline: float
    # It is done once the caller has stopped waiting, for whatever reason. None sends the call alone.
    outcome: "asyncio.Future[Response | Exception | None]"

    def settle(self, outcome: Response | Exception | None) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)


class Group(ABC):
    """The calls of one exchange. That runs as a task of its own, so that no caller's cancellation ends it for others.

    Attributes:
        attempt: Its first member's. The others have the same endpoint, route label, token and silence.
    """

    max_members: int

    def __init__(self, attempt: Attempt, carrier: Carrier, groups: "Groups") -> None:
        self.attempt = attempt
        self._carrier = carrier
        self._groups = groups
        self._members: list[_Member] = []
        self._size = 0
        self._callers = 0
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.Handle | None = None

    @property
    def is_full(self) -> bool:
        return len(self._members) == self.max_members or self._size + _encoded_size(MAX_CALL_BYTES) > MAX_GROUP_BYTES

    def __len__(self) -> int:
        return len(self._members)

    def add(self, member: _Member) -> None:
        self._members.append(member)
        self._size += _encoded_size(member.request.size)
        self._callers += 1

    async def wait(self, member: _Member) -> Response:
        try:
            outcome = await member.outcome
        except asyncio.CancelledError:
            await self._leave()
            raise
        await self._leave()
        if isinstance(outcome, Response):
            return outcome
        # Each caller would otherwise add to the traceback of the error that they share.
        raise outcome.with_traceback(None) if isinstance(outcome, OSError) else outcome or MustGoAlone

    def start(self) -> "asyncio.Task[None] | None":
        """None if all callers have given up."""
        self._expire()
        if self._timer:
            self._task = asyncio.create_task(self._carrier(self), name="vikdb")
            self._task.add_done_callback(self._end)
        return self._task

    def note_connection(self, was_idle: bool) -> None:
        for member in self._members:
            member.attempt.was_idle = was_idle

    def seal(self) -> tuple[Request, Attempt] | None:
        """What to send, at once, for the callers that still wait."""
        self._members = [member for member in self._members if not member.outcome.done()]
        for member in self._members:
            member.attempt.was_sent = True
        if len(self._members) < 2:
            return next(((member.request, member.attempt) for member in self._members), None)
        request = self._request()
        headers = {name: value for name, value in self.attempt.headers.items() if name not in _FIELD_NAMES}
        return request, replace(self.attempt, target=request.target, headers=headers | request.headers)

    def deliver(self, response: Response) -> None:
        is_from_proxy = response.status == 401 and response.code != "unauthorized"
        if len(self._members) == 1 or (response.status not in (200, *REFUSALS) and not is_from_proxy):
            self.settle(response)
        elif response.status == 200:
            self._split(response)
        else:
            if not self._is_one_members_fault(response):
                self._refuse()
            self.settle(None)

    def settle(self, outcome: Response | Exception | None) -> None:
        """For all callers that still wait."""
        for member in self._members:
            member.settle(outcome)

    @abstractmethod
    def _request(self) -> Request: ...

    @abstractmethod
    def _split(self, response: Response) -> None:
        """Settles every member after a complete response with status 200."""

    def _is_one_members_fault(self, response: Response) -> bool:
        return False

    def _refuse(self) -> None:
        self._groups.refuse(isinstance(self, _Writes), REFUSAL_TIME)

    async def _leave(self) -> None:
        """The last caller ends the exchange, as it would end its own, so that no task outlives the calls."""
        self._callers -= 1
        if not self._callers and self._task and self._task.cancel():
            await asyncio.wait([self._task])

    def _expire(self) -> None:
        """One timer serves all members, because one for each would add a tenth to their cost."""
        time, earliest = now(), math.inf
        for member in self._members:
            if member.deadline <= time:
                member.settle(TimeoutError("no response in time"))
            elif member.deadline < earliest and not member.outcome.done():
                earliest = member.deadline
        if earliest < math.inf:
            loop = asyncio.get_running_loop()
            # If the loop was busy, a response may have arrived meanwhile. That is read first.
            self._timer = loop.call_later(earliest - time, loop.call_soon, self._expire)

    def _end(self, task: "asyncio.Task[None]") -> None:
        if self._timer:
            self._timer.cancel()
        error = None if task.cancelled() else task.exception()
        if isinstance(error, Exception):
            self.settle(error)
        # A program may cancel all tasks but its own, or continue after Ctrl-C.
        elif error or task.cancelled():
            self.settle(ConnectionError("the request was interrupted"))


class _Gets(Group):
    max_members = 128

    def _request(self) -> Request:
        gets = [{"op": "get", "key": to_base64(member.request.read_key)} for member in self._members]
        return Request("POST", "/kv/txn", encode({"then": gets}), {"Vik-Max-Bytes": str(MAX_VALUE_BYTES)})

    def _split(self, response: Response) -> None:
        results = response.fields.get("results")
        if not isinstance(results, list) or len(results) != len(self._members):
            self._refuse()
            self.settle(None)
            return
        for member, result in zip(self._members, results, strict=True):
            if "value" not in result:
                self._groups.exclude(member.request)
                member.settle(None)
            elif result["value"] is None:
                member.settle(Response.of(404, {"code": "key_not_found"}))
            else:
                member.settle(Response.of(200, result))

    def _is_one_members_fault(self, response: Response) -> bool:
        return response.is_denial


class _Writes(Group):
    max_members = 256
    _partial_line = b""

    def _request(self) -> Request:
        elements = []
        for member in self._members:
            assert member.request.element
            elements.append(element := member.request.element())
            for name, value in member.attempt.headers.items():
                if name in _FIELD_NAMES:
                    element[_FIELD_NAMES[name]] = value
        target = with_parameter("/kv/multi", self.attempt.forwarding)
        return Request("POST", target, encode({"requests": elements}), is_write=True, on_piece=self._read_lines)

    def _read_lines(self, piece: bytes) -> None:
        *lines, self._partial_line = (self._partial_line + piece).split(b"\n")
        for line in lines:
            self._read_line(decode(line))
        if len(self._partial_line) > MAX_GROUP_BYTES:
            self._read_line({})

    def _read_line(self, line: Json) -> None:
        position, status, body = line.get("position"), line.get("status"), line.get("body")
        if not (position in range(len(self._members)) and isinstance(status, int) and isinstance(body, dict)):
            # The retries go alone, and so can say what is wrong.
            self._refuse()
            raise ConnectionError("the response is not VikDB's")
        headers = {"retry-after": str(line["retry_after"])} if "retry_after" in line else None
        self._members[int(line["position"])].settle(Response.of(status, body, headers))

    def _split(self, response: Response) -> None:
        if self._partial_line:
            self._read_lines(b"\n")
        self.settle(ConnectionError("the response has ended without the result of this write"))


class _Lane:
    """The newest exchange of a queue, and the calls that wait for its end."""

    __slots__ = ("queue", "began", "is_group", "waiting", "timer")

    def __init__(self, queue: Queue) -> None:
        self.queue = queue
        self.began = now()
        self.is_group = False
        self.waiting: Group | None = None
        self.timer: asyncio.Handle | None = None


class Groups:
    """The queues of one client. One exists only while it is in use, so nothing is left of a loop that has ended."""

    def __init__(self) -> None:
        self._lanes: dict[Queue, _Lane] = {}
        # By `is_write`.
        self._refused_until = {False: 0.0, True: 0.0}
        self._excluded_until: dict[bytes, float] = {}

    def takes(self, request: Request) -> bool:
        if not (request.read_key or request.element) or request.size > MAX_CALL_BYTES:
            return False
        if self._excluded_until and request.read_key and now() < self._excluded_until.get(_folder(request), 0):
            return False
        return now() >= self._refused_until[request.is_write]

    def exclude(self, request: Request) -> None:
        """For a get that was denied or omitted. Its caller would otherwise break up every group."""
        time = now()
        self._excluded_until = {folder: end for folder, end in self._excluded_until.items() if end > time}
        if len(self._excluded_until) < MAX_EXCLUDED_FOLDERS:
            self._excluded_until[_folder(request)] = time + EXCLUSION_TIME
        if len(self._excluded_until) == MAX_EXCLUDED_FOLDERS:
            self.refuse(is_write=False, seconds=EXCLUSION_TIME)

    def queue_of(self, request: Request, attempt: Attempt) -> Queue:
        # A client may outlive its loop, or be inherited by a fork.
        loop = asyncio.get_running_loop()
        token = attempt.headers.get("Authorization")
        return loop, request.is_write, attempt.endpoint, attempt.turn, token, attempt.forwarding, attempt.silence

    def is_free(self, queue: Queue) -> bool:
        lane = self._lanes.get(queue)
        return lane is None or lane.waiting is None and now() - lane.began >= LANE_TIME

    def occupy(self, queue: Queue) -> _Lane:
        lane = self._lanes[queue] = _Lane(queue)
        return lane

    def release(self, lane: _Lane) -> None:
        """After a lone call. Any calls that wait are about to leave anyway."""
        if lane.waiting is None:
            self._advance(lane)

    def join(
        self, queue: Queue, request: Request, attempt: Attempt, deadline: float, carrier: Carrier
    ) -> Coroutine[Any, Any, Response]:
        """Its result is the attempt's response. It raises OSError as an exchange does, or MustGoAlone."""
        loop = asyncio.get_running_loop()
        # Then the caller lacks only a place for its exchange, and a group waits for that.
        is_free = self.is_free(queue)
        lane = self.occupy(queue) if is_free else self._lanes[queue]
        if (group := lane.waiting) is None:
            group = lane.waiting = (_Writes if request.is_write else _Gets)(attempt, carrier, self)
            if lane.is_group:
                lane.timer = loop.call_later(lane.began + LANE_TIME - now(), self._advance, lane)
            else:
                # Calls that begin together must not take a round trip longer than the first of them.
                lane.timer = loop.call_soon(self._advance, lane)
        member = _Member(request, attempt, deadline, loop.create_future())
        group.add(member)
        if is_free or group.is_full:
            self._advance(lane)
        return group.wait(member)

    def _advance(self, lane: _Lane) -> None:
        if self._lanes.get(lane.queue) is not lane:
            return
        del self._lanes[lane.queue]
        group, lane.waiting = lane.waiting, None
        if lane.timer:
            lane.timer.cancel()
        if group and (task := group.start()):
            successor = self.occupy(lane.queue)
            successor.is_group = len(group) > 1
            # That runs after the callers have woken, so their next calls leave together.
            task.add_done_callback(lambda _: self._advance(successor))

    def refuse(self, is_write: bool, seconds: float) -> None:
        self._refused_until[is_write] = max(self._refused_until[is_write], now() + seconds)


def _folder(request: Request) -> bytes:
    return request.read_key[: request.read_key.rfind(b"/") + 1]


def _encoded_size(size: int) -> int:
    """An upper bound, with room for Base64, the fields' names and a slot's key."""
    return 2 * size + 256
