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
FOLDERS = ["Sources", "Tests", "clients", "deploy", "docs", "examples", "scripts"]
# These describe earlier releases, or other packages, or have wrong paths on purpose.
SKIPPED = ("Tests/Fixtures/", "Tests/VikLintTests/", "clients/swift-example/")
EXAMPLE_PATHS = ("Sources/hello", "Tests/outages.py")

# A path may follow a variable, as in `$PWD/`, or `./` and `../`, but no other folder.
START = r"(?:(?<![\w./-])|(?<=\./)|(?<=[A-Z})\"' ]/))"
PATH = re.compile(START + rf"((?:\.ci|{'|'.join(FOLDERS)})/[\w./+-]*)(.?)")
BESIDE_SCRIPT = re.compile(r'\$\(dirname "\$0"\)/([\w./-]+)')
ALTERNATIVES = re.compile(r"(\S*)\{([\w.-]+(?:,[\w./*-]+)+)\}(\S*)")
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
        is_skipped = name.startswith(SKIPPED) and name != "Tests/Fixtures/README.md"
        if file.is_symlink() or not file.is_file() or is_generated or is_skipped:
            continue
        try:
            yield name, file.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue


def expanded(line: str) -> str:
    """The line, with a word such as `a/{b,c}.sh` written out as the shell would."""
    return ALTERNATIVES.sub(lambda word: " ".join(word[1] + part + word[3] for part in word[2].split(",")), line)


def problems(name: str, line: str) -> Iterator[str]:
    for path in BESIDE_SCRIPT.findall(line):
        if not ((ROOT / name).parent / path).exists():
            yield f"there is no {path} beside this script"
    # The Python client has a folder `examples` of its own.
    bases = [ROOT, ROOT / "clients/python"] if name.startswith("clients/python/") else [ROOT]
    for path, following in PATH.findall(expanded(line)):
        path = path.rpartition("/")[0] if following in PLACEHOLDERS else path.rstrip(".")
        if not path.startswith(EXAMPLE_PATHS) and not any((base / path).exists() for base in bases):
            yield f"there is no {path}"
    for page, heading in HEADING.findall(line):
        if (ROOT / page).exists() and f"# {heading}\n" not in (ROOT / page).read_text(encoding="utf-8"):
            yield f'{page} has no heading "{heading}"'


def main() -> int:
    findings = [
        f"{name}:{number}: error: {problem}"
        for name, text in texts()
        for number, line in enumerate(text.splitlines(), start=1)
        for problem in problems(name, line)
    ]
    for finding in findings:
        print(finding)
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
