"""What reads return."""

from binascii import a2b_base64
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from ._arguments import Json, key_text, to_bytes


@dataclass(frozen=True, slots=True)
class Entry:
    """A key with its value.

    Attributes:
        key: Bytes that are not UTF-8 appear as surrogates, as in file names. Every method accepts such a key.
        version: That of the write that stored the value. Versions grow with every write to the cluster.
        lease: The id of the lease that the key is attached to.
        expires_in: The seconds that the key had left when it was read. In an earlier state, 0 if they have passed.
    """

    key: str
    value: bytes
    version: int
    lease: int | None = None
    expires_in: int | None = field(default=None, compare=False)

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()

    @property
    def raw_key(self) -> bytes:
        """The key as it is stored."""
        return to_bytes(self.key, "the key")


@dataclass(frozen=True, slots=True)
class Change:
    """A write to one key, as a watch reports it.

    Attributes:
        kind: "lease" means that the key's lease has ended. A "delete" may name a key that did not exist.
        entry: The key after a put; otherwise None.
        version: All changes of a transaction have the same.
        position: Pass it as `after` to resume. In the middle of a transaction, that repeats the whole transaction.
    """

    kind: Literal["put", "delete", "expired", "lease"]
    key: str
    entry: Entry | None
    version: int
    position: str


@dataclass(frozen=True, slots=True)
class Revision:
    """A put or delete in the history of a key.

    Attributes:
        value: None for a delete.
        time: By the leader's clock; None if the cluster no longer knows it.
        author: The name of the writer's token, if the write had one.
    """

    key: str
    value: bytes | None
    version: int
    time: datetime | None
    author: str | None


class _EntryInProgress:
    """Has the layout of `Entry`, whose constructor would take a fifth of a scan's time because the class is frozen."""

    __slots__ = Entry.__slots__


def parse_key(text: str) -> str:
    return key_text(a2b_base64(text))


def parse_entry(fields: Json, key: str | None = None, version: int | None = None, value: bytes | None = None) -> Entry:
    """Some responses leave out the key or the version, because the context implies it, or carry the value apart."""
    entry: Any = _EntryInProgress()
    entry.key = key or parse_key(fields["key"])
    entry.value = a2b_base64(fields.get("value", "")) if value is None else value
    entry.version = version or fields["version"]
    entry.lease = fields.get("lease")
    entry.expires_in = fields.get("expires_in")
    entry.__class__ = Entry
    return entry  # type: ignore[no-any-return]


def parse_revision(fields: Json) -> Revision:
    time = fields.get("time")
    return Revision(
        key=parse_key(fields["key"]),
        value=a2b_base64(fields["value"]) if fields["op"] == "put" else None,
        version=fields["version"],
        time=datetime.fromisoformat(time.replace("Z", "+00:00")) if time else None,
        author=fields.get("token"),
    )
