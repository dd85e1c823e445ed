"""Checks what the page says when one direction between two nodes is broken."""
import json
import os
import secrets
from pathlib import Path

from helpers import expect

JUDGE = """
    const members = arguments[0];
    return Promise.all(['links', 'condition'].map((name) => import(`/ui/${name}.js`))).then(([links, condition]) => {
        const present = members.filter((member) => condition.isPresent(member, { members }));
        const names = (some) => some.map((member) => member.node_id);
        const losses = links.smallestFatalLosses(present, members.length).map((lost) => names(lost).join(' '));
        return [names(members.filter((member) => !present.includes(member))), losses.sort()];
    });
    """


def member_in(case, number):
    def link(sender, receiver):
        return {"connected": [sender, receiver] not in case["broken"]}

    others = [other for other in range(1, case["size"] + 1) if other != number]
    peers = [{"member_id": other, "outgoing": link(number, other), "incoming": link(other, number)} for other in others]
    member = {"node_id": f"n{number}", "member_id": number}
    if number in case["reporting"]:
        member["status"] = {"members": []} if number == case.get("joining") else {"peers": peers}
    return member


def judges_links_as_the_commands_do(page):
    for case in json.loads((Path(__file__).parents[2] / "Fixtures/links.json").read_text()):
        members = [member_in(case, number) for number in range(1, case["size"] + 1)]
        expect([case["rule"], *page.browser.run(JUDGE, members)], [case["rule"], case["down"], case["fatal"]])


def shows_a_broken_link(page, cluster, images):
    """Stops the cluster's nodes, and starts them with secrets that make node2 reject only node3.

    A node proves the first line of its file, and accepts any line.
    """
    common, other = secrets.token_hex(32), secrets.token_hex(32)
    files = [f"{cluster.directory}/{node.label}.secret" for node in cluster.nodes]

    def write(file, *lines):
        with open(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as output:
            print(*lines, sep="\n", file=output)

    for node, file, lines in zip(cluster.nodes, files, [(common, other), (common,), (other, common)], strict=True):
        node.stop(kill=True)
        write(file, *lines)
    for node, file in zip(cluster.nodes, files, strict=True):
        node.start(cluster.nodes, [*cluster.flags, "-cluster-secret-file", file])
    cluster.wait_for_leader()

    page.browser.resize(1280, 400)
    failure = f"node3 cannot reach node2 at 127.0.0.1:{cluster.nodes[1].replication}"
    # node2 cannot fetch the status of node3, which is running nevertheless.
    for node, diagnosis in zip(cluster.nodes, ["wrong secret", "the other direction works"], strict=False):
        page.browser.open(f"http://127.0.0.1:{node.api}/ui")
        page.wait("#verdict", f"{failure} ({diagnosis}")
        page.wait("#verdict", "losing node1 would stop the cluster")
        expect("not responding" in page.text("#verdict"), False)
    page.browser.screenshot(f"{images}/broken-link.png")
