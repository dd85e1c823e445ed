#!/usr/bin/env python3
"""Checks that the paths exist which scripts, workflows, Containerfiles, pages and messages name.

CI never runs many of those scripts, so nothing else would notice that a file has moved. Where a page is followed by a
heading in quotes, as in alerts, that heading must exist too.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FOLDERS = ["Sources", "Tests", "clients", "deploy", "docs", "scripts"]
# These describe earlier releases, or other packages, or have wrong paths on purpose.
SKIPPED = ("Tests/Fixtures/", "Tests/VikLintTests/", "clients/swift-example/")
EXAMPLE_PATHS = ("Sources/hello", "Tests/outages.py")

# A path may follow a variable, as in `$PWD/`, or `../`, but no other folder.
START = r"(?:(?<![\w./-])|(?<=\.\./)|(?<=[A-Z})]/)|(?<=[\"' ]/))"
PATH = re.compile(START + rf"((?:{'|'.join(FOLDERS)})/[\w./+-]*)(.?)")
# What follows a path if the rest of its last name is a pattern, a variable or a placeholder.
PLACEHOLDERS = tuple("*${<\\…[")
HEADING = re.compile(r'(docs/[\w-]+\.md), \\?"([A-Z][^"\\]*)')


def texts() -> Iterator[tuple[str, str]]:
    """The name and the content of each text file."""
    files = list(ROOT.iterdir())
    for folder in [".ci", ".github", *FOLDERS]:
        files += (ROOT / folder).rglob("*")
    for file in sorted(files):
        name = str(file.relative_to(ROOT))
        is_generated = any(part.startswith(".") or part == "__pycache__" for part in Path(name).parent.parts[1:])
        if file.is_symlink() or not file.is_file() or is_generated or name.startswith(SKIPPED):
            continue
        try:
            yield name, file.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue


def problems(line: str) -> Iterator[str]:
    for path, following in PATH.findall(line):
        path = path.rpartition("/")[0] if following in PLACEHOLDERS else path.rstrip(".")
        if not path.startswith(EXAMPLE_PATHS) and not (ROOT / path).exists():
            yield f"there is no {path}"
    for page, heading in HEADING.findall(line):
        if (ROOT / page).exists() and f"# {heading}\n" not in (ROOT / page).read_text(encoding="utf-8"):
            yield f'{page} has no heading "{heading}"'


def main() -> int:
    findings = [
        f"{name}:{number}: error: {problem}"
        for name, text in texts()
        for number, line in enumerate(text.splitlines(), start=1)
        for problem in problems(line)
    ]
    for finding in findings:
        print(finding)
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
