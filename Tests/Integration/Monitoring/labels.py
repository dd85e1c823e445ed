"""Checks that Prometheus's parser accepts the metrics of nodes with awkward names, and that the labels are exact."""
import json
import random
import re
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[3] / "scripts/measure"))
from cluster import Cluster, wait_for  # noqa: E402

# Swift treats each of the last three as one character together with its neighbor.
PIECES = ['"', "\\", "n", "}", ",", " ", "\u0301", "\u0600", "\u200d"]


def check(program, names):
    cluster = Cluster(None, ["-log-level", "error"], program=program)
    for node, name in zip(cluster.nodes, names, strict=True):
        node.label = name
    with cluster:
        leader = cluster.wait_for_leader()
        wait_for("the links", lambda: "node_id=" in leader.request("GET", "/metrics"))
        text = leader.request("GET", "/metrics")
    parsed = subprocess.run(["promtool", "check", "metrics"], input=text, text=True, capture_output=True)
    # The status 3 is for advice about the names of metrics.
    assert parsed.returncode in (0, 3), (names, parsed.stderr)
    labels = {json.loads(quoted) for quoted in re.findall(r'node_id=("(?:[^"\\]|\\.)*")', text)}
    assert labels | {leader.label} == set(names), (names, labels)


def main():
    generator = random.Random(1)
    for _ in range(10):
        check(sys.argv[1], [f"n{number}{''.join(generator.choices(PIECES, k=20))}." for number in range(3)])


if __name__ == "__main__":
    main()
