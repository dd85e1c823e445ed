#!/usr/bin/env python3
"""Tests the page at /ui end to end, in headless Chromium, against three `./vikdb` nodes.

    Tests/Integration/WebUI/ui-check.sh                     runs the checks and writes screenshots to docs/images
    Tests/Integration/WebUI/ui-check.sh DIRECTORY           writes them to DIRECTORY
    Tests/Integration/WebUI/ui-check.sh --seconds 300       runs the load for 300 s before the first screenshot

While you work on the page, any server can serve its files if it forwards all other requests to the first node:

    Tests/Integration/WebUI/ui-check.sh --base http://localhost:21050/ui --port 21010

The nodes then use six ports starting at --port; the first is node1's API port.
"""
import argparse
import base64
import json
import os
import signal
import sys
import time
import traceback
from functools import partial

import copies
import cross_site
import editor
import history
import layout
import leases
import links
import pages
import search
import tokens
import undo
import values
from browser import CONTROL, END, ENTER, NO_MODIFIER, TAB, Browser, WebDriverError
from helpers import OVERLOAD_OR_ELECTION, eventually, expect, get, path, patiently, put
from load import Load, entries

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))
sys.path.append(f"{ROOT}/scripts/measure")
from cluster import Cluster, free_port, wait_for  # noqa: E402

PATIENCE = 30
DESKTOP, PHONE = (1280, 1170), (360, 780)

# Returns the byte strings that do not survive a round trip through text. Many samples contain partial UTF-8 sequences.
ROUND_TRIPS = r"""
    return import(arguments[0]).then((bytes) => {
        const pieces = ['\\', ' ', 'a', 'é', '\u202e', '\u{1f600}', '\0'].map((text) => [...bytes.utf8(text)]);
        const random = (limit) => Math.floor(Math.random() * limit);
        const any = () => random(2) ? pieces[random(pieces.length)].slice(random(2)) : [random(256)];
        const sample = () => Uint8Array.from(Array.from({ length: random(9) }, any).flat());
        const forms = [['escaped', 'unescaped'], ['toHex', 'fromHex'], ['toBase64', 'fromBase64']];
        return Array.from({ length: 3000 }, sample).filter((sample) =>
            forms.some(([write, read]) => !bytes.areEqual(bytes[read](bytes[write](sample)), sample)));
    });
"""


class Page:
    """The actions and queries that the checks perform on the page."""

    def __init__(self, browser, url):
        self.browser = browser
        self.url = url

    def open(self):
        self.browser.open(self.url)

    def wait_for_charts(self):
        # Hidden charts have text too.
        wait_for("the charts", lambda: self.count("#charts figure") > 0 and self.is_seen("#charts"), PATIENCE)

    def load(self):
        self.open()
        self.wait_for_charts()

    def text(self, selector):
        return self.browser.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def texts(self, selector):
        return self.browser.run(
            "return [...document.querySelectorAll(arguments[0])].map(element => element.innerText)", selector)

    def value(self, selector):
        return self.browser.run("return document.querySelector(arguments[0]).value", selector)

    def is_seen(self, selector):
        return self.browser.run("return document.querySelector(arguments[0]).checkVisibility()", selector)

    def member(self, label):
        """The card of a member."""
        return self.browser.run("return [...document.querySelectorAll('.member')]"
                                ".find(card => card.querySelector('h3').innerText === arguments[0]).innerText", label)

    def count(self, selector):
        return self.browser.run("return document.querySelectorAll(arguments[0]).length", selector)

    def wait(self, selector, text):
        wait_for(f"“{text}” in {selector}", lambda: text in self.text(selector), PATIENCE,
                 lambda: f"; it shows {self.text(selector)[:500]!r}")

    def press(self, selector, label):
        """Presses the button with this text."""
        self.browser.click(f"{selector} button", label)

    def wait_for_dialog_to_close(self):
        wait_for("the end of the dialog", lambda: self.count("dialog[open]") == 0, PATIENCE)

    def open_key(self, name):
        self.browser.type("#prefix", name)
        self.browser.click("#go-to")
        wait_for(f"the key {name}", lambda: self.value("#key") == name, PATIENCE)

    def save(self, value, result="Saved."):
        self.browser.type("#value", value)
        self.browser.click("#save")
        self.wait("#notice", result)


