"""An immutable mapping whose next version is cheap to make."""

from collections.abc import Iterator, Mapping
from itertools import chain

from ._arguments import key_bytes
from ._types import Entry

# A change copies the list of buckets and one bucket: for 100,000 keys, about 650 references.
BUCKET_COUNT = 256


class Snapshot(Mapping[str, Entry]):
    """One state of a mirror, from whole keys to entries. It never changes, and iterates in the byte order of keys."""

    def __init__(self, entries: Mapping[str, Entry] | None = None) -> None:
        self._buckets: list[dict[str, Entry]] = [{} for _ in range(BUCKET_COUNT)]
        for key, entry in (entries or {}).items():
            self._buckets[hash(key) % BUCKET_COUNT][key] = entry

    def __getitem__(self, key: str) -> Entry:
        if not isinstance(key, str):
            raise TypeError(f"the keys of a snapshot are str, not {type(key).__name__}")
        return self._buckets[hash(key) % BUCKET_COUNT][key]

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(chain.from_iterable(self._buckets), key=key_bytes))

    def __len__(self) -> int:
        return sum(map(len, self._buckets))

    def __eq__(self, other: object) -> bool:
        return self._buckets == other._buckets if isinstance(other, Snapshot) else super().__eq__(other)

    def __repr__(self) -> str:
        return f"<Snapshot of {len(self)} keys>"

    def __reduce__(self) -> tuple[type, tuple[dict[str, Entry]]]:
        # Another process hashes strings differently.
        return Snapshot, (dict(self),)


def updated(snapshot: Snapshot, changes: Mapping[str, Entry | None]) -> Snapshot:
    """Shares the untouched buckets. None deletes a key. Returns the same object if nothing changes."""
    buckets = list(snapshot._buckets)
    copied = set()
    for key, entry in changes.items():
        index = hash(key) % BUCKET_COUNT
        if buckets[index].get(key) == entry:
            continue
        if index not in copied:
            copied.add(index)
            buckets[index] = buckets[index].copy()
        if entry is None:
            del buckets[index][key]
        else:
            buckets[index][key] = entry
    if not copied:
        return snapshot
    result = Snapshot.__new__(Snapshot)
    result._buckets = buckets
    return result
