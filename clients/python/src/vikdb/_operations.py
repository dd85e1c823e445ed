"""The operations of both clients. `AsyncClient` inherits them, and `Client` runs them on the caller's thread."""

import contextlib
import inspect
import random
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import Literal, TypeVar, cast

from . import _arguments as arguments
from . import txn
from ._arguments import Data, Duration, Json, Point
from ._clock import now
from ._errors import ConditionFailed, Error, Gone, KeyNotFound, LeaseNotFound, Unavailable
from ._messages import Request, encode
from ._retry import Backoff
from ._router import Router
from ._runtime import AsyncioRuntime
from ._types import Entry, Revision, parse_entry, parse_key, parse_revision

T = TypeVar("T")
OnReplay = Callable[[], object]
Pages = AsyncGenerator[Iterable[T], None]

# The limit for finding a node with a longer history, and how long a search that found none stays valid.
HISTORY_SEARCH_TIME = 4.0
HISTORY_SEARCH_INTERVAL = 10.0
MAX_MEMBERS = 15
# Those that /kv/multi takes in a transaction.
_GROUPED_OPERATIONS = ("put", "delete", "increment")
# In a `next_path`, the version of the scan's first page.
_PAGES_VERSION = re.compile(r"(?<=[?&]pages=)[0-9]+")


