"""The errors of the cluster and of the way to it. Invalid arguments raise ValueError or TypeError instead."""

from typing import Literal

Outcome = Literal["not_applied", "unknown"]


class Error(Exception):
    """A request failed.

    Attributes:
        code: The cause: a `code` of the HTTP API, or one of the client's own.
        outcome: "not_applied" if the request had no effect and never will. "unknown" if it may have taken effect, or
            may still do so.
        is_replayed: Whether this is the result of an earlier attempt with the same idempotency key.
    """

    code = "unexpected_response"
    is_replayed = False

    def __init__(self, message: str, *, code: str | None = None, outcome: Outcome = "not_applied") -> None:
        super().__init__(message)
        self.code = code or self.code
        self.outcome = outcome

    def __str__(self) -> str:
        warning = "; the write may have taken effect, or may still do so" if self.outcome == "unknown" else ""
        replay = "; this is a replay of the first attempt with this idempotency key" if self.is_replayed else ""
        return super().__str__() + replay + warning


class Unavailable(Error):
    """No node served the request before the timeout: they were down, overloaded or without a majority."""

    code = "unavailable"


class ConditionFailed(Error):
    """The condition of a write did not hold.

    Attributes:
        current_version: The key's version; 0 if it did not exist.
        current_lease: The key's lease, if it had one.
    """

    current_version: int = 0
    current_lease: int | None = None


class KeyNotFound(Error):
    """The key of a touch, or of a put with `keep_ttl`, does not exist."""


class LeaseNotFound(Error):
    """The lease has expired or was revoked."""

    code = "lease_not_found"


class AccessDenied(Error):
    """The token is missing or invalid, or lacks a right."""

    code = "forbidden"


class Gone(Error):
    """The cluster no longer has the changes that a watch needs, the state of a scan, or an earlier state."""


class LockHeld(Error):
    """Someone else still held the lock when the wait ended."""

    code = "lock_held"


class LeaseLost(Error):
    """A lease was lost before its block ended, or before `release`."""

    code = "lease_lost"


class LockLost(LeaseLost):
    """A lock was lost before its block ended, or before `release`."""

    code = "lock_lost"


def is_temporary(error: Error) -> bool:
    """Whether the cause may go away without the caller changing anything. A proxy can say anything while it reloads."""
    return error.code in ("unavailable", "disk_full", "unexpected_response")
