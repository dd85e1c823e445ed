#!/usr/bin/env python3
"""Writes docs/cli.md and docs/flags.md from the help of vikdb and vikbench.

    scripts/docs/cli-reference.py [DIR]              DIR holds the programs; default: .build/release
    scripts/docs/cli-reference.py --check [DIR]      only prints a diff, and exits with 1 if a page is outdated
"""
import itertools
import os
import re
import subprocess
import sys
import textwrap
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from generated_pages import main, markdown, paragraph, table

NOTICE = "<!-- Generated from the programs' help: run scripts/docs/cli-reference.py. -->"
# vikbench dispatches to `storage` itself, so its help does not list that command.
BENCHMARKS = ["vikbench", "vikbench storage"]
# This command's flags have a page of their own.
NODE_COMMAND = "vikdb run"
NODE_FLAGS = "Its flags are listed under [node flags](flags.md)."

# A description starts in column 27: on its label's line, or on the next if the label is too long.
ENTRY = re.compile(r"^  (?:(\S.*)\n {26}|(\S.{22}) )(\S.*)$", re.MULTILINE)
SECTION_TITLE = re.compile(r"^([A-Z][A-Z0-9 ,'&/-]*):$", re.MULTILINE)
# A help text may end with a line that points to more help, or to the pages that this script writes.
POINTER = re.compile(r"^(?:  See '.*' for detailed help\.| {0,2}\S.*docs/\S+\.md.*)\n*\Z", re.MULTILINE)
DEFAULT = re.compile(r" \(default: (.*)\)$")
# A flag that this many commands share is described only once.
SHARED_FLAG_USES = 4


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
    # The arguments and flags, by the title of their section.
    sections: dict[str, list[Entry]]
    # The full names of the subcommands, by the title of their group.
    groups: dict[str, list[str]]

    @property
    def arguments(self) -> list[Entry]:
        return [entry for entries in self.sections.values() for entry in entries]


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
    text = help_text(programs, command)
    parts = re.fullmatch(r"OVERVIEW: (.*?)\n(.*?)\nUSAGE: (.*?)\n(\n.*)", text, re.DOTALL)
    if not parts:
        sys.exit(f"the help of {command} lacks an overview or a usage")
    page = Help(command, parts[1], parts[2].strip("\n"), parts[3], {}, {})
    before, *sections = SECTION_TITLE.split(parts[4])
    leftovers = before + "".join(ENTRY.sub("", body) for body in sections[1::2])
    if unread := POINTER.sub("", leftovers).strip():
        sys.exit(f"cannot parse this part of the help of {command}:\n{unread}")
    for title, body in zip(sections[::2], sections[1::2], strict=True):
        entries = [Entry((long or short).strip(), description) for long, short, description in ENTRY.findall(body)]
        if title.endswith("SUBCOMMANDS"):
            group = title.removesuffix("SUBCOMMANDS").strip().lower()
            page.groups[group] = [f"{command} {entry.label.split()[0]}" for entry in entries]
        else:
            page.sections[title] = [entry for entry in entries if not entry.label.endswith("--help")]
    return page


def read_with_subcommands(programs: Path, command: str) -> list[Help]:
    page = read_help(programs, command)
    names = itertools.chain.from_iterable(page.groups.values())
    return [page, *(child for name in names for child in read_with_subcommands(programs, name))]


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


def argument_row(entry: Entry) -> list[str]:
    meaning = entry.description
    if "|" in entry.label:
        # The label already lists the values.
        meaning = re.sub(r" \(values: [^;)]*\)|(?<=\()values: [^;)]*; ", "", meaning)
    return [f"`{spelling(entry)}`", markdown(meaning)]


def argument_table(entries: list[Entry]) -> str:
    return table(["argument", "meaning"], [argument_row(entry) for entry in entries])


def shared_flag_names(page: Help, connection: list[Entry], others: list[Entry]) -> list[str]:
    has_connection = all(entry in page.arguments for entry in connection)
    listed = others if has_connection else connection + others
    names = [f"`{spelling(entry).split()[0]}`" for entry in page.arguments if entry in listed]
    return ["the connection flags", *names] if has_connection else names


def section(page: Help, connection: list[Entry], others: list[Entry]) -> list[str]:
    level = "###" if " " in page.command else "##"
    blocks = [f"{level} {page.command}", paragraph(markdown(page.abstract)), fenced(synopsis(page))]
    if page.command == NODE_COMMAND:
        return [*blocks, NODE_FLAGS]
    blocks += discussion_blocks(page.discussion)
    if own := [entry for entry in page.arguments if entry not in connection + others]:
        blocks.append(argument_table(own))
    if names := shared_flag_names(page, connection, others):
        blocks.append(paragraph(f"It takes these [common flags](#common-flags): {', '.join(names)}."))
    return blocks


def index(groups: dict[str, list[str]]) -> str:
    rows = []
    for title, commands in groups.items():
        links = [f"[`{command.removeprefix('vikdb ')}`](#{command.replace(' ', '-')})" for command in commands]
        rows.append([title or "node", ", ".join(links)])
    return table(["group", "commands"], rows)


def commands_page(vikdb: list[Help], benchmarks: list[Help]) -> list[str]:
    uses = Counter(entry for page in vikdb for entry in page.arguments if entry.label.startswith("-"))
    connection = [entry for entry, count in uses.items() if count > len(vikdb) / 2]
    others = [entry for entry, count in uses.items() if count >= SHARED_FLAG_USES and entry not in connection]
    blocks = [
        "# Commands", NOTICE, index(vikdb[0].groups | {"benchmarks": BENCHMARKS}),
        *section(vikdb[0], connection, others), "### Common flags",
        "Many commands share these flags. The *connection flags* say how to reach the cluster:",
        argument_table(connection), "The other common flags are:", argument_table(others)]
    for page in vikdb[1:] + benchmarks:
        blocks += section(page, connection, others)
    return blocks


def flag_row(entry: Entry) -> list[str]:
    default = DEFAULT.search(entry.description)
    meaning = DEFAULT.sub("", entry.description)
    return [f"`{spelling(entry)}`", f"`{default[1]}`" if default else "", markdown(meaning)]


def heading(title: str) -> str:
    """The title of a section, which the help prints in capitals, as a heading."""
    if title == "OPTIONS":
        # The parser's own title for the flags that belong to no group.
        return "## Other flags"
    return "## " + re.sub(r"(?i)\b(?:api|https?|tls)\b", lambda name: name[0].upper(), title.capitalize())


def flags_page(node: Help) -> list[str]:
    introduction = (
        f"These are the flags of [`{NODE_COMMAND}`](cli.md#vikdb-run). They take one dash or two, and can also be set "
        "in the environment (`VIKDB_FLAG_NODE_ID=node1`) or in a `-config` file (`node-id = node1`).")
    blocks = ["# Node flags", NOTICE, paragraph(introduction), *discussion_blocks(node.discussion)]
    for title, entries in node.sections.items():
        if entries:
            blocks += [heading(title), table(["flag", "default", "meaning"], [flag_row(entry) for entry in entries])]
    return blocks


def pages(programs: Path) -> dict[str, list[str]]:
    vikdb = read_with_subcommands(programs, "vikdb")
    benchmarks = [page for command in BENCHMARKS for page in read_with_subcommands(programs, command)]
    node = next(page for page in vikdb if page.command == NODE_COMMAND)
    return {"docs/cli.md": commands_page(vikdb, benchmarks), "docs/flags.md": flags_page(node)}


if __name__ == "__main__":
    main(__doc__, pages)
