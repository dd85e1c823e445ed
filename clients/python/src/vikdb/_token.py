"""A client's access token, which follows its file."""

import contextlib
import logging
import os
import re

from ._clock import now
from ._files import FilePath, read_text, trim
from ._log import WarnOnce, log

# A token file is read again for a request that comes this long after the last read.
LIFETIME = 5.0
# How long the previous token stands in for a new one that is rejected, before that gets another try.
FALLBACK_TIME = 60.0
# A call may try the file's new token, and then the previous one.
MAX_TOKEN_CHANGES = 2


class Token:
    """A client's token, if it has one. Not a dataclass, whose repr would show the secret."""

    def __init__(self, text: str | None, file: FilePath | None) -> None:
        if text is None and file is None:
            text = os.environ.get("VIKDB_TOKEN") or None
            file = os.environ.get("VIKDB_TOKEN_FILE") or None
            if text and file:
                log(logging.WARNING, "VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too")
                file = None
        if text is not None and file is not None:
            raise ValueError("set only one of token and token_file")
        # The program may change its directory before the file is read again.
        self._file = None if file is None else os.path.abspath(file)
        # It may be the token itself, which a message with the path would write to a log.
        if file is not None and not os.path.isabs(file) and not os.path.exists(file):
            raise ValueError(
                f"cannot read the token file: it was not found under {os.getcwd()}. "
                "If you gave the token itself, pass it as token=, or set VIKDB_TOKEN"
            )
        self._latest = self._read_file() if text is None else self._check(text, "the token")
        # Kept until a node has accepted the latest, because the file may have been replaced wrongly.
        self._previous: str | None = None
        self._read_at = now()
        self._fallback_until = 0.0
        self._warning = WarnOnce("trying the previous token")

    def current(self) -> str | None:
        # The clock may be another machine's, if the client was pickled.
        if self._file is not None and abs(now() - self._read_at) >= LIFETIME:
            self._reread()
        previous = self._previous
        return previous if previous and now() < self._fallback_until else self._latest

    def is_outdated(self, text: str | None) -> bool:
        """Whether there is a new secret for the token of a stream. Another token may not be allowed to continue it."""
        current = self.current()
        return bool(current and text and current != text and current.partition(".")[0] == text.partition(".")[0])

    def note_accepted(self, text: str | None) -> None:
        if self._previous and text == self._latest:
            self._previous = None
            self._warning.reset()

    def replace(self, rejected: str | None, status: int) -> bool:
        """Returns whether there is another token to try after a rejection with this status."""
        self._reread()
        if status == 401 and rejected == self._previous:
            self._previous = None
        elif status == 401 and rejected == self._latest and self._previous:
            self._fallback_until = now() + FALLBACK_TIME
            self._warning.warn(f"the cluster rejects the new one in {self._file}")
        return self.current() != rejected

    def _reread(self) -> None:
        self._read_at = now()
        # A pipe can be read only once, and opening it again could block.
        if self._file is not None and os.path.isfile(self._file):
            # The file may be half written.
            with contextlib.suppress(ValueError):
                if (text := self._read_file()) != self._latest:
                    self._previous, self._latest, self._fallback_until = self._previous or self._latest, text, 0

    def _read_file(self) -> str | None:
        return self._file and self._check(read_text(self._file, "token file"), f"the token in {self._file}")

    @staticmethod
    def _check(text: str, name: str) -> str:
        if not isinstance(text, str):
            raise TypeError(f"{name} must be a str, not {type(text).__name__}")
        if not re.fullmatch(r"[!-~]+", trim(text)):
            raise ValueError(f"{name} must be one line of printable ASCII without spaces, such as NAME.SECRET")
        return trim(text)
