#!/usr/bin/env python3
"""Checks that a checkout on a case-insensitive disk, as on a Mac, gives every target its own files.

Such a disk merges Sources/VikDB and Sources/vikdb under one of their names. This merges them in a copy, once under
each name, and asks SwiftPM for the files of the targets.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SPELLINGS = ("VikDB", "vikdb")


def colliding_paths() -> list[str]:
    """The files and folders whose paths differ from another only in case, in lower case."""
    listing = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True)
    files = [Path(name) for name in listing.split("\0") if name]
    paths = {str(path) for file in files for path in (file, *file.parents)}
    counts = Counter(path.lower() for path in paths)
    return sorted(path for path, count in counts.items() if count > 1 and path != "sources/vikdb")


def files_by_target(package: Path, scratch: Path) -> dict[str, list[str]]:
    swift = os.environ.get("SWIFT", "swift")
    command = [swift, "package", "--scratch-path", str(scratch), "describe", "--type", "json"]
    targets = json.loads(subprocess.check_output(command, cwd=package))["targets"]
    return {
        target["name"]: sorted(f"{target['path']}/{source}".lower() for source in target["sources"])
        for target in targets
    }


def copy_merged(spelling: str, package: Path) -> None:
    package.mkdir()
    shutil.copy(ROOT / "Package.swift", package)
    shutil.copytree(ROOT / "Tests", package / "Tests")
    for folder in (ROOT / "Sources").iterdir():
        name = spelling if folder.name in SPELLINGS else folder.name
        shutil.copytree(folder, package / "Sources" / name, dirs_exist_ok=True)


def main() -> int:
    problems = [f"{path} has two spellings: rename one" for path in colliding_paths()]
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        expected = files_by_target(ROOT, work / "scratch")
        for spelling in SPELLINGS:
            package = work / f"merged-{SPELLINGS.index(spelling)}"
            copy_merged(spelling, package)
            found = files_by_target(package, work / "scratch")
            wrong = [target for target, files in expected.items() if found.get(target) != files]
            problems += [f"{target} has other files in a merged Sources/{spelling}" for target in wrong]
    for problem in problems:
        print(problem, file=sys.stderr)
    if not problems:
        print(f"All {len(expected)} targets have their own files on a case-insensitive disk.")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
