#!/usr/bin/env python3
"""Counts the instructions per log and engine operation under valgrind's callgrind, for the calling thread and a
store of 20,000 keys, and per HTTP put and get in all threads of a standalone node. Unlike timings, these counts are
reproducible.

    scripts/measure/instructions.py             prints them
    scripts/measure/instructions.py --check     also fails if one is more than 5 % above instructions.json
    scripts/measure/instructions.py --save      also writes them to instructions.json
    scripts/measure/instructions.py --profile   also shows the most expensive functions
    scripts/measure/instructions.py --only node --program OLD/vikdb     counts another build's HTTP requests

Each workload of `vikbench storage` runs twice, the second time with more operations. The difference in instructions,
divided by the difference in operations, excludes the fixed costs. Needs ./vikbench and ./vikdb (make build), valgrind
and binutils; takes about three minutes.
"""

import argparse
import glob
import itertools
import json
import os
import re
import subprocess
import sys
import tempfile

import node_instructions

COUNTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "instructions.json")
ALLOWED_GROWTH = 1.05
KEYS = 20_000
FEWER, MORE = 20_000, 60_000
# Each operation, and the workload that it is counted in. A put goes to log and memtable. Gets and steps find their
# blocks in the cache after the first 20,000.
OPERATIONS = [
    ("put", "fillseq", "--writes", FEWER, MORE, []),
    ("put, keys at random", "fillrandom", "--writes", FEWER, MORE, []),
    ("get, found", "readrandom", "--reads", FEWER, MORE, []),
    ("get, not there", "readmissing", "--reads", FEWER, MORE, []),
    ("next, blocks from the file", "readseq", "--reads", KEYS // 4, KEYS, []),
    ("previous, blocks from the file", "readreverse", "--reads", KEYS // 4, KEYS, []),
    ("seek", "seekrandom", "--reads", 2_000, 6_000, ["--seek-nexts", "0"]),
    ("seek and 100 nexts", "seekrandom", "--reads", 1_000, 3_000, ["--seek-nexts", "100"]),
]


def vikbench(scratch, directory, workload, arguments, prefix=()):
    command = [*prefix, f"{scratch}/vikbench", "storage", workload, "--db", directory, "--num", str(KEYS),
               "--no-histogram", "--seed", "1", *arguments]
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)}: {done.stderr}")


def counted(scratch, workload, flag, count, arguments, profile=False):
    """Instructions of the thread that ran the workload, which is the one started last."""
    store = os.path.join(scratch, "puts" if workload.startswith("fill") else "store")
    output = os.path.join(scratch, "callgrind")
    for old in glob.glob(output + "*"):
        os.remove(old)
    vikbench(scratch, store, workload, [flag, str(count), *arguments],
             ["valgrind", "--tool=callgrind", "--separate-threads=yes", f"--callgrind-out-file={output}"])
    last = max(glob.glob(output + "-*"), key=lambda path: int(path.rsplit("-", 1)[1]))
    if profile:
        print(subprocess.run(["callgrind_annotate", last], capture_output=True, text=True).stdout[:6_000])
    with open(last) as file:
        return int(re.search(r"^(?:totals|summary): (\d+)", file.read(), re.MULTILINE).group(1))


def storage_counts(profile):
    with tempfile.TemporaryDirectory() as scratch:
        # Valgrind 3.19 fails on the debugging information of newer compilers.
        subprocess.run(["strip", "--strip-debug", "-o", f"{scratch}/vikbench", "vikbench"], check=True)
        vikbench(scratch, os.path.join(scratch, "store"), "fillseq", [])
        for name, workload, flag, fewer, more, arguments in OPERATIONS:
            few = counted(scratch, workload, flag, fewer, arguments)
            many = counted(scratch, workload, flag, more, arguments, profile)
            yield name, round((many - few) / (more - fewer))


def grown(counts):
    """The operations that take more instructions than instructions.json allows."""
    with open(COUNTS) as file:
        saved = json.load(file)
    if counts.keys() - saved.keys():
        sys.exit("instructions.json lists different operations: regenerate it with --save")
    return [f"{name}: {counts[name]} instructions, {counts[name] / saved[name] - 1:.1%} more than {saved[name]}"
            for name in counts if counts[name] > saved[name] * ALLOWED_GROWTH]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--profile", action="store_true", help="show where the instructions went")
    parser.add_argument("--check", action="store_true", help="fail if an operation takes over 5 %% more than was saved")
    parser.add_argument("--save", action="store_true", help="save the counts, to be committed")
    parser.add_argument("--only", choices=["storage", "node"], help="count only log and engine, or only HTTP requests")
    parser.add_argument("--program", help="the vikdb that serves the HTTP requests (default: the repository's)")
    flags = parser.parse_args()
    program = os.path.abspath(flags.program) if flags.program else "vikdb"
    if flags.check and not os.path.exists(COUNTS):
        sys.exit("instructions.json is missing: create it with --save")
    os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../.."))
    if flags.only != "storage" and not os.path.isfile(program):
        sys.exit(f"{program} is missing: run make build, or name another with --program")
    measured = itertools.chain(storage_counts(flags.profile) if flags.only != "node" else [],
                               node_instructions.counts(program, flags.profile) if flags.only != "storage" else [])
    counts = {}
    print("instructions per operation")
    for name, count in measured:
        counts[name] = count
        print(f"{name:32}{count:10}", flush=True)
    growth = grown(counts) if flags.check else []
    if flags.save:
        if flags.only and os.path.exists(COUNTS):
            with open(COUNTS) as file:
                counts = json.load(file) | counts
        with open(COUNTS, "w") as file:
            json.dump(counts, file, indent=2)
            file.write("\n")
    if growth:
        sys.exit("\n".join(growth))


if __name__ == "__main__":
    main()