def shows_cluster(page, cluster):
    page.wait("#verdict", "Healthy")
    expect(page.count(".member"), 3)
    expect(page.count(".member.leads"), 1)
    expect(page.text(".member.leads h3"), cluster.wait_for_leader().label)


def writes_keys(page, cluster):
    node = cluster.nodes[0]
    expect(page.is_seen("#editor"), False)
    page.browser.click("#new-key")
    page.browser.type("#key", "check/greeting")
    page.save("hello")
    expect(get(node, b"check/greeting"), b"hello")
    page.save("hello again")
    expect(get(node, b"check/greeting"), b"hello again")
    page.browser.click("#delete")
    page.browser.accept_dialog()
    page.wait("#notice", "Deleted.")
    expect(get(node, b"check/greeting"), None)
    page.browser.click("#close")
    expect(page.is_seen("#editor"), False)


def loses_no_change(page, cluster):
    node = cluster.nodes[0]
    put(node, b"check/shared", b"first")
    page.open_key("check/shared")
    put(node, b"check/shared", b"theirs")
    page.save("mine", "Write conflict")
    expect(get(node, b"check/shared"), b"theirs")
    page.press("#notice", "Show stored value")
    wait_for("the stored value", lambda: page.value("#stored-value") == "theirs", PATIENCE)
    expect(page.value("#value"), "mine")
    page.press("#notice", "Keep mine")
    page.wait("#notice", "Saved.")
    expect(get(node, b"check/shared"), b"mine")


def keeps_bytes(page, cluster):
    expect(page.browser.run(ROUND_TRIPS, f"{page.url}/bytes.js"), [])
    node = cluster.nodes[0]
    key = b"\xff\x00<img src=x onerror=alert(1)>\\"
    put(node, key, bytes(range(256)))
    page.open_key(r"\xFF\x00<img src=x onerror=alert(1)>\\")
    page.save("00 ff 0d 0a")
    expect(get(node, key), b"\x00\xff\r\n")

    # A text field would turn the carriage return into a line feed.
    put(node, b"check/lines", b"\xef\xbb\xbfone\r\ntwo")
    page.open_key("check/lines")
    page.browser.click("#formats [value=base64]")
    page.browser.click("#save")
    page.wait("#notice", "Saved.")
    expect(get(node, b"check/lines"), b"\xef\xbb\xbfone\r\ntwo")

    # JSON is displayed indented, but stays compact and keeps its precision.
    put(node, b"check/json", b'{"id":12345678901234567890,"tags":[]}')
    page.open_key("check/json")
    expect(page.value("#value"), '{\n  "id": 12345678901234567890,\n  "tags": []\n}')
    page.save('{\n  "id": 12345678901234567891\n}')
    expect(get(node, b"check/json"), b'{"id":12345678901234567891}')


def turns_pages(page, cluster):
    keys = [base64.b64encode(b"page/%03d" % number).decode() for number in range(120)]
    node = cluster.wait_for_leader()
    node.request("POST", "/kv/batch?forward=true", json.dumps({"keys": keys, "values": keys}))
    page.browser.type("#prefix", "page/" + ENTER)
    page.wait("#list-state", "The first 50 keys")
    for number in ("100", "120"):
        page.browser.click("#more")
        page.wait("#list-state", f"{number} keys")
    expect(page.text("#list li:last-child span"), "page/119")

    # The node returns empty pages while it skips this many deleted keys.
    for start in range(0, 110_000, 1000):
        keys = [base64.b64encode(b"~gone/%06d" % (start + number)).decode() for number in range(1000)]
        batch = json.dumps({"keys": keys, "values": [""] * len(keys)})
        patiently(partial(node.request, "POST", "/kv/batch?forward=true", batch), OVERLOAD_OR_ELECTION)
        written = f"/kv/range?prefix=~gone/{start // 1000:03d}&forward=true"
        patiently(partial(node.request, "DELETE", written), OVERLOAD_OR_ELECTION)
    put(node, b"~gone/not", b"")
    page.browser.type("#prefix", "~gone/" + ENTER)
    page.wait("#list-state", "1 key.")
    expect(page.text("#list span"), "~gone/not")


