"""A client's TLS settings, which follow their files when an operator replaces them."""

import os
import ssl
import stat
from typing import NoReturn

from ._files import FilePath, read_text
from ._log import WarnOnce


class TlsFiles:
    def __init__(self, ca_file: FilePath | None, cert_file: FilePath | None, key_file: FilePath | None) -> None:
        if (cert_file is None) != (key_file is None):
            raise ValueError("set both cert_file (VIKDB_TLS_CERT_FILE) and key_file (VIKDB_TLS_KEY_FILE), or neither")
        # Later errors name the path, but this may be the key itself.
        for name, file in (("cert_file", cert_file), ("key_file", key_file)):
            if file is not None and not os.path.exists(file):
                raise ValueError(f"cannot find the {name}: give its path, not its contents")
        # The program may change its directory before the files are read again.
        self._ca, self._cert, self._key = (
            None if file is None else os.path.abspath(file) for file in (ca_file, cert_file, key_file)
        )
        self._warning = WarnOnce("the TLS files have changed, but their previous contents stay in use")
        self._stamps = self._read_stamps()
        self._context = self._load()

    def __reduce__(self) -> tuple[type["TlsFiles"], tuple[str | None, ...]]:
        """A context cannot be pickled, so a copy reads the files again."""
        return TlsFiles, (self._ca, self._cert, self._key)

    def context(self) -> ssl.SSLContext:
        """The settings for a new connection."""
        stamps = self._read_stamps()
        if stamps != self._stamps and None not in stamps:
            try:
                self._context = self._load()
            except ValueError as error:
                # A file may be half written, or the key may not have followed its certificate yet.
                self._warning.warn(error)
            else:
                self._stamps = stamps
                self._warning.reset()
        return self._context

    def _read_stamps(self) -> list[object]:
        authorities = self._ca or ssl.get_default_verify_paths().cafile
        # gevent replaces the class, which breaks earlier contexts. gunicorn's --preload creates clients before that.
        return [ssl.SSLContext, *(_stamp(file) for file in (authorities, self._cert, self._key) if file)]

    def _load(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if self._ca is None:
            context.load_default_certs()
        else:
            _load_authorities(context, self._ca)
        if self._cert and self._key:
            _load_identity(context, self._cert, self._key)
        return context


def _stamp(path: str) -> object:
    """Changes when the file does. None unless it can be read again, as a pipe or a deleted file cannot."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return (status.st_ino, status.st_size, status.st_ctime_ns) if stat.S_ISREG(status.st_mode) else None


def _load_authorities(context: ssl.SSLContext, file: FilePath) -> None:
    # Bundles have comments in any language, but Python accepts only ASCII.
    text = read_text(file, "CA file").encode("ascii", "ignore").decode()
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