class Operations:
    def __init__(self, router: Router) -> None:
        self._own_router = router

    @property
    def _router(self) -> Router:
        return self._own_router

    async def get(self, key: Data, *, at: Point | None = None, stale: bool = False) -> Entry | None:
        """Reads a key. Returns None if it does not exist.

        Args:
            at: A version, or a datetime with a time zone, at which to read it. Writes are dated to the second, so a
                time with microseconds raises Error if the key changed within that second. The message names the
                versions to choose from.
            stale: Read one node's state, which needs no majority but may be out of date.
        """
        name = arguments.key_bytes(key)
        path = arguments.raw_path(name) or arguments.key_path(name)
        if at is None:
            path += "?consistency=" + _consistency(stale)
        else:
            path = arguments.target(path, at=arguments.point(at, "at"), consistency=_consistency(stale))
        request = Request("GET", path, reads_past=at is not None, read_key=name if at is None and not stale else b"")
        try:
            response = await self._router.send(request)
        except KeyNotFound:
            return None
        return parse_entry(response.fields, arguments.key_text(name), value=response.value)

    async def put(
        self,
        key: Data,
        value: Data,
        *,
        ttl: Duration | None = None,
        lease: int | None = None,
        keep_ttl: bool = False,
        if_version: int | None = None,
        if_exists: bool | None = None,
        idempotency_key: str | None = None,
        on_replay: OnReplay | None = None,
    ) -> int:
        """Stores a value, and returns the key's new version.

        Args:
            ttl: Delete the key after this time.
            lease: Delete the key when the lease with this id ends.
            keep_ttl: Keep the key's current expiry, which a put otherwise clears. Raises KeyNotFound if the key is
                missing, unless the condition requires that.
            if_version: Raise ConditionFailed unless the key has this version. A missing key has version 0.
            if_exists: Raise ConditionFailed unless the key exists (True) or is missing (False).
            idempotency_key: Apply the write once, even if another call or process repeats it with this key.
            on_replay: Called before this returns, if the result is that of an earlier attempt with that key.
        """
        name = arguments.key_bytes(key)
        data = arguments.to_bytes(value, "the value")
        expiry = arguments.expiry(ttl, lease, keep_ttl)

        def element() -> Json:
            fields = {"value": arguments.to_base64(data)} | expiry
            return {"method": "PUT", "path": arguments.key_path(name), "body": fields}

        if path := arguments.raw_path(name):
            path, body = arguments.target(path, **expiry) if expiry else path, data
        else:
            path, body = arguments.key_path(name), encode(element()["body"])
        headers = arguments.precondition(if_version, if_exists)
        request = Request(
            "PUT", path, body, headers, is_write=True, idempotency_key=idempotency_key, on_replay=on_replay
        )
        request.element = element
        return int((await self._send(request))["version"])

    async def put_many(
        self,
        pairs: Mapping[str, Data] | Mapping[bytes, Data] | Iterable[tuple[Data, Data]],
        *,
        ttl: Duration | None = None,
        idempotency_key: str | None = None,
        on_replay: OnReplay | None = None,
    ) -> int:
        """Stores up to 1,000 keys atomically, and returns the version that they all get. The options are as in `put`.

        It costs the nodes less than a transaction does. The request may have 8 MiB, and a key that occurs twice gets
        its last value.
        """
        keys, values = [], []
        for pair in pairs.items() if isinstance(pairs, Mapping) else pairs:
            # A string of two characters would unpack too.
            if not isinstance(pair, (tuple, list)):
                raise TypeError(f"put_many takes a mapping or (key, value) pairs, not items of {type(pair).__name__}")
            key, value = pair
            keys.append(arguments.to_base64(arguments.key_bytes(key)))
            values.append(arguments.to_base64(arguments.to_bytes(value, "a value")))
        if not keys:
            raise ValueError("pairs must not be empty")
        body = encode({"keys": keys, "values": values} | arguments.expiry(ttl))
        request = Request(
            "POST", "/kv/batch", body, is_write=True, idempotency_key=idempotency_key, on_replay=on_replay
        )
        return int((await self._send(request))["version"])

    async def update(self, key: Data, function: Callable[[Entry | None], Data | Awaitable[Data]]) -> Entry:
        """Replaces a key's value with `function(entry)`, without overwriting anyone else's write. Returns the result.

        The entry is None if the key is missing. If someone else writes first, the function is called again, so it must
        have no side effects. After `timeout` of such conflicts, this raises ConditionFailed. The key keeps its TTL or
        lease. With `AsyncClient`, the function may be async.
        """
        name = arguments.key_text(arguments.key_bytes(key))
        if not callable(function):
            raise TypeError(f"function must take an entry and return a value, but is {type(function).__name__}")
        router = self._router
        deadline = now() + router.timeout
        backoff = Backoff()
        while True:
            entry = await self.get(name)
            result = function(entry)
            if inspect.isawaitable(result) and isinstance(router.runtime, AsyncioRuntime):
                result = await result
            value = arguments.to_bytes(cast(Data, result), "the function's result")
            try:
                version = await self.put(name, value, if_version=entry.version if entry else 0, keep_ttl=bool(entry))
            except ConditionFailed as error:
                if error.outcome == "unknown" or now() >= deadline:
                    raise
                # Writers that collided must not all return together.
                await router.runtime.sleep(random.uniform(0, backoff.next()) / 4)
            else:
                return replace(entry, value=value, version=version) if entry else Entry(name, value, version)

    async def delete(
        self,
        key: Data,
        *,
        if_version: int | None = None,
        if_exists: bool | None = None,
        idempotency_key: str | None = None,
        on_replay: OnReplay | None = None,
    ) -> int:
        """Deletes a key, even a missing one, and returns the deletion's version. The options are those of `put`."""
        path = arguments.key_path(arguments.key_bytes(key))
        headers = arguments.precondition(if_version, if_exists)
        request = Request(
            "DELETE", path, headers=headers, is_write=True, idempotency_key=idempotency_key, on_replay=on_replay
        )
        request.element = lambda: {"method": "DELETE", "path": path}
        return int((await self._send(request))["version"])

    async def delete_prefix(self, prefix: Data) -> int:
        """Deletes the keys with a prefix, in atomic steps of 1,000, and returns their number."""
        path: str | None = arguments.target("/kv/range", prefix=arguments.deletable_prefix(prefix))
        count = 0
        while path:
            try:
                step = await self._send(Request("DELETE", path, is_write=True))
            except Error as error:
                if count:
                    error.outcome = "unknown"
                raise
            count += step["deleted"]
            path = step.get("next_path")
        return count

    async def increment(
        self,
        key: Data,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        idempotency_key: str | None = None,
        on_replay: OnReplay | None = None,
    ) -> int:
        """Adds to a decimal counter, and returns the sum. A missing key counts as 0, and only then `ttl` applies."""
        result = await self.transaction(then=[txn.increment(key, by, ttl=ttl)], idempotency_key=idempotency_key)
        if result.is_replayed and on_replay:
            on_replay()
        number = result.results[0].number
        assert number is not None
        return number

    async def touch(self, key: Data, ttl: Duration, *, version: int | None) -> None:
        """Gives a key a new time to live. Its value and version stay, and watchers see nothing.

        Raises KeyNotFound if the key is missing, and ConditionFailed if it has another version. With `version=None`
        you may extend someone else's claim.
        """
        await self.transaction(then=[txn.touch(key, ttl, version=version)])

    async def transaction(
        self,
        *,
        when: Iterable[txn.Condition] = (),
        then: Iterable[txn.Operation] = (),
        otherwise: Iterable[txn.Operation] = (),
        idempotency_key: str | None = None,
    ) -> txn.Result:
        """Atomically runs `then` if all conditions hold, and `otherwise` if not. `vikdb.txn` creates the parts.

        A condition that does not hold is not an error: check the result's `succeeded`.
        """
        body = {
            "if": _fields_of(when, txn.Condition, "when"),
            "then": _fields_of(then, txn.Operation, "then"),
            "else": _fields_of(otherwise, txn.Operation, "otherwise"),
        }
        is_write = _writes(body["then"] + body["else"])
        if idempotency_key is not None and not is_write:
            raise ValueError("leave out idempotency_key: this transaction writes nothing")
        request = Request("POST", "/kv/txn", encode(body), is_write=is_write, idempotency_key=idempotency_key)
        if is_write and all(operation["op"] in _GROUPED_OPERATIONS for operation in body["then"] + body["else"]):
            request.element = lambda: {"method": "POST", "path": "/kv/txn", "body": body}
        fields = await self._send(request)
        branch = body["then" if fields["succeeded"] else "else"]
        has_written = _writes(branch)
        pairs = zip(branch, fields["results"], strict=False)
        results = tuple(_parse_result(operation, result, has_written) for operation, result in pairs)
        version = fields["version" if "version" in fields else "index"]
        return txn.Result(fields["succeeded"], version, results, fields.get("replayed", False))

    def scan(
        self,
        prefix: Data | None = None,
        *,
        start: Data | None = None,
        end: Data | None = None,
        limit: int | None = None,
        reverse: bool = False,
        keys_only: bool = False,
        pages: Literal["latest"] | None = None,
        snapshot: bool = False,
        at: Point | None = None,
        stale: bool = False,
    ) -> AsyncGenerator[Entry, None]:
        """Yields entries in the byte order of their keys, and fetches them a page at a time.

        All pages show the state that the first one saw. Raises Gone if no node's history still has that state. An
        access token without the right `history` can read it for only ten minutes (-watch-history). For a longer scan,
        give it that right, or pass `pages="latest"`.

        Args:
            prefix: Only the keys with this prefix. Alternatively, those from `start` up to, but not including, `end`.
            limit: The most entries to yield.
            keys_only: Leave the values empty.
            pages: With "latest", each page shows the newest state instead, and so needs no history.
            snapshot: Have one node pin the state, which needs no history. Raises Gone if it has dropped the pin.
            at: As in `get`, and so is `stale`.
        """
        if prefix is not None and (start is not None or end is not None):
            raise ValueError("pass either prefix, or start and end")
        if pages not in (None, "latest"):
            raise ValueError('pages must be "latest" or None')
        if pages and (snapshot or at is not None):
            raise ValueError("at and snapshot choose the state of all pages, so leave out pages")
        bounds = {"prefix": prefix, "start": start, "end": end}
        path = arguments.target(
            "/kv/range",
            # Every node accepts pages of this size or less, unless its operator has lowered the limit.
            limit=None if limit is None else min(arguments.integer(limit, "limit", minimum=1), 1000),
            order="desc" if reverse else None,
            keys_only=bool(keys_only),
            pages=pages,
            snapshot=bool(snapshot),
            at=arguments.point(at, "at"),
            consistency=_consistency(stale),
            **{name: arguments.to_bytes(bound, name) for name, bound in bounds.items() if bound is not None},
        )
        return self._items_of(self._scan(path, limit, reads_past=at is not None))

    def history(
        self,
        key: Data | None = None,
        *,
        prefix: Data | None = None,
        since: Point | None = None,
        at: Point | None = None,
    ) -> AsyncGenerator[Revision, None]:
        """Yields the changes to a key, or to the keys with a prefix: by key, and newest first.

        Args:
            since: Only the changes after this version or time. Raises Gone if no node's history reaches that far.
                A time is treated as in `get`.
            at: Only the changes up to this version or time.
        """
        keys = arguments.key_or_prefix(key, prefix)
        path = arguments.target(
            "/history",
            since=arguments.point(since, "since"),
            at=arguments.point(at, "at"),
            consistency=_consistency(stale=False),
            **keys,
        )
        return self._items_of(self._history(path, wants_longest=since is None))

    async def grant_lease(self, ttl: Duration) -> int:
        """Creates a lease that you renew yourself, and returns its id. `lease` renews one for you."""
        body = encode({"ttl": arguments.ttl_seconds(ttl)})
        return int((await self._send(Request("POST", "/lease", body, is_write=True)))["id"])

    async def renew_lease(self, lease: int) -> None:
        """Restarts a lease's time to live. Raises LeaseNotFound if it has already ended."""
        body = encode({"ids": [arguments.integer(lease, "lease", minimum=1)]})
        if (await self._send(Request("POST", "/lease/renew", body, is_write=True)))["gone"]:
            raise LeaseNotFound(f"lease {lease} has expired or was revoked")

    async def revoke_lease(self, lease: int) -> None:
        """Ends a lease and deletes its keys. Revoking a lease that has already ended succeeds."""
        with contextlib.suppress(LeaseNotFound):
            await self._send(Request("DELETE", _lease_path(lease), is_write=True))

    async def lease_keys(self, lease: int) -> list[str]:
        """Returns the keys that are attached to a lease. Raises LeaseNotFound if it has ended."""
        return [parse_key(key) for key in (await self._send(Request("GET", _lease_path(lease))))["keys"]]

    async def _send(self, request: Request) -> Json:
        fields = (await self._router.send(request)).fields
        if request.on_replay and fields.get("replayed"):
            request.on_replay()
        return fields

    async def _items_of(self, pages: Pages[T]) -> AsyncGenerator[T, None]:
        async with contextlib.aclosing(pages):
            async for page in pages:
                for item in page:
                    yield item

    async def _scan(self, path: str, limit: int | None, reads_past: bool) -> Pages[Entry]:
        turn = None
        while path and limit != 0:
            may_be_gone = reads_past or turn is not None or _PAGES_VERSION.search(path) is not None
            response = await self._router.send(Request("GET", path, reads_past=may_be_gone, turn=turn))
            page = response.fields
            items = page["items"][:limit]
            yield map(parse_entry, items)
            if limit:
                limit -= len(items)
            path = page.get("next_path", "")
            # Only the node that has pinned a snapshot can continue it.
            turn = response.turn if "&pin=" in path else None

    async def _history(self, path: str, wants_longest: bool) -> Pages[Revision]:
        page = await self._send(Request("GET", path, reads_past=True))
        if wants_longest:
            page = await self._longest_history(path, page)
        while True:
            yield map(parse_revision, page["items"])
            if "next_path" not in page:
                return
            page = await self._send(Request("GET", page["next_path"], reads_past=True))

    async def _longest_history(self, path: str, page: Json) -> Json:
        """The first page from the node whose history goes back furthest. The others reject a request for as much."""
        # A frozen node must not hold up for long a page that another has already sent.
        router = self._router.branch(max_silence=1, timeout=min(self._router.timeout, HISTORY_SEARCH_TIME))
        route = router.route
        start = route.history_start if now() < route.history_searched_at + HISTORY_SEARCH_INTERVAL else 0
        try:
            for _ in range(MAX_MEMBERS - 1):
                if page["oldest"] > start:
                    request = Request("GET", f"{path}&oldest={page['oldest'] - 1}", reads_past=True)
                    page = (await router.send(request)).fields
        except (Gone, Unavailable):
            route.history_start = page["oldest"]
            route.history_searched_at = now()
        return page


def _consistency(stale: bool) -> str:
    # Always stated, because a node's default may be either.
    return "stale" if stale else "linearizable"


def _lease_path(lease: int) -> str:
    return f"/lease/{arguments.integer(lease, 'lease', minimum=1)}"


def _fields_of(parts: Iterable[txn.Condition | txn.Operation], kind: type, name: str) -> list[Json]:
    if isinstance(parts, Iterable):
        parts = list(parts)
        if all(isinstance(part, kind) for part in parts):
            return [part.fields for part in parts]
    raise TypeError(f"{name} must be a list of {kind.__name__.lower()}s from vikdb.txn")


def _writes(operations: list[Json]) -> bool:
    return any(operation["op"] != "get" for operation in operations)


def _parse_result(operation: Json, fields: Json, has_written: bool) -> txn.OperationResult:
    entry = parse_entry(fields, parse_key(operation["key"])) if fields.get("value") is not None else None
    number = fields.get("number", fields.get("deleted"))
    return txn.OperationResult(number, fields.get("omitted", False), entry, has_written)
