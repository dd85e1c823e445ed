"""Measures stalls of the machine, and imitates them."""

from __future__ import annotations

import os
import random
import tempfile
import threading
import time
from pathlib import Path

# All in seconds. A shorter delay is ordinary scheduling, which every test must tolerate.
MIN_STALL = 0.25
SAMPLING_INTERVAL = 0.02
FREEZE_RANGE = (0.3, 3.0)
# The first freeze comes early, since many jobs are short.
FIRST_GAP_RANGE = (0.1, 3.0)
GAP_RANGE = (2.0, 12.0)
EXIT_TIMEOUT = 30.0


class StallMonitor:
    """Notices when a thread that only sleeps wakes up late."""

    def __init__(self) -> None:
        # The end and the length of each.
        self._stalls: list[tuple[float, float]] = []
        self._last_sample = time.monotonic()
        threading.Thread(target=self._sample, daemon=True).start()

    def longest_since(self, start: float) -> float:
        """Zero if there was none."""
        # After a stall, the caller may run before the sampling thread does.
        unrecorded = time.monotonic() - self._last_sample
        longest = max([unrecorded] + [length for end, length in self._stalls if end > start])
        return longest if longest >= MIN_STALL else 0

    def _sample(self) -> None:
        while True:
            time.sleep(SAMPLING_INTERVAL)
            now = time.monotonic()
            if now - self._last_sample >= MIN_STALL:
                self._stalls.append((now, now - self._last_sample))
            self._last_sample = now


def own_cgroup() -> Path | None:
    """None unless this process may create groups of version 2 in it."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    roots = [fields[1] for fields in mounts if fields[2] == "cgroup2"]
    memberships = Path("/proc/self/cgroup").read_text().splitlines()
    paths = [line.removeprefix("0::") for line in memberships if line.startswith("0::")]
    if not roots or not paths:
        return None
    group = Path(roots[0] + paths[0])
    return group if os.access(group, os.W_OK) else None


class Freezer:
    """Freezes a command and all its descendants at seeded moments.

    It uses a cgroup, because signals would resume the nodes that a test has stopped, and shells would notice them.
    """

    def __init__(self, parent: Path, seed: str) -> None:
        # The length of each freeze so far.
        self.freezes: list[float] = []
        self._random = random.Random(seed)
        self._group = Path(tempfile.mkdtemp(prefix="vikdb-", dir=parent))
        self._group.chmod(0o755)
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._freeze_repeatedly, daemon=True)
        self._thread.start()

    def wrap(self, command: list[str]) -> list[str]:
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self._group / "cgroup.procs"), *command]

    def close(self) -> None:
        """Kills the processes that are left, and removes the group."""
        self._closing.set()
        self._thread.join()
        (self._group / "cgroup.kill").write_text("1")
        deadline = time.monotonic() + EXIT_TIMEOUT
        while "populated 1" in (self._group / "cgroup.events").read_text() and time.monotonic() < deadline:
            time.sleep(SAMPLING_INTERVAL)
        for group, _, _ in os.walk(self._group, topdown=False):
            os.rmdir(group)

    def _freeze_repeatedly(self) -> None:
        gap = self._random.uniform(*FIRST_GAP_RANGE)
        while not self._closing.wait(gap):
            (self._group / "cgroup.freeze").write_text("1")
            began = time.monotonic()
            has_ended = self._closing.wait(self._random.uniform(*FREEZE_RANGE))
            (self._group / "cgroup.freeze").write_text("0")
            if not has_ended:
                self.freezes.append(time.monotonic() - began)
            gap = self._random.uniform(*GAP_RANGE)
