"""Checks what the page says about the checks of the copies."""
from helpers import patiently, put


def shows_a_finding(page, cluster):
    """Leaves the log of node2 damaged."""
    node, damaged = cluster.wait_for_leader(), cluster.nodes[1]
    patiently(lambda: put(node, b"key", b"value"), statuses=("503",))
    page.browser.open(f"http://127.0.0.1:{node.api}/ui")
    page.wait("#copies", "not checked yet")
    node.request("POST", "/cluster/check")
    page.wait("#copies", "node1, node2 and node3 agree")
    page.wait("#copies", "last complete check")

    with open(f"{damaged.directory}/wal/00000001.log", "r+b") as segment:
        segment.seek(100)
        segment.write(b"damage")
    node.request("POST", "/cluster/check")
    page.wait("#copies", "damaged files on node2")
    page.wait("#verdict", "node2: check failed: wal/00000001.log at 64 is damaged")
