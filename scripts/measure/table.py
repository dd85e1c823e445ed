"""Markdown tables for the scripts in this directory.

`results[work][side]` is a list with one dictionary per run, keyed by the figure's name. The first side is compared with
each of the others.
"""
import statistics
import sys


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
    """Empty if either side lacks the figure."""
    pair = [values(side, figure) for side in (runs, others)]
    return f"{statistics.median(pair[0]) / statistics.median(pair[1]):.2f}" if all(pair) else ""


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