def follows_changes(page, cluster):
    """Writes go through another node, and the page's node is down for a while."""
    served, other = cluster.nodes[:2]
    for name in ("1", "3"):
        put(other, b"follow/" + name.encode(), b"old")
    page.browser.type("#prefix", "follow/" + ENTER)
    page.wait("#list-state", "2 keys.")
    page.browser.click("#follow")
    page.wait("#connection", "Connected")
    put(other, b"follow/2", b"<b>new</b>")
    put(other, b"follow/3", b"other")
    other.request("DELETE", path(b"follow/1") + "?forward=true")
    wait_for("the list", lambda: page.texts("#list span") == ["follow/2", "<b>new</b>", "follow/3", "other"], PATIENCE)
    changes = ["delete", "follow/1", "", "put", "follow/3", "other", "put", "follow/2", "<b>new</b>"]
    expect(page.texts("#changes span:not(:last-child)"), changes)

    served.stop(kill=True)
    page.wait("#connection", "Not connected")
    put(cluster.wait_for_leader(), b"follow/1", b"missed")
    cluster.start(served)
    wait_for("the missed change", lambda: page.texts("#changes span:not(:last-child)") == [
        "put", "follow/1", "missed", *changes], PATIENCE)
    expect(page.texts("#list span")[:2], ["follow/1", "missed"])
    page.wait("#verdict", "Healthy")

    # The load produces more changes than the page keeps.
    page.browser.type("#prefix", "session/" + ENTER)
    wait_for("many changes", lambda: page.count("#changes li") == 100, PATIENCE)
    names = page.texts("#list span:first-child")
    expect(names, sorted(set(names)))
    page.browser.click("#follow")
    expect(page.is_seen("#changes"), False)


def transfers_leadership(page, cluster):
    """The page's node starts as a follower, so it has to forward the request."""
    served = cluster.nodes[0]
    if served.is_leader:
        served.request("POST", "/cluster/leader")
    wait_for("another leader", lambda: page.text(".member.leads h3") in ("node2", "node3"), PATIENCE)
    page.browser.click("[aria-label='Change node1']")
    page.browser.click("#change .main")
    page.wait_for_dialog_to_close()
    wait_for("the transfer", lambda: served.is_leader and page.text(".member.leads h3") == "node1", PATIENCE)


def changes_members(page, cluster):
    page.browser.click("#add-member")
    page.browser.type("#add [name=node_id]", "node4")
    page.browser.type("#add [name=address]", f"127.0.0.1:{free_port()}")
    page.browser.click("#add [value=learner]")
    page.browser.click("#add .main")
    page.wait_for_dialog_to_close()
    page.wait("#verdict", "node4 is not responding")
    page.browser.click("[aria-label='Change node4']")
    page.browser.click("#change [value='1']")
    expect(page.text("#change .main"), "Remove node4")
    page.browser.type("#change [name=name]", "node")
    page.browser.click("#change .main")
    page.wait("#change .notice", "Type node4 to confirm")
    page.browser.type("#change [name=name]", "node4")
    page.browser.click("#change .main")
    page.wait("#verdict", "Healthy")
    expect(page.count(".member"), 3)


