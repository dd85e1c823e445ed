"""Reads from a job's output how many tests ran, and why others were skipped."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field


@dataclass
class Counts:
    ran: int = 0
    # By reason.
    skipped: Counter[str] = field(default_factory=Counter)

    def add(self, other: Counts) -> None:
        self.ran += other.ran
        self.skipped += other.skipped

    @property
    def skipped_total(self) -> int:
        return sum(self.skipped.values())


def count_swift_tests(output: str) -> Counts:
    """Swift Testing reports each test of a skipped suite, and includes them in its total."""
    totals = re.findall(r"^.{0,4}Test run with (\d+) test", output, re.MULTILINE)
    if not totals:
        return Counts()
    reasons = re.findall(r'^.{0,4}Test .* skipped(?:: "(.*)"|\.)$', output, re.MULTILINE)
    # A failure may quote another summary, so the last one counts.
    return Counts(int(totals[-1]) - len(reasons), Counter(reason or "is disabled" for reason in reasons))


def count_python_tests(output: str) -> Counts:
    summaries = re.findall(r"^\d+ (?:failed|passed|skipped|error).* in [\d.]+s", output, re.MULTILINE)
    if not summaries:
        return Counts()
    counts = Counts(sum(int(number) for number in re.findall(r"(\d+) (?:failed|passed|error)", summaries[-1])))
    for number, reason in re.findall(r"^SKIPPED \[(\d+)\] .*?: (.*)", output, re.MULTILINE):
        counts.skipped[reason] += int(number)
    return counts
