"""Where a client connects, and with which credentials: from its arguments, or else from the VIKDB_* variables."""

import os
import ssl
from collections.abc import Iterable

from . import _sandbox
from ._arguments import Duration, seconds
from ._endpoint import Endpoint
from ._files import FilePath, trim
from ._tls import TlsFiles
from ._token import Token

# The cluster remembers an idempotency key for at least this long, so no retry may come later.
MAX_TIMEOUT = 600
_DEFAULT_ENDPOINT = "http://localhost:8080"


class Settings:
    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        timeout: Duration,
        token: Token,
        ca_file: FilePath | None,
        cert_file: FilePath | None,
        key_file: FilePath | None,
        ssl_context: ssl.SSLContext | None,
    ) -> None:
        # Whoever has set up TLS does not mean to send a token in clear.
        has_tls = any(setting is not None for setting in (ssl_context, ca_file, cert_file))
        self.endpoints = _parse_endpoints(endpoints, has_tls)
        self.has_explicit_endpoints = endpoints is not None
        self.timeout = seconds(timeout, "timeout")
        if not 0 < self.timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout must be more than 0 and at most {MAX_TIMEOUT} seconds, but is {timeout}")
        self.token = token
        self._tls = _choose_tls(self.endpoints[0], ssl_context, ca_file, cert_file, key_file)
        self._is_from_environment = endpoints is None or _is_in_environment(self.endpoints)
        self._birthplace = _sandbox.current.id if _sandbox.current else None

    def tls(self) -> ssl.SSLContext | None:
        """The settings for a new connection; None for http."""
        return self._tls.context() if isinstance(self._tls, TlsFiles) else self._tls

    @property
    def diverting_sandbox(self) -> _sandbox.Sandbox | None:
        """The sandbox of the running test, if that must not reach these endpoints."""
        sandbox = _sandbox.current
        if sandbox is None or _sandbox.are_test_nodes(self.endpoints):
            return None
        if self._is_from_environment:
            return None if sandbox.admits(self._birthplace, self.endpoints) else sandbox
        return sandbox if sandbox.is_real(self.endpoints) else None


def endpoints_in(variable: str | None) -> list[Endpoint]:
    """Where this value of VIKDB_ENDPOINTS may lead a program, which may take an empty one for unset."""
    try:
        return _parse_endpoints(variable or _DEFAULT_ENDPOINT)
    except ValueError:
        return []


def _is_in_environment(endpoints: list[Endpoint]) -> bool:
    """A program may read the variable itself, and pass its value."""
    try:
        return endpoints == _parse_endpoints(_variable("VIKDB_ENDPOINTS") or [])
    except ValueError:
        return False


def _parse_endpoints(urls: str | Iterable[str] | None, has_tls: bool = False) -> list[Endpoint]:
    if urls is None:
        urls = os.environ.get("VIKDB_ENDPOINTS", _DEFAULT_ENDPOINT)
        # A script has probably failed to fill it in, and does not mean this machine.
        if not urls.strip():
            raise ValueError(f"VIKDB_ENDPOINTS is empty: list the nodes in it, or unset it to use {_DEFAULT_ENDPOINT}")
    if isinstance(urls, str):
        urls = [url for url in urls.split(",") if trim(url)]
    scheme = "https" if has_tls or _variable("VIKDB_TLS_CA_FILE") or _variable("VIKDB_TLS_CERT_FILE") else "http"
    endpoints = list(dict.fromkeys(Endpoint.parse(url, scheme) for url in urls))
    if not endpoints:
        raise ValueError('pass at least one endpoint, such as "http://localhost:8080"')
    if len({endpoint.scheme for endpoint in endpoints}) > 1:
        raise ValueError("the endpoints mix http and https: use one scheme for all")
    return endpoints


def _choose_tls(
    endpoint: Endpoint, context: ssl.SSLContext | None, *files: FilePath | None
) -> ssl.SSLContext | TlsFiles | None:
    if context is not None:
        if not hasattr(context, "wrap_socket"):
            raise TypeError(f"ssl_context must be an ssl.SSLContext, not {type(context).__name__}")
        if any(file is not None for file in files):
            raise ValueError("pass either ssl_context, or ca_file, cert_file and key_file")
        if endpoint.scheme == "http":
            raise ValueError(f"ssl_context is set, but {endpoint} would not use it: write https://")
        return context
    names = ("VIKDB_TLS_CA_FILE", "VIKDB_TLS_CERT_FILE", "VIKDB_TLS_KEY_FILE")
    files = tuple(_variable(name) if file is None else file for name, file in zip(names, files, strict=True))
    if endpoint.scheme == "https":
        return TlsFiles(*files)
    if any(file is not None for file in files):
        raise ValueError(f"TLS files are configured, but {endpoint} would not use them: write https://")
    return None


def _variable(name: str) -> str | None:
    return os.environ.get(name) or None
