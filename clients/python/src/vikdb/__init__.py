"""The Python client of VikDB, a replicated key-value store. Begin with `Client` or `AsyncClient`."""

from . import txn
from ._async_client import AsyncClient
from ._client import Client
from ._errors import (
    AccessDenied,
    ConditionFailed,
    Error,
    Gone,
    KeyNotFound,
    LeaseLost,
    LeaseNotFound,
    LockHeld,
    LockLost,
    Unavailable,
)
from ._lease import AsyncLease, Lease
from ._lock import AsyncLock, Lock
from ._mirror import AsyncMirror, Mirror
from ._registration import AsyncRegistration, Registration
from ._snapshot import Snapshot
from ._types import Change, Entry, Revision
from ._watch import AsyncWatch, Watch

__version__ = "0.12.0"

__all__ = [
    "AccessDenied",
    "AsyncClient",
    "AsyncLease",
    "AsyncLock",
    "AsyncMirror",
    "AsyncRegistration",
    "AsyncWatch",
    "Change",
    "Client",
    "ConditionFailed",
    "Entry",
    "Error",
    "Gone",
    "KeyNotFound",
    "Lease",
    "LeaseLost",
    "LeaseNotFound",
    "Lock",
    "LockHeld",
    "LockLost",
    "Mirror",
    "Registration",
    "Revision",
    "Snapshot",
    "Unavailable",
    "Watch",
    "txn",
]
