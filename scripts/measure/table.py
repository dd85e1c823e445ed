"""Markdown tables for the scripts in this directory.

`results[work][side]` is a list with one dictionary per run, keyed by the figure's name. The first side is compared with
each of the others, run by run.
"""
import statistics
import sys

from rounds import STEAL


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def values(runs, figure):
    return [run[figure] for run in runs if figure in run]


def cell(runs, figure):
    found = values(runs, figure)
    if not found:
        return ""
    spread = f" ({number(min(found))} to {number(max(found))})" if len(found) > 1 else ""
    return number(statistics.median(found)) + spread


def ratio(runs, others, figure):
    """The median and range of each round's ratio. Empty unless both sides have the figure in every round."""
    ours, theirs = values(runs, figure), values(others, figure)
    is_complete = 0 < len(runs) == len(ours) == len(theirs)
    if figure == STEAL or not is_complete or 0 in theirs:
        return ""
    ratios = [one / other for one, other in zip(ours, theirs)]
    text = f"{statistics.median(ratios):.2f}"
    if len(ratios) == 1:
        return text
    text += f" ({min(ratios):.2f} to {max(ratios):.2f})"
    return f"no clear difference: {text}" if min(ratios) <= 1 <= max(ratios) else text


def print_row(cells):
    print("|" + "".join(f" {text} |" if text else " |" for text in cells))


def print_head(title, cells):
    print(f"\n### {title}\n")
    print_row(cells)
    print("|---" * len(cells) + "|")


def print_results(title, results, pairs=()):
    """Prints a row for each figure of each workload, then the throughput ratio of each pair of workloads."""
    ours, *others = next(iter(results.values()))
    print_head(title, ["", "", ours, *others, *(f"{ours} / {other}" for other in others)])
    for work, runs in results.items():
        label = work
        for figure in dict.fromkeys(name for side in runs.values() for run in side for name in run):
            print_row([label, figure, *(cell(side, figure) for side in runs.values()),
                       *(ratio(runs[ours], runs[other], figure) for other in others)])
            label = ""
    for work, base in pairs:
        rates = [ratio(results[work][side], results[base][side], "a second") for side in (ours, *others)]
        print_row([f"{work} / {base}", "a second", *rates, *("" for _ in others)])
    sys.stdout.flush()
