"""What the generators of the reference pages share: Markdown, and writing or checking the pages."""
import argparse
import difflib
import re
import shlex
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COLUMNS = 120
FLAG = re.compile(r"(?<![^\s(])(--?[a-z][a-z0-9-]*)")


def markdown(text: str) -> str:
    """Formats flags as code, and escapes the rest."""
    parts = FLAG.split(text)
    return "".join(
        f"`{part}`" if index % 2 else re.sub(r"[\\`*<\[$~]|\b_|_\b", r"\\\g<0>", part)
        for index, part in enumerate(parts))


def paragraph(text: str) -> str:
    # One column is left for escaping a line's first word, if that would start a list, heading or quotation.
    wrapped = textwrap.fill(text, COLUMNS - 1, break_long_words=False, break_on_hyphens=False)
    return re.sub(r"(?m)^(?:(?=[-+#>=])|\d+(?=[.)](?: |$)))", r"\g<0>\\", wrapped)


def table(header: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def is_current(page: str, generated: str) -> bool:
    """Whether the page has the generated text. If not, prints the difference."""
    path = ROOT / page
    current = path.read_text(encoding="utf-8") if path.exists() else ""
    diff = difflib.unified_diff(current.splitlines(True), generated.splitlines(True), page, "generated")
    print("".join(diff), end="", flush=True)
    return current == generated


def main(description: str, generate: Callable[[Path], dict[str, list[str]]]) -> None:
    """Runs a generator, which takes the programs' directory and returns each page's path and blocks."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, nargs="?", metavar="DIR", help="the directory of vikdb and vikbench")
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    options = parser.parse_args()
    programs = (options.programs or ROOT / ".build/release").absolute()

    outdated = []
    for page, blocks in generate(programs).items():
        text = "\n\n".join(blocks) + "\n"
        if not options.check:
            (ROOT / page).write_text(text, encoding="utf-8")
        elif not is_current(page, text):
            outdated.append(page)
    if outdated:
        directory = f" {shlex.quote(str(options.programs))}" if options.programs else ""
        sys.exit(f"out of date: {', '.join(outdated)}; run scripts/{parser.prog}{directory}")
