"""The clock of all deadlines."""

import time

# Leases expire while this machine is suspended. Linux's CLOCK_MONOTONIC leaves that time out; that of macOS does not.
_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def now() -> float:
    return time.clock_gettime(_CLOCK)
