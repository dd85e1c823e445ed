"""Measures several systems in turn, so that a change in the machine's speed affects all of them alike."""
from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Sequence

# With fewer, the range of the ratios is too likely to exclude 1 by chance. With seven, that chance is 1 in 64.
MIN_ROUNDS = 7
# The share of all cores' time that a hypervisor has withheld. More than a few percent makes a tail meaningless.
STEAL = "stolen CPU time, %"

Figures = dict[str, float]
# By workload and side, with one item for each round.
Results = dict[str, dict[str, list[Figures]]]


def cpu_ticks() -> tuple[int, int]:
    """The stolen and the total CPU time since the machine started."""
    with open("/proc/stat", encoding="ascii") as stat:
        # The later columns count the time of guests again.
        columns = [int(ticks) for ticks in stat.readline().split()[1:9]]
    return columns[7], sum(columns)


def with_steal(measure: Callable[[str, str], Figures | None], work: str, side: str) -> Figures | None:
    stolen_before, total_before = cpu_ticks()
    figures = measure(work, side)
    stolen, total = cpu_ticks()
    if figures is None:
        return None
    return {**figures, STEAL: 100 * (stolen - stolen_before) / max(1, total - total_before)}


def take_turns(rounds: int, works: Iterable[str], sides: Sequence[str],
               measure: Callable[[str, str], Figures | None], settle: Callable[[], None]) -> Results:
    """In each round, the sides of a workload run back to back. Their order alternates between rounds.

    `measure` returns None for a workload that does not apply to a side.
    """
    results: Results = {work: {side: [] for side in sides} for work in works}
    for number in range(1, rounds + 1):
        for work, runs in results.items():
            for side in sides if number % 2 == 1 else reversed(sides):
                settle()
                figures = with_steal(measure, work, side)
                if figures is None:
                    continue
                runs[side].append(figures)
                text = "; ".join(f"{name}: {value:,.2f}" for name, value in figures.items())
                print(f"round {number} of {rounds}, {work}, {side}: {text}", file=sys.stderr, flush=True)
    return results


def describe(rounds: int) -> str:
    """Lines of a Markdown list that explain a table of results."""
    text = f"- Median (lowest to highest) of {rounds} round{'s' * (rounds > 1)}; ratios are taken within each round"
    if rounds < MIN_ROUNDS:
        text += f"\n- **Too few rounds to be quoted**: use at least {MIN_ROUNDS}"
    return text
