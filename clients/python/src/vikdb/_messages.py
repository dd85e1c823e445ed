"""Requests and responses, and the errors that responses stand for."""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field

from . import _errors
from ._arguments import Json

# A node resets the connection beyond this, which would hide its error response.
MAX_REQUEST_BYTES = 32 << 20

_ERROR_TYPES: dict[str, type[_errors.Error]] = {
    "key_not_found": _errors.KeyNotFound,
    "lease_not_found": _errors.LeaseNotFound,
    "precondition_failed": _errors.ConditionFailed,
    "gone": _errors.Gone,
}

# A node words its advice for those who write requests themselves.
_ADVICE = {
    r"write @[0-9]+$": "pass a datetime",
    r"add initial=true$": "use a mirror",
    r"pages=latest$": 'pages="latest"',
    r'send "Authorization: Bearer .*': "pass token= or token_file= to the client, or set VIKDB_TOKEN",
}


@dataclass
class Request:
    """What to send, and what a retry must know about it.

    Attributes:
        idempotency_key: The caller's own. Without one, the client chooses one for each write of keys.
        on_replay: Called if the result is that of an earlier attempt with that key.
        poll_time: How long the node is asked to hold the request.
        reads_past: Whether another node may still have what one has discarded.
        searches_balancer: Whether that node may be behind the same endpoint.
        is_stream: Whether the body of a successful response has no end.
        turn: That of an earlier response, whose node a proxy should take again.
        read_key: That of a get which may travel in a group.
        element: Returns what stands for a write in /kv/multi, if it may travel there.
        on_piece: Called with each piece of a successful response's body, as it arrives.
    """

    method: str
    target: str
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    is_write: bool = False
    idempotency_key: str | None = None
    on_replay: Callable[[], object] | None = None
    poll_time: float = 0
    reads_past: bool = False
    searches_balancer: bool = False
    is_stream: bool = False
    turn: int | None = None
    read_key: bytes = b""
    element: Callable[[], Json] | None = None
    on_piece: Callable[[bytes], None] | None = None

    def __post_init__(self) -> None:
        if len(self.body) > MAX_REQUEST_BYTES:
            raise _errors.Error(f"the request is larger than {MAX_REQUEST_BYTES >> 20} MiB", code="too_large")
        key = self.idempotency_key
        if key is not None and not (isinstance(key, str) and re.fullmatch(r"[!-~]([ -~]*[!-~])?", key)):
            raise ValueError("idempotency_key must be a str of printable ASCII, such as str(uuid.uuid4())")
        self.size = len(self.target) + len(self.body) + len(key or "")
        # Such a write must not be applied twice. Requests about leases can be repeated without harm.
        self.writes_keys = self.is_write and self.target.startswith(("/kv/", "/raw/"))

    @property
    def is_raw(self) -> bool:
        return self.target.startswith("/raw/")


class Response:
    """A complete response.

    Attributes:
        fields: Its JSON, or the headers of a raw value under their names in JSON; empty unless a node sent it.
        value: The body of a raw read, which is never parsed.
        turn: That of the attempt that got it.
    """

    turn: int = 0
    value: bytes | None = None
    is_stream: bool = False
    _body = b""

    def __init__(self, status: int, headers: dict[str, str], body: bytes = b"", is_raw: bool = False) -> None:
        self.status = status
        self.headers = headers
        self._body = body
        if is_compressed(headers):
            self.fields = {}
            return
        if is_raw and status == 200:
            self.value = body
            self.fields = _raw_fields(headers)
            return
        fields = decode(body)
        # Only the status of the cluster has no "success".
        self.fields = fields if isinstance(fields.get("success", fields.get("replication")), bool) else {}

    @classmethod
    def of(cls, status: int, fields: Json, headers: dict[str, str] | None = None) -> "Response":
        """One call's part of a node's response to a group."""
        response = cls.__new__(cls)
        response.status = status
        response.headers = headers or {}
        response.fields = fields
        return response

    @property
    def is_denial(self) -> bool:
        """Whether a node, and not a proxy, has found that a right is missing."""
        return self.status == 403 and bool(self.fields)

    @property
    def code(self) -> str | None:
        return self.fields.get("code")

    @property
    def invites_retry(self) -> bool:
        return self.status in (429, 502, 503, 504) or "retry-after" in self.headers

    @property
    def follows_authentication(self) -> bool:
        """Whether a node sends this status only for a valid token."""
        return self.status in (200, 304, 403, 404, 409, 412)

    @property
    def retry_after(self) -> float:
        text = self.headers.get("retry-after", "")
        return float(text) if text.isdecimal() else 0

    @property
    def leaves_outcome_open(self) -> bool:
        """Whether a write may have been applied despite this error. A proxy can give up before the node does."""
        return self.fields.get("outcome") == "unknown" if self.fields else not 300 <= self.status < 500

    @property
    def is_verdict(self) -> bool:
        """Whether this error comes from the log, so that it also holds for earlier attempts at the same write.

        Any other does not: a proxy, or a node with lower limits, can reject what another node has applied.
        """
        verdicts = ("precondition_failed", "lease_not_found", "key_not_found", "conflict")
        return self.fields.get("replayed") is True or self.code in verdicts

    def to_error(self, source: object) -> _errors.Error:
        message = self._explain(source)
        if self.invites_retry and self.code != "disk_full":
            return _errors.Unavailable(message)
        if self.status in (401, 403):
            return _errors.AccessDenied(message, code=self.code)
        error = _ERROR_TYPES.get(self.code or "", _errors.Error)(message, code=self.code)
        error.is_replayed = self.fields.get("replayed") is True
        if isinstance(error, _errors.ConditionFailed):
            error.current_version = self.fields.get("version") or 0
            error.current_lease = self.fields.get("lease")
        return error

    def _explain(self, source: object) -> str:
        if message := self.fields.get("error"):
            for pattern, advice in _ADVICE.items():
                message = re.sub(pattern, advice, message)
            return str(message)
        if is_compressed(self.headers):
            return f"a proxy at {source} has compressed the response: turn that off for VikDB"
        if self.status == 413:
            return f"the request is too large for a proxy at {source}: raise its limit, or send less"
        if self._body.startswith(b"this port speaks HTTPS"):
            return f"{source} expects TLS: write https://"
        # A foreign body is not quoted, because it may repeat the request's token.
        return f"{source} sent a response with status {self.status} that is not VikDB's"


def is_compressed(headers: dict[str, str]) -> bool:
    return headers.get("content-encoding", "").lower() not in ("", "identity")


def _raw_fields(headers: dict[str, str]) -> Json:
    """Empty unless the headers are a node's. A proxy that can compress may make the tag a weak one."""
    texts = {
        "index": headers.get("vik-index", ""),
        "version": headers.get("etag", "").removeprefix("W/").strip('"'),
        "lease": headers.get("vik-lease", ""),
        "expires_in": headers.get("vik-expires-in", ""),
    }
    fields = {name: int(text) for name, text in texts.items() if text.isdecimal()}
    return fields if "index" in fields and "version" in fields else {}


def encode(fields: Json) -> bytes:
    return json.dumps(fields).encode()


def decode(text: bytes) -> Json:
    """Empty unless the text is a JSON object."""
    try:
        fields = json.loads(text.decode())
    except (ValueError, RecursionError):
        return {}
    return fields if isinstance(fields, dict) else {}
