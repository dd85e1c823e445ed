"""Reads the files that hold credentials."""

import codecs
import os

FilePath = str | os.PathLike[str]

MAX_FILE_BYTES = 4 << 20


def read_text(path: FilePath, name: str) -> str:
    try:
        with open(os.fspath(path), "rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        if "\n" in str(path):
            raise ValueError(f"expected the path of the {name}, not its contents") from None
        raise ValueError(f"cannot read the {name} {path}: {error.strerror}") from None
    if len(data) > MAX_FILE_BYTES:
        raise ValueError(f"{path} is too large to be a {name}")
    # PowerShell's `>` writes UTF-16.
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")


def trim(text: str) -> str:
    """Text from a file often has a line ending or a byte order mark."""
    return text.lstrip("\ufeff").strip()
