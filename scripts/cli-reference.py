#!/usr/bin/env python3
"""Writes docs/cli.md from the help of vikdb and vikbench.

    scripts/cli-reference.py [DIR]              DIR holds the programs; default: .build/release
    scripts/cli-reference.py --check [DIR]      writes nothing; prints a diff and exits with 1 if the page is outdated
"""
import argparse
import difflib
import itertools
import os
import re
import shlex
import subprocess
import sys
import textwrap
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PAGE = "docs/cli.md"
COLUMNS = 120
# vikbench dispatches to `storage` itself, so its help does not list that command.
BENCHMARKS = ["vikbench", "vikbench storage"]
# FlagTableTests generates the table of this command's flags.
NODE_COMMAND = "vikdb run"
NODE_FLAGS = "[Operations](operations.md#flags) lists the flags."

# A description starts in column 27: on its label's line, or on the next if the label is too long.
ENTRY = re.compile(r"^  (?:(\S.*)\n {26}|(\S.{22}) )(\S.*)$", re.MULTILINE)
FLAG = re.compile(r"(?<![^\s(])(--?[a-z][a-z0-9-]*)")


class Entry(NamedTuple):
    """An argument, flag or subcommand in a help text."""
    label: str
    description: str


@dataclass
class Help:
    command: str
    abstract: str
    discussion: str
    usage: str
    arguments: list[Entry]
    # The full names of the subcommands, by the title of their group.
    groups: dict[str, list[str]]


def help_text(programs: Path, command: str) -> str:
    """A command's help, unwrapped, and unaffected by the terminal or by VIKDB_ variables."""
    program, *words = command.split()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("VIKDB_")}
    try:
        return subprocess.run(
            [str(programs / program), *words, "--help"], env=environment | {"COLUMNS": "10000"}, check=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, encoding="utf-8").stdout
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"cannot read the help of {command}: {error}\nRun make build, or name the programs' directory.")


def read_help(programs: Path, command: str) -> Help:
    text = re.sub(r"(?m)^  See '.*' for detailed help\.$", "", help_text(programs, command))
    parts = re.fullmatch(r"OVERVIEW: (.*?)\n(.*?)\nUSAGE: (.*?)\n(\n.*)", text, re.DOTALL)
    if not parts:
        sys.exit(f"the help of {command} lacks an overview or a usage")
    page = Help(command, parts[1], parts[2].strip("\n"), parts[3], [], {})
    before, *sections = re.split(r"(?m)^([A-Z][A-Z ]*):$", parts[4])
    if unread := (before + "".join(ENTRY.sub("", body) for body in sections[1::2])).strip():
        sys.exit(f"cannot parse this part of the help of {command}:\n{unread}")
    for title, body in zip(sections[::2], sections[1::2], strict=True):
        entries = [Entry((long or short).strip(), description) for long, short, description in ENTRY.findall(body)]
        if title.endswith("SUBCOMMANDS"):
            group = title.removesuffix("SUBCOMMANDS").strip().lower()
            page.groups[group] = [f"{command} {entry.label.split()[0]}" for entry in entries]
        else:
            page.arguments += [entry for entry in entries if not entry.label.endswith("--help")]
    return page


def read_with_subcommands(programs: Path, command: str) -> list[Help]:
    page = read_help(programs, command)
    names = itertools.chain.from_iterable(page.groups.values())
    return [page, *(child for name in names for child in read_with_subcommands(programs, name))]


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


def fenced(text: str) -> str:
    return f"```text\n{text}\n```"


def discussion_blocks(text: str) -> list[str]:
    """Paragraphs of prose, and code blocks for the indented lines."""
    blocks = []
    for part in re.split(r"\n{2,}", text) if text else []:
        for is_indented, lines in itertools.groupby(part.split("\n"), lambda line: line.startswith(" ")):
            block = "\n".join(lines)
            blocks.append(fenced(textwrap.dedent(block)) if is_indented else paragraph(markdown(block)))
    return blocks


def synopsis(page: Help) -> str:
    """The usage, with one placeholder for all optional flags."""
    usage = re.sub(r"(?: \[--?[a-z][^\]]*\])+", " [<options>]", page.usage)
    return "\n".join(line.strip() for line in usage.split("\n"))


def spelling(entry: Entry) -> str:
    """The label, with only the one-dash form of a flag that has both."""
    return re.sub(r"(-[a-z0-9-]+), -\1(?![a-z0-9-])", r"\1", entry.label)


def table(header: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", "\\|") for cell in row) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def argument_table(entries: list[Entry]) -> str:
    return table(["argument", "meaning"], [[f"`{spelling(entry)}`", markdown(entry.description)] for entry in entries])


def section(page: Help, common: list[Entry]) -> list[str]:
    level = "###" if " " in page.command else "##"
    blocks = [f"{level} {page.command}", paragraph(markdown(page.abstract)), fenced(synopsis(page))]
    blocks += discussion_blocks(page.discussion)
    if page.command == NODE_COMMAND:
        return [*blocks, NODE_FLAGS]
    if own := [entry for entry in page.arguments if entry not in common]:
        blocks.append(argument_table(own))
    shared = [f"`{spelling(entry).split()[0]}`" for entry in page.arguments if entry in common]
    if shared:
        which = "" if len(shared) == len(common) else " " + ", ".join(shared)
        blocks.append(paragraph(f"It takes the [common flags](#common-flags){which}."))
    return blocks


def reference(programs: Path) -> str:
    vikdb = read_with_subcommands(programs, "vikdb")
    benchmarks = [page for command in BENCHMARKS for page in read_with_subcommands(programs, command)]
    uses = Counter(entry for page in vikdb for entry in page.arguments)
    common = [entry for entry, count in uses.items() if count > len(vikdb) / 2]

    groups = {name: title for page in vikdb for title, names in page.groups.items() for name in names}
    index = [
        [f"[`{page.command}`](#{page.command.replace(' ', '-')})", groups.get(page.command, ""),
         markdown(page.abstract)] for page in vikdb + benchmarks]
    blocks = [
        "# Commands", "<!-- Generated from the programs' help: run scripts/cli-reference.py. -->",
        table(["command", "group", "purpose"], index),
        *section(vikdb[0], common), "### Common flags", argument_table(common)]
    for page in vikdb[1:] + benchmarks:
        blocks += section(page, common)
    return "\n\n".join(blocks) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, nargs="?", metavar="DIR", help="the directory of vikdb and vikbench")
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    options = parser.parse_args()
    path = ROOT / PAGE
    generated = reference((options.programs or ROOT / ".build/release").absolute())
    if not options.check:
        path.write_text(generated, encoding="utf-8")
        return
    current = path.read_text(encoding="utf-8") if path.exists() else ""
    if current != generated:
        diff = difflib.unified_diff(current.splitlines(True), generated.splitlines(True), PAGE, "the programs' help")
        print("".join(diff), end="", flush=True)
        directory = f" {shlex.quote(str(options.programs))}" if options.programs else ""
        sys.exit(f"{PAGE} is out of date: run scripts/cli-reference.py{directory}")


if __name__ == "__main__":
    main()
