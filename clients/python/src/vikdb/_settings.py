"""Where a client connects, and with which credentials: from its arguments, or else from the VIKDB_* variables."""

import codecs
import os
import re
import ssl
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NoReturn
from urllib.parse import urlsplit

from ._arguments import Duration, seconds

FilePath = str | os.PathLike[str]

# The cluster remembers an idempotency key for at least this long, so no retry may come later.
MAX_TIMEOUT = 600
MAX_FILE_BYTES = 4 << 20


@dataclass(frozen=True)
class Endpoint:
    scheme: str
    host: str
    port: int

    @classmethod
    def parse(cls, url: str) -> "Endpoint":
        if not isinstance(url, str):
            raise TypeError(f'an endpoint must be a str such as "http://host:8080", not {type(url).__name__}')
        if "@" in url:
            raise ValueError("an endpoint must not contain a user name or password: pass token= instead")
        pattern = r"(?:(https?)://)?([a-z0-9._-]+|\[[0-9a-f:.]+\])(?::([0-9]{1,5}))?/?"
        if match := re.fullmatch(pattern, _trim(url).lower()):
            scheme, host, digits = match.groups()
            port = int(digits) if digits else {"http": 80, "https": 443}.get(scheme, 0)
            if 0 < port < 65536:
                return cls(scheme or "http", host.strip("[]"), port)
        raise ValueError(f"invalid endpoint {url!r}: write http://host:port or https://host:port")

    @classmethod
    def of_redirect(cls, location: str) -> "Endpoint | None":
        try:
            parts = urlsplit(location)
            return cls.parse(f"{parts.scheme}://{parts.netloc}")
        except ValueError:
            return None

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}"


class Token:
    """A client's token, if it has one. Not a dataclass, whose repr would show the secret."""

    def __init__(self, text: str | None, file: FilePath | None) -> None:
        if text is None and file is None:
            text = _variable("VIKDB_TOKEN")
            file = _variable("VIKDB_TOKEN_FILE")
        if text is not None and file is not None:
            raise ValueError("set only one of token (VIKDB_TOKEN) and token_file (VIKDB_TOKEN_FILE)")
        # The program may change its directory before the file is read again.
        self._file = None if file is None else os.path.abspath(file)
        self.text = None if text is None else self._check(text, "the token")
        self._read_file()

    def replace(self, rejected: str | None) -> bool:
        """Reads the file again, in case the token was rotated. Returns whether there is another token to try."""
        try:
            self._read_file()
        except ValueError:
            # The file may be half written. The node's rejection is the error to report.
            return False
        return self.text != rejected

    def _read_file(self) -> None:
        if self._file is not None:
            self.text = self._check(_read_text(self._file, "token file"), f"the token in {self._file}")

    @staticmethod
    def _check(text: str, name: str) -> str:
        if not isinstance(text, str):
            raise TypeError(f"{name} must be a str, not {type(text).__name__}")
        if not re.fullmatch(r"[!-~]+", _trim(text)):
            raise ValueError(f"{name} must be one line of printable ASCII without spaces, such as NAME.SECRET")
        return _trim(text)


class Settings:
    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        timeout: Duration,
        token: Token,
        ca_file: FilePath | None,
        cert_file: FilePath | None,
        key_file: FilePath | None,
    ) -> None:
        self.endpoints = _parse_endpoints(endpoints)
        self.timeout = seconds(timeout, "timeout")
        if not 0 < self.timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout must be more than 0 and at most {MAX_TIMEOUT} seconds, but is {timeout}")
        self.token = token
        self.tls = _make_tls_context(
            self.endpoints,
            _variable("VIKDB_TLS_CA_FILE") if ca_file is None else ca_file,
            _variable("VIKDB_TLS_CERT_FILE") if cert_file is None else cert_file,
            _variable("VIKDB_TLS_KEY_FILE") if key_file is None else key_file,
        )


def _parse_endpoints(urls: str | Iterable[str] | None) -> list[Endpoint]:
    if urls is None:
        urls = _variable("VIKDB_ENDPOINTS") or "http://localhost:8080"
    if isinstance(urls, str):
        urls = [url for url in urls.split(",") if url.strip()]
    endpoints = list(dict.fromkeys(map(Endpoint.parse, urls)))
    if not endpoints:
        raise ValueError('pass at least one endpoint, such as "http://localhost:8080"')
    if len({endpoint.scheme for endpoint in endpoints}) > 1:
        raise ValueError("the endpoints mix http and https: use one scheme for all")
    return endpoints


def _make_tls_context(
    endpoints: list[Endpoint], ca_file: FilePath | None, cert_file: FilePath | None, key_file: FilePath | None
) -> ssl.SSLContext | None:
    if endpoints[0].scheme == "http":
        if any(file is not None for file in (ca_file, cert_file, key_file)):
            raise ValueError(f"TLS files are configured, but {endpoints[0]} would not use them: write https://")
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca_file is None:
        context.load_default_certs()
    else:
        _load_authorities(context, ca_file)
    if cert_file is not None and key_file is not None:
        _load_identity(context, cert_file, key_file)
    elif cert_file is not None or key_file is not None:
        raise ValueError("set both cert_file (VIKDB_TLS_CERT_FILE) and key_file (VIKDB_TLS_KEY_FILE), or neither")
    return context


def _load_authorities(context: ssl.SSLContext, file: FilePath) -> None:
    # Bundles have comments in any language, but Python accepts only ASCII.
    text = _read_text(file, "CA file").encode("ascii", "ignore").decode()
    try:
        context.load_verify_locations(cadata="\n".join(line.strip() for line in text.splitlines()))
    except (ssl.SSLError, ValueError):
        raise ValueError(f"the CA file {file} must contain certificates in PEM format") from None


def _load_identity(context: ssl.SSLContext, cert_file: FilePath, key_file: FilePath) -> None:
    # OpenSSL would otherwise ask for the password on the terminal.
    def reject_encryption() -> NoReturn:
        raise ValueError(f"the key file {key_file} is encrypted: decrypt it with `openssl pkey`")

    try:
        context.load_cert_chain(cert_file, key_file, password=reject_encryption)
    except OSError as error:
        raise ValueError(
            f"{cert_file} and {key_file} must be a certificate and its key, in PEM format and UTF-8: {error}"
        ) from None


def _read_text(path: FilePath, name: str) -> str:
    try:
        with open(os.fspath(path), "rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise ValueError(f"cannot read the {name} {path}: {error.strerror}") from None
    if len(data) > MAX_FILE_BYTES:
        raise ValueError(f"{path} is too large to be a {name}")
    # PowerShell's `>` writes UTF-16.
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")


def _variable(name: str) -> str | None:
    return os.environ.get(name) or None


def _trim(text: str) -> str:
    """Text from a file often has a line ending or a byte order mark."""
    return text.lstrip("\ufeff").strip()