def needs_no_mouse(page, cluster):
    node = cluster.nodes[0]
    put(node, b"check/keyboard", b"typed")
    page.load()
    page.wait("#list-state", "folders and")

    def tab_to(place):
        for _ in range(60):
            if page.browser.run("return document.activeElement.id") == place:
                return
            page.browser.press(TAB)
        raise AssertionError(f"the tab key does not reach #{place}")

    tab_to("prefix")
    page.browser.press("check/keyboard" + ENTER)
    page.wait("#list-state", "1 key.")
    page.browser.press(TAB + TAB + TAB + TAB)
    page.browser.press(ENTER)
    wait_for("the key", lambda: page.value("#value") == "typed", PATIENCE)
    tab_to("value")
    page.browser.press(CONTROL + END + NO_MODIFIER + " blindly")
    tab_to("save")
    page.browser.press(ENTER)
    page.wait("#notice", "Saved.")
    expect(get(node, b"check/keyboard"), b"typed blindly")


def tells_of_a_lost_node(page, cluster, images):
    lost = cluster.nodes[2]
    lost.stop(kill=True)
    page.wait("#verdict", "Degraded")
    page.wait("#verdict", "node3 is not responding")
    page.wait("#verdict", "the cluster has no voter to spare")
    page.browser.screenshot(f"{images}/ill.png")
    expect("Follower" in page.member("node3"), False)
    # A new leader cannot know how much of the log the lost node has.
    cluster.wait_for_leader().request("POST", "/cluster/leader")
    wait_for("an unknown lag", lambda: "Versions behind\nunknown" in page.member("node3"), PATIENCE)
    cluster.start(lost)
    page.wait("#verdict", "Healthy")


def tells_of_no_leader(page, cluster):
    for node in cluster.nodes[1:]:
        node.stop(kill=True)
    page.wait("#verdict", "No leader")
    page.wait("#verdict", "node1 can reach 1 of 3 voters")
    page.press("#search", "List")
    page.press("#list-state", "Allow stale reads")
    page.wait("#list-state", "May be out of date")
    for node in cluster.nodes[1:]:
        cluster.start(node)
    page.wait("#verdict", "Healthy")


def wait_for_replay(node):
    # The load keeps extending the log, so its end is read only once.
    last_index = node.metric("vikdb_last_index")
    wait_for(f"the replay of {node.label}", lambda: node.metric("vikdb_applied_index") >= last_index, PATIENCE)


def survives_its_node(page, cluster):
    served = cluster.nodes[0]
    if not served.is_leader:
        leader = cluster.wait_for_leader()
        # A leader that has just restarted refuses transfers until it has replayed its log.
        wait_for_replay(leader)
        leader.request("POST", "/cluster/leader", '{"node_id":"node1"}')
    wait_for("its leadership", lambda: page.text(".member.leads h3") == "node1", PATIENCE)
    served.stop(kill=True)
    page.wait("#verdict", "node1 is not responding")
    # The node is no longer shown as leading or replicating, and the page cannot query the others.
    expect("Last known leader" in page.member("node1"), True)
    expect("unknown" in page.member("node2"), True)
    expect(page.count(".flow"), 0)
    cluster.start(cluster.nodes[0])
    page.wait("#verdict", "Healthy")
    # The next steps read from this node.
    wait_for_replay(served)


def fits_a_phone(page, cluster, images):
    page.browser.resize(*PHONE, is_phone=True, scale=2)
    page.load()
    page.wait("#verdict", "Healthy")
    expect(page.browser.run("return document.documentElement.scrollWidth"), 360)
    page.browser.screenshot(f"{images}/phone.png")


