"""Checks the caller's arguments, and converts them to the form that a node expects."""

import math
import re
from binascii import b2a_base64
from datetime import datetime, timedelta, timezone
from typing import Any
from urllib.parse import quote

Data = str | bytes
Duration = float | timedelta
Point = int | datetime
Json = dict[str, Any]

# Proxies may decode escapes, merge slashes and resolve dots, which would turn any other key into a different one.
_PLAIN_SEGMENT = rb"(?!\.\.?(/|$))[A-Za-z0-9._:@-]+"
_PLAIN_KEY = re.compile(_PLAIN_SEGMENT + rb"(/" + _PLAIN_SEGMENT + rb")*")
_URL_ALPHABET = bytes.maketrans(b"+/", b"-_")


def to_bytes(data: Data, name: str) -> bytes:
    if isinstance(data, str):
        return data.encode("utf-8", "surrogateescape")
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"{name} must be str or bytes, not {type(data).__name__}: convert it with str() or json.dumps()")


def key_bytes(key: Data) -> bytes:
    if data := to_bytes(key, "the key"):
        return data
    raise ValueError("the key must not be empty")


def key_text(key: bytes) -> str:
    """The inverse of `to_bytes`, also for keys that are not UTF-8."""
    return key.decode("utf-8", "surrogateescape")


def to_base64(data: bytes) -> str:
    return b2a_base64(data, newline=False).decode()


def key_path(key: bytes) -> str:
    return "/kv/" + _to_url_base64(key)


def raw_path(key: bytes) -> str | None:
    """Where the value is the whole body, which saves Base64 and JSON. None unless the key is a plain path."""
    return "/raw/" + key.decode() if _PLAIN_KEY.fullmatch(key) else None


def _to_url_base64(data: bytes) -> str:
    return b2a_base64(data).translate(_URL_ALPHABET, b"=\n").decode()


def target(path: str, **parameters: bytes | list[bytes] | str | int | None) -> str:
    """Adds a query to a path. Parameters that are None or False are left out, and bytes are sent in Base64."""
    query = {}
    for name, value in parameters.items():
        if isinstance(value, bytes):
            query["encoding"] = "base64"
            query[name] = _to_url_base64(value)
        elif isinstance(value, list):
            query["encoding"] = "base64"
            query[name] = f"&{name}=".join(map(_to_url_base64, value))
        elif value is True:
            query[name] = "true"
        elif value is not None and value is not False:
            text = str(value)
            query[name] = text if text.isascii() and text.isalnum() else quote(text, safe="")
    return path + "?" + "&".join(map("=".join, query.items())) if query else path


def with_parameter(path: str, parameter: str) -> str:
    """Adds `name=value` to the query. A `next_path` may already have that name, with another value."""
    path, _, query = path.partition("?")
    if not query:
        return f"{path}?{parameter}"
    name = parameter.partition("=")[0]
    others = [other for other in query.split("&") if other and other.partition("=")[0] != name]
    return path + "?" + "&".join([*others, parameter])


def seconds(duration: Duration, name: str) -> float:
    if isinstance(duration, timedelta):
        duration = duration.total_seconds()
    if isinstance(duration, bool) or not isinstance(duration, int | float):
        raise TypeError(f"{name} must be a number of seconds or a timedelta, not {type(duration).__name__}")
    if not math.isfinite(duration) or duration < 0:
        raise ValueError(f"{name} must be finite and not negative, but is {duration}")
    return float(duration)


def ttl_seconds(ttl: Duration) -> float:
    result = round(seconds(ttl, "ttl"), 3)
    if result < 1:
        raise ValueError(f"ttl must be at least 1 second, but is {ttl}")
    return result


def integer(number: int, name: str, minimum: int | None = 0) -> int:
    if isinstance(number, bool) or not isinstance(number, int):
        raise TypeError(f"{name} must be an int, not {type(number).__name__}")
    if minimum is not None and number < minimum:
        raise ValueError(f"{name} must be at least {minimum}, but is {number}")
    return number


def point(moment: Point | None, name: str) -> str | None:
    if moment is None:
        return None
    if not isinstance(moment, datetime):
        return str(integer(moment, f"{name}, unless it is a datetime,"))
    if moment.utcoffset() is None:
        raise ValueError(f"{name} needs a time zone: use datetime.now(timezone.utc), or call astimezone()")
    return moment.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")


def key_or_prefix(key: Data | None, prefix: Data | None) -> dict[str, bytes]:
    if key is not None and prefix is None:
        return {"key": key_bytes(key)}
    if prefix is not None and key is None:
        return {"prefix": to_bytes(prefix, "prefix")}
    raise ValueError('pass either a key or prefix=; prefix="" stands for all keys')


def deletable_prefix(prefix: Data) -> bytes:
    if data := to_bytes(prefix, "prefix"):
        return data
    raise ValueError("the prefix must not be empty, because that would delete every key")


def expiry(ttl: Duration | None, lease: int | None = None, keep_ttl: bool = False) -> Json:
    fields: Json = {}
    if ttl is not None:
        fields["ttl"] = ttl_seconds(ttl)
    if lease is not None:
        fields["lease"] = integer(lease, "lease", minimum=1)
    if keep_ttl:
        fields["keep_ttl"] = True
    if len(fields) > 1:
        raise ValueError("pass only one of ttl, lease and keep_ttl")
    return fields


def precondition(if_version: int | None, if_exists: bool | None) -> dict[str, str]:
    if if_version is not None and if_exists is not None:
        raise ValueError("pass only one of if_version and if_exists")
    if if_exists is not None:
        return {"If-Match" if if_exists else "If-None-Match": "*"}
    if if_version is None:
        return {}
    return {"If-Match": f'"{if_version}"'} if integer(if_version, "if_version") else {"If-None-Match": "*"}
