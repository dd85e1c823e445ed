"""The conditions and operations of `Client.transaction`, and its result."""

from dataclasses import dataclass
from typing import Literal

from . import _arguments as arguments
from ._arguments import Data, Duration, Json
from ._errors import Error
from ._types import Entry

Comparison = Literal["==", "!=", "<", ">"]


@dataclass(frozen=True)
class Condition:
    """A test of one key. The functions of this module create them."""

    fields: Json


@dataclass(frozen=True)
class Operation:
    """A step of a transaction, which sees the effects of those before it. The functions of this module create them."""

    fields: Json


@dataclass(frozen=True)
class OperationResult:
    """The result of one operation.

    Attributes:
        number: The counter after an increment, or the number of keys that a range delete removed.
        is_omitted: Whether a get has no result: the results were too large, or a retry was answered from the record
            of the first attempt, which keeps no values.
    """

    number: int | None
    is_omitted: bool
    _entry: Entry | None
    _has_written: bool

    @property
    def entry(self) -> Entry | None:
        """What a get found; None if the key was missing. Raises Error if the result was omitted."""
        if self.is_omitted:
            message = "the transaction ran, but the result of this get was omitted: read the key again"
            raise Error(message, code="omitted", outcome="unknown" if self._has_written else "not_applied")
        return self._entry


@dataclass(frozen=True)
class Result:
    """The result of a transaction. It is true if the transaction succeeded.

    Attributes:
        succeeded: Whether all conditions held, so that `then` ran rather than `otherwise`.
        version: That of the keys that it wrote or, if it only read, of the state that it saw.
        results: One for each operation of the branch that ran.
        is_replayed: Whether this is the result of an earlier attempt with the same idempotency key.
    """

    succeeded: bool
    version: int
    results: tuple[OperationResult, ...]
    is_replayed: bool = False

    def __bool__(self) -> bool:
        return self.succeeded


def exists(key: Data) -> Condition:
    """Holds if the key exists."""
    return version(key, "!=", 0)


def absent(key: Data) -> Condition:
    """Holds if the key does not exist."""
    return version(key, "==", 0)


def version(key: Data, comparison: Comparison, operand: int) -> Condition:
    """Compares the key's version, which is 0 for a missing key."""
    return _condition(key, "version", comparison, arguments.integer(operand, "the version"))


def number(key: Data, comparison: Comparison, operand: int) -> Condition:
    """Compares a counter, which is 0 for a missing key."""
    return _condition(key, "number", comparison, arguments.integer(operand, "the number", minimum=None))


def value(key: Data, comparison: Comparison, operand: Data) -> Condition:
    """Compares bytes, so "9" is greater than "49". No comparison holds for a missing key."""
    return _condition(key, "value", comparison, _encode_value(operand))


def get(key: Data) -> Operation:
    """Reads a key into the `entry` of its result."""
    return _operation("get", key)


def put(
    key: Data, value: Data, *, ttl: Duration | None = None, lease: int | None = None, keep_ttl: bool = False
) -> Operation:
    """Stores a value, as `Client.put` does."""
    return _operation("put", key, value=_encode_value(value), **arguments.expiry(ttl, lease, keep_ttl))


def delete(key: Data) -> Operation:
    """Deletes a key, if it exists."""
    return _operation("delete", key)


def delete_prefix(prefix: Data) -> Operation:
    """Deletes the keys with a prefix. The transaction fails if its ranges have more than 1,000 keys."""
    return Operation({"op": "delete_range", "prefix": arguments.to_base64(arguments.deletable_prefix(prefix))})


def delete_range(start: Data, end: Data) -> Operation:
    """Deletes the keys from `start` up to, but not including, `end`, within the limit of `delete_prefix`."""
    return Operation({"op": "delete_range", "start_key": _encode_key(start), "end_key": _encode_key(end)})


def increment(key: Data, by: int = 1, *, ttl: Duration | None = None) -> Operation:
    """Adds to a counter, as `Client.increment` does. The sum is the `number` of its result."""
    return _operation("increment", key, by=arguments.integer(by, "by", minimum=None), **arguments.expiry(ttl))


def touch(key: Data, ttl: Duration, *, version: int | None) -> Operation:
    """Gives a key a new time to live, as `Client.touch` does."""
    guard = {"any_version": True} if version is None else {"version": arguments.integer(version, "version")}
    return _operation("touch", key, ttl=arguments.ttl_seconds(ttl), **guard)


def _condition(key: Data, target: str, comparison: Comparison, operand: int | str) -> Condition:
    if comparison not in ("==", "!=", "<", ">"):
        raise ValueError(f'the comparison must be "==", "!=", "<" or ">", not {comparison!r}')
    return Condition({"key": _encode_key(key), "target": target, "op": comparison, "value": operand})


def _operation(name: str, key: Data, **fields: object) -> Operation:
    return Operation({"op": name, "key": _encode_key(key), **fields})


def _encode_key(key: Data) -> str:
    return arguments.to_base64(arguments.key_bytes(key))


def _encode_value(value: Data) -> str:
    return arguments.to_base64(arguments.to_bytes(value, "the value"))
