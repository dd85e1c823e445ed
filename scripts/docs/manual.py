#!/usr/bin/env python3
"""Prints a program's manual page, generated from its help.

    scripts/docs/manual.py PROGRAM [COMMAND…]

COMMANDs are subcommands that the program's help does not list. The sections from EXIT STATUS on come from deploy/man.
The date comes from SOURCE_DATE_EPOCH, so that the page is reproducible.
"""

import json
import os
import re
import subprocess
import sys
import textwrap
import time
from pathlib import Path

LINE = 78
MANY = 3


def main():
    program, *unlisted = sys.argv[1:]
    tool = tool_info(program)
    name = tool["commandName"]
    commands = [command for command in tool.get("subcommands", []) if is_shown(command)]
    commands += [tool_info(program, command) for command in unlisted]
    commands += [nested for command in commands for nested in nested_commands(command)]
    # The command that runs when none is given.
    default = next((command for command in commands if command["commandName"] == tool.get("defaultSubcommand")), tool)
    commands = sorted((command for command in commands if command is not default), key=lambda it: it["commandName"])
    seconds = int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))

    date = time.strftime("%Y-%m-%d", time.gmtime(seconds))
    print(f'.TH {name.upper()} 1 {date} "{version(program)}" "User Commands"')
    print(".SH NAME")
    print_lines(f"{name} \\- {escaped(summary(tool))}")
    print(f".SH SYNOPSIS\n.B {name}\n{usage(default)}")
    if commands:
        print(f".br\n.B {name}\n.I command\n.RI [ flags ]")
    print(".SH DESCRIPTION")
    print_text(tool.get("discussion", tool["abstract"]))
    print(".SH OPTIONS")
    if default is not tool:
        print_text(default.get("discussion", default["abstract"]))
    print_groups(arguments(default))
    if commands:
        print_commands(name, commands)
    sys.stdout.write((Path(__file__).parent.parent.parent / "deploy" / "man" / f"{name}.roff").read_text())


def tool_info(program, *command):
    dump = subprocess.run([program, *command, "--experimental-dump-help"], check=True, capture_output=True, text=True)
    return json.loads(dump.stdout)["command"]


def nested_commands(command):
    """A command's own subcommands, under names such as "setup create"."""
    return [nested | {"commandName": f"{command['commandName']} {nested['commandName']}"}
            for nested in command.get("subcommands", []) if is_shown(nested)]


def version(program):
    """The version of VikDB, which only the node prints."""
    node = Path(program).parent / "vikdb"
    return subprocess.run([node, "-version"], check=True, capture_output=True, text=True).stdout.strip()


def summary(command):
    """The abstract in the form that follows the program's name in the NAME section."""
    text = command["abstract"].rstrip(".")
    return text if text.startswith("VikDB") else text[0].lower() + text[1:]


def is_shown(item):
    return item.get("shouldDisplay", True) and item.get("commandName") != "help"


def arguments(command):
    """A command's arguments, except -help."""
    return [argument for argument in command.get("arguments", [])
            if is_shown(argument) and argument.get("preferredName", {}).get("name") not in ("help", "h")]


def print_commands(program, commands):
    """Prints all commands; common flags are described once."""
    everywhere = [argument for command in commands for argument in arguments(command) if "names" in argument]
    shared = [argument for index, argument in enumerate(everywhere)
              if everywhere.count(argument) >= MANY and argument not in everywhere[:index]]
    print(".SH COMMANDS")
    if shared:
        print("Common flags:")
        print_arguments(shared)
    for command in commands:
        name = command["commandName"].removeprefix(program).strip()
        print(f'.SS "{program} {name}"')
        print(f".B {program} {name}\n{usage(command)}\n.PP")
        print_text(command["abstract"])
        if "discussion" in command:
            print(".PP")
            print_text(command["discussion"])
        print_arguments([argument for argument in arguments(command) if argument not in shared])
        known = [spelling(argument) for argument in arguments(command) if argument in shared]
        if known:
            print(".PP\nCommon flags (see above):")
            print_lines(", ".join(f"\\fB{flag}\\fR" for flag in known) + ".")


def usage(command):
    """The synopsis of a command's arguments."""
    words = [".RI [ flags ]"]
    for argument in arguments(command):
        if argument["kind"] == "positional":
            value = escaped(argument["valueName"])
            dots = " ..." if argument["isRepeating"] else ""
            words.append(f'.RI [ {value} "]{dots}"' if argument["isOptional"] else f'.IR {value} "{dots}"')
    return "\n".join(words)


def print_groups(list):
    """Prints arguments under the headings that the help has; those without one come first."""
    print_arguments([argument for argument in list if "sectionTitle" not in argument])
    for title in dict.fromkeys(argument["sectionTitle"] for argument in list if "sectionTitle" in argument):
        print(f'.SS "{escaped(title)}"')
        print_arguments([argument for argument in list if argument.get("sectionTitle") == title])


def print_arguments(list):
    for argument in list:
        value = escaped(argument.get("valueName", ""))
        print(".TP")
        if argument["kind"] == "positional":
            print(f".I {value}")
        elif argument["kind"] == "flag":
            print(f".B {spelling(argument)}")
        else:
            print(f'.BI {spelling(argument)} " {value}"')
        text = argument.get("abstract", "")
        if "defaultValue" in argument:
            text += f" (default: {argument['defaultValue']})"
        print_text(text)


def spelling(argument):
    """The name of a flag as the documentation writes it: with one dash where that is allowed."""
    names = argument["names"]
    name = next((name for name in names if name["kind"] != "long"), names[0])
    return escaped(("--" if name["kind"] == "long" else "-") + name["name"])


def print_text(text):
    """Prints paragraphs separated by blank lines; indented ones are examples and are not reflowed."""
    for index, paragraph in enumerate(re.split(r"\n\s*\n", text.strip("\n"))):
        if index > 0:
            print(".PP")
        if paragraph.startswith(" "):
            print(f".RS 4\n.nf\n{escaped(textwrap.dedent(paragraph))}\n.fi\n.RE")
        else:
            print_lines(escaped(paragraph))


def print_lines(text):
    print("\n".join(textwrap.wrap(text, LINE, break_long_words=False, break_on_hyphens=False)))


def escaped(text):
    """Escapes text so that roff sees no escapes or requests in it, and its dashes can be pasted into a shell."""
    text = text.replace("\\", "\\e").replace("-", "\\-").replace('"', "\\(dq").replace("…", "...")
    text = re.sub(r"(^|\s)(?=[.'])", r"\1\\&", text)
    return "".join(letter if letter.isascii() else f"\\[u{ord(letter):04X}]" for letter in text)


main()