def check(options, page, cluster):
    for key, value in entries():
        put(cluster.wait_for_leader(), key.encode(), value.encode())
    report(page, layout.charts_appear_with_the_first_poll, cluster)
    report(page, layout.measurements_do_not_move_the_controls, cluster)
    page.browser.resize(*DESKTOP)
    page.load()
    with Load(cluster.nodes):
        steps = [shows_cluster, writes_keys, loses_no_change, keeps_bytes, turns_pages, follows_changes,
                 transfers_leadership, changes_members, needs_no_mouse, leases.shows_expiry,
                 leases.saving_keeps_expiry, leases.undoing_a_delete_restores_expiry, leases.increments_and_touches,
                 leases.a_change_without_time_left_is_not_shown_as_permanent]
        for step in steps:
            report(page, step, cluster)
        report(page, leases.shows_lock_holders, cluster, options.images)
        report(page, history.folders_have_addresses, cluster)
        report(page, history.restores_a_version, cluster, options.images)
        report(page, history.brings_back_a_deleted_key, cluster)
        report(page, history.undoes_a_deleted_folder, cluster, options.images)
        for step in (history.exports_a_folder, history.creates_a_key_with_a_ttl, history.ends_a_lease):
            report(page, step, cluster)
        for prefix in ("check", "expiry", "follow", "page", "tree", "~gone"):
            cluster.wait_for_leader().request("DELETE", f"/kv/range?prefix={prefix}/")
        page.load()
        time.sleep(options.seconds)
        page.press("#list", "config/\nfolder")
        page.wait("#list", "config/checkout")
        page.browser.click("#list li:nth-child(1) button")
        wait_for("the key", lambda: page.value("#key") == "config/checkout", PATIENCE)
        page.browser.run("scrollTo(0, 0)")
        page.browser.screenshot(f"{options.images}/healthy.png")
        report(page, tells_of_a_lost_node, cluster, options.images)
        report(page, tells_of_no_leader, cluster)
        report(page, survives_its_node, cluster)
        report(page, fits_a_phone, cluster, options.images)
    page.browser.resize(*DESKTOP)
    for step in search.STEPS + cross_site.STEPS + editor.STEPS + pages.STEPS + values.STEPS + undo.STEPS:
        report(page, step, cluster)
    for prefix in ("editor", "pages", "search", "undo", "values"):
        target = f"/kv/range?prefix={prefix}/"
        while target:
            target = json.loads(cluster.wait_for_leader().request("DELETE", target)).get("next_path")
    page.load()
    report(page, leases.reports_unreadable_leases, cluster)
    report(page, leases.handles_many_leases, cluster)
    for step in tokens.STEPS:
        report(page, step, cluster)
    with Cluster(None, ["-log-level", "warning"]) as other:
        report(page, links.shows_a_broken_link, other, options.images)
        report(page, links.judges_links_as_the_commands_do)
    with Cluster(None, ["-log-level", "warning"]) as other:
        report(page, copies.shows_a_finding, other)


def report(page, step, *arguments):
    began = time.monotonic()
    step(page, *arguments)
    expect(page.browser.complaints(), [])
    print(f"{step.__name__.replace('_', ' ')}: {time.monotonic() - began:.1f} s", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("images", nargs="?", default=f"{ROOT}/docs/images", help="directory for the screenshots")
    parser.add_argument("--seconds", type=int, default=20, help="seconds of load before the first screenshot")
    parser.add_argument("--base", help="URL of the page, if it is not served by node1")
    parser.add_argument("--port", type=int, help="first port of the nodes; default: any free ports")
    options = parser.parse_args()
    os.makedirs(options.images, exist_ok=True)

    # Most steps assume one leader throughout, but the browser and the load can delay its heartbeats.
    cluster = Cluster(None, ["-log-level", "warning", "-election-timeout", "1500-3000"])
    cluster.flags += tokens.node_flags(cluster.directory)
    if options.port:
        for place, node in enumerate(cluster.nodes):
            node.api, node.replication = options.port + 2 * place, options.port + 2 * place + 1
    # Treat SIGTERM like Ctrl-C; the cluster's handler would make it look like a failure.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with cluster, Browser(free_port()) as browser:
        # The first steps need an open cluster.
        eventually(partial(tokens.end_enforcement, cluster), True)
        cluster.wait_for_leader()
        page = Page(browser, options.base or f"http://127.0.0.1:{cluster.nodes[0].api}/ui")
        try:
            check(options, page, cluster)
        except (AssertionError, OSError, ValueError, WebDriverError, SystemExit):
            # CI keeps only this output, so it must explain the failure without the screenshot.
            print(*(node.report() for node in cluster.nodes), sep="\n", flush=True)
            traceback.print_exc()
            browser.screenshot(f"{options.images}/failed.png")
            sys.exit(f"The page check failed. Screenshot: {options.images}/failed.png")


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
