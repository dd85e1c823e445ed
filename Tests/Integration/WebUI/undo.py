"""The undo dialog."""
import base64
import json
import shlex
import time
from collections import Counter
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import Path

from browser import ENTER
from helpers import eventually, expect, get, path, patiently, put, wait_until_serving
from history import current_index

CASES = Path(__file__).parents[2] / "Fixtures/Undo/cases.json"
RFC_3339 = "%Y-%m-%dT%H:%M:%S%z"

# Replaces the response to one request whose URL contains `part`, after letting `skipped` of them pass.
MOCK = """
    const [part, skipped, status, body, isSent] = arguments;
    const original = fetch;
    let seen = 0;
    window.fetch = async (url, options) => {
        if (!url.includes(part) || seen++ !== skipped) return original(url, options);
        if (isSent) await original(url, options);
        return new Response(JSON.stringify(body), { status });
    };
"""


def mock(page, part, status, body, skipped=0, is_sent=False):
    page.browser.run(MOCK, part, skipped, status, body, is_sent)


def encoded(data):
    return base64.b64encode(data).decode()


def entries(prefix, item):
    """The keys that a write or a state of a case stands for, with their value."""
    suffixes = [f"{number:04d}" for number in range(item["count"])] if "count" in item else [""]
    value = None if item["value"] is None else item["value"].encode() * item.get("repeat", 1)
    return {prefix + (item["key"] + suffix).encode(): value for suffix in suffixes}


def write(node, prefix, writes):
    for item in writes:
        operations = []
        for key, value in entries(prefix, item).items():
            operation = {"op": "delete"} if value is None else {"op": "put", "value": encoded(value)}
            if item.get("touch"):
                operation = {"op": "touch", "any_version": True}
            if item.get("lease"):
                operation["lease"] = json.loads(node.request("POST", "/lease", '{"ttl":3600}'))["id"]
            if "ttl" in item:
                operation["ttl"] = item["ttl"]
            operations.append({**operation, "key": encoded(key)})
        for start in range(0, len(operations), 100):
            body = json.dumps({"then": operations[start:start + 100]})
            patiently(partial(node.request, "POST", "/kv/txn?forward=true", body))


def stored_items(node, prefix):
    query = f"prefix={base64.urlsafe_b64encode(prefix).decode()}&encoding=base64&limit=10000"
    items, next_path = [], f"/kv/range?{query}"
    while next_path:
        page = json.loads(node.request("GET", next_path))
        items += page["items"]
        next_path = page.get("next_path")
    return items


def expect_state(node, prefix, states):
    items = stored_items(node, prefix)
    found = {base64.b64decode(item["key"]): base64.b64decode(item["value"]) for item in items}
    expected = {key: value for state in states for key, value in entries(prefix, state).items()}
    expect([key for key in {*found, *expected} if found.get(key) != expected.get(key)], [])
    expiring = {base64.b64decode(item["key"]) for item in items if "expires_in" in item or "lease" in item}
    expect(expiring, {key for state in states if state.get("expires") for key in entries(prefix, state)})


def overwrite(node, prefix, count):
    """Changes keys from "old" to "new", and returns the version in between."""
    write(node, prefix, [{"key": "", "value": "old", "count": count}])
    since = current_index(node)
    write(node, prefix, [{"key": "", "value": "new", "count": count}])
    return since


def open_dialog(page, prefix):
    page.browser.run("document.querySelector('#history').close()")
    page.browser.type("#prefix", prefix + ENTER)
    page.press("#folder-actions", "Undo…")


def show_plan(page, point, notice="This is the plan"):
    page.browser.type("#undo-since", f"{point}{ENTER}")
    page.wait("#history-notice", notice)


def carry_out_plan(page):
    page.browser.click("#history-action")


def run_case(page, node, prefix, case):
    write(node, prefix, case["before"])
    since = current_index(node)
    write(node, prefix, case["mistake"])
    open_dialog(page, prefix.decode())
    show_plan(page, since)
    actions = Counter(title.split()[0] for title in page.texts("#history-list h3"))
    expect({action: actions[action] for action in case["plan"]}, case["plan"])

    write(node, prefix, case["afterPlan"])
    planned = current_index(node)
    carry_out_plan(page)
    page.wait("#history-notice", "Undid the changes")
    expect(page.count("#history-list li"), case["conflicts"] + case["plan"].get("leave", 0))
    expect_state(node, prefix, case["undone"])
    if "transactions" in case:
        query = f"prefix={prefix.decode()}&since={planned}&keys_only=true&limit=10000"
        changes = json.loads(node.request("GET", f"/history?{query}"))
        expect(len({item["version"] for item in changes["items"]}), case["transactions"])

    write(node, prefix, case["afterUndo"])
    page.press("#history-notice", "Take this back")
    page.wait("#history-notice", "Took back the undo")
    expect_state(node, prefix, case["takenBack"])
    for lease in {item["lease"] for item in stored_items(node, prefix) if "lease" in item}:
        node.request("DELETE", f"/lease/{lease}")


def agrees_with_the_command(page, cluster):
    for number, case in enumerate(json.loads(CASES.read_text())):
        try:
            run_case(page, cluster.nodes[0], b"undo/case%d/" % number, case)
        except AssertionError as error:
            raise AssertionError(f"{case['name']}: {error}") from error


def shows_the_command_before_several_transactions(page, cluster):
    node = cluster.nodes[0]
    origin = page.browser.run("return location.origin")
    for prefix, typed, arguments in (
        (b"undo/it's $HOME/", "undo/it's $HOME/", ["-prefix", "undo/it's $HOME/"]),
        (b"undo/\xff\n", r"undo/\xFF\x0A", ["-key-encoding", "hex", "-prefix", "756e646f2fff0a"]),
    ):
        since = overwrite(node, prefix, 1001)
        open_dialog(page, typed)
        show_plan(page, since, "It takes 16 transactions")
        command = ["vikdb", "undo", *arguments, "-since", str(since), "-endpoints", origin]
        expect(shlex.split(page.text("#history-notice code")), command)

    since = overwrite(node, b"undo/few/", 1000)
    open_dialog(page, "undo/few/")
    show_plan(page, since)
    expect(page.count("#history-notice code"), 0)


def shows_values_as_they_scroll_into_view(page, cluster):
    node = cluster.nodes[0]
    since = overwrite(node, b"undo/many/", 2000)
    open_dialog(page, "undo/many/")
    show_plan(page, since)
    eventually(lambda: page.texts("#history-list li:first-child :is(del, ins)"), ["-new", "+old"])
    expect(page.count("#history-list .diff") < 100, True)
    page.browser.run("document.querySelector('#history-list li:last-child').scrollIntoView()")
    eventually(lambda: page.texts("#history-list li:last-child :is(del, ins)"), ["-new", "+old"])

    put(node, b"undo/many/one more", b"")
    show_plan(page, since, "too much for the page")
    expect(f"vikdb undo -prefix undo/many/ -since {since} " in page.text("#history-notice code"), True)
    expect(page.is_seen("#history-action"), False)


def warns_of_a_permanent_key_that_will_still_expire(page, cluster):
    node = cluster.nodes[0]
    prefix = b"undo/expiring/"
    write(node, prefix, [{"key": "z", "value": "old"}])
    since = overwrite(node, prefix, 999)
    write(node, prefix, [{"key": "z", "value": "new", "ttl": 600}])
    open_dialog(page, prefix.decode())
    warning = "1 formerly permanent key will still expire"
    show_plan(page, since, warning)
    expect(page.text("#history-list h3"), "leave undo/expiring/z")
    carry_out_plan(page)
    page.wait("#history-notice", f"Undid the changes to 999 keys. {warning}")
    expect(page.texts("#history-list h3"), ["leave undo/expiring/z"])


def history_shows_a_touch_and_restores_the_permanent_value(page, cluster):
    node = cluster.nodes[0]
    write(node, b"undo/touched", [{"key": "", "value": "v"}, {"key": "", "value": "v", "touch": True, "ttl": 600}])
    page.load()
    page.open_key("undo/touched")
    page.browser.click("#show-history")
    eventually(lambda: [title.split(",")[0] for title in page.texts("#history-list h3")], ["TTL set", "Put"])
    page.press("#history-list", "Restore")
    page.wait("#notice", "Saved.")
    expect_state(node, b"undo/touched", [{"key": "", "value": "v"}])


def a_rejected_undo_has_changed_nothing(page, cluster):
    since = overwrite(cluster.nodes[0], b"undo/rejected/", 65)
    open_dialog(page, "undo/rejected/")
    show_plan(page, since)
    mock(page, "kv/txn", 403, {"code": "forbidden", "error": "no right to write", "outcome": "not_applied"})
    carry_out_plan(page)
    page.wait("#history-notice", "no right to write")
    expect(page.text("#history-notice"), "Nothing was changed: no right to write.")


def continues_without_history(page, cluster):
    """The second of several transactions is applied, but its response is lost."""
    node = cluster.nodes[0]
    since = overwrite(node, b"undo/lost/", 1030)
    open_dialog(page, "undo/lost/")
    show_plan(page, since)
    failure = {"code": "outcome_unknown", "error": "the leader changed", "outcome": "unknown"}
    mock(page, "kv/txn", 503, failure, skipped=1, is_sent=True)
    carry_out_plan(page)
    page.wait("#history-notice", "may be partly done")
    node.request("DELETE", f"/history?through={current_index(node)}")
    open_dialog(page, "undo/lost/")
    page.press("#history", "Continue")
    page.wait("#history-notice", "Undid the changes to 1,030 keys.")
    expect_state(node, b"undo/lost/", [{"key": "", "value": "old", "count": 1030}])
    page.press("#history-notice", "Take this back")
    page.wait("#history-notice", "Took back the undo of 1,030 keys.")
    expect_state(node, b"undo/lost/", [{"key": "", "value": "new", "count": 1030}])


def lists_the_latest_changes(page, cluster):
    node = cluster.nodes[0]
    prefix = b"undo/latest/"
    write(node, prefix, [{"key": "a", "value": "old", "count": 5}, {"key": "session", "value": "", "ttl": 600}])
    node.request("DELETE", "/kv/range?prefix=undo/latest/a&forward=true")
    for number in range(100):
        put(node, b"undo/elsewhere", b"%d" % number)
    node.request("DELETE", path(prefix + b"session") + "?forward=true")
    write(node, prefix, [{"key": "lock", "value": "", "ttl": 600}, {"key": "b", "value": "new"}])
    open_dialog(page, prefix.decode())
    names = "5 keys: undo/latest/a0000, undo/latest/a0001, undo/latest/a0002, …"
    changes = ["Changed 1 key: undo/latest/b", f"Deleted {names}", f"Changed {names}"]
    eventually(lambda: page.texts("#latest-list h3"), changes)

    page.browser.click("#latest-list li:nth-child(2) button")
    page.wait("#history-notice", "This is the plan")
    expect(page.text("#history-action"), "Undo 6 keys")
    expect(get(node, prefix + b"b"), b"new")
    show_plan(page, current_index(node), "Nothing to undo")
    expect(page.is_seen("#latest-list"), True)


def says_that_later_changes_were_passed_over(page, cluster):
    write(cluster.nodes[0], b"undo/passed/", [{"key": "a", "value": "good"}])
    write(cluster.nodes[0], b"undo/passed/", [{"key": "certificate", "value": "", "ttl": 600}])
    open_dialog(page, "undo/passed/")
    page.wait("#latest-state", "1 key: undo/passed/certificate")
    write(cluster.nodes[0], b"undo/passed/", [{"key": "a", "value": "good", "touch": True, "ttl": 600}])
    open_dialog(page, "undo/passed/")
    eventually(lambda: page.count("#latest-list li"), 2)
    page.browser.click("#latest-list button")
    page.wait("#history-list", "becomes permanent again")


def finds_the_latest_of_many_old_changes(page, cluster):
    node = cluster.nodes[0]
    for number in range(40):
        write(node, b"undo/busy/", [{"key": "", "value": str(number), "count": 100}])
    last = stored_items(node, b"undo/busy/")[0]["version"]
    for number in range(400):
        put(node, b"undo/elsewhere", b"%d" % number)
    open_dialog(page, "undo/busy/")
    eventually(lambda: page.count("#latest-list li"), 10)
    expect(page.text("#latest-list p").split(",")[0], f"version {last}")
    expect({title.split(":")[0] for title in page.texts("#latest-list h3")}, {"Changed 100 keys"})


def the_search_for_changes_is_limited(page, _):
    page.browser.run("""
        const original = fetch;
        const endless = { items: [], index: 1000, oldest: 0, next_path: '/history?prefix=' };
        window.fetch = async (url, options) =>
            url.startsWith('history?') ? new Response(JSON.stringify(endless)) : original(url, options);
    """)
    open_dialog(page, "undo/endless/")
    page.wait("#latest-state", "The search stopped at version 1000")
    page.load()


def rejects_a_time_before_the_cluster_began(page, cluster):
    put(cluster.nodes[0], b"undo/early/key", b"")
    item = {"key": encoded(b"undo/early/key"), "op": "put", "value": "", "version": 5}
    everything = {"items": [item], "index": 5, "since": 0, "oldest": 0}
    open_dialog(page, "undo/early/")
    # Only a time has a colon.
    mock(page, "%3A", 200, everything)
    show_plan(page, "5m", "before this cluster began")
    page.wait("#latest-list", "undo/early/key")
    expect(page.is_seen("#history-action"), False)
    expect(page.is_seen("#latest-list"), True)
    mock(page, "base64&since=0", 200, everything)
    show_plan(page, "0")


def explains_a_point_that_the_node_rejects(page, _):
    open_dialog(page, "undo/points/")
    mock(page, "since=2026-", 410, {"code": "gone", "error": "that time is ambiguous", "candidates": [4, 9]})
    show_plan(page, "2026-03-01T12:00:00Z", "That time is ambiguous.")
    mock(page, "since=1767000000", 400, {"code": "malformed", "error": "that version is in the future"})
    show_plan(page, "1767000000", "That version is in the future.")


def accepts_the_ages_of_the_command(page, _):
    open_dialog(page, "undo/points/")
    page.browser.run("""
        const original = fetch;
        window.fetch = (url, options) => {
            if (url.startsWith('history/diff')) window.since = new URL(url, location).searchParams.get('since');
            return original(url, options);
        };
    """)
    for text, age in (("1h30m", 5400), ("1w", 604_800), ("15 m", 900)):
        page.browser.type("#undo-since", text + ENTER)
        expect(abs(time.time() - age - page.browser.run("return Date.parse(since) / 1000 || 0")) < 30, True)


def change_in_a_second_of_its_own(node, key):
    """Returns that second."""
    def latest_time():
        return datetime.strptime(json.loads(node.request("GET", f"/history?key={key}"))["items"][0]["time"], RFC_3339)

    put(node, key.encode(), b"old")
    first = latest_time()
    eventually(lambda: put(node, key.encode(), b"%d" % time.monotonic_ns()) or latest_time() > first, True)
    return latest_time()


def an_age_is_rounded_down_to_its_second(page, _):
    script = """
        return import(arguments[0]).then(({ pointOf }) => {
            const { now } = Date;
            Date.now = () => 1767000060750;
            const point = pointOf('1m');
            Date.now = now;
            return point;
        });
    """
    expect(page.browser.run(script, f"{page.url}/point.js"), "2025-12-29T09:20:00.000Z")


def a_time_may_have_any_zone_and_keeps_its_fraction(page, cluster):
    second = change_in_a_second_of_its_own(cluster.nodes[0], "undo/times/key")
    open_dialog(page, "undo/times/")
    local = second.astimezone(timezone(timedelta(hours=1))).strftime("%Y-%m-%d %H:%M:%S")
    for start, zone in [(local, "+01"), (local, " +0100"), (local, "+01:00"), (f"@{second.timestamp():.0f}", "")]:
        show_plan(page, f"{start}.25{zone}", "for the start of that second")
        expect(page.is_seen("#history-action"), False)
        show_plan(page, start + zone)


def a_listing_that_loses_its_history_says_so(page, cluster):
    for number in range(25):
        put(cluster.nodes[0], b"undo/versions", b"%d" % number)
    page.load()
    page.open_key("undo/versions")
    page.browser.click("#show-history")
    mock(page, "&from=", 410, {"code": "gone", "error": "history no longer reaches that far"})
    page.press("#history", "Show more")
    page.wait("#history-notice", "History no longer reaches that far.")


def works_with_a_small_range_limit(page, cluster):
    node = cluster.nodes[0]
    since = overwrite(node, b"undo/limit/gone/", 70)
    node.request("DELETE", "/kv/range?prefix=undo/limit/gone/&forward=true")
    write(node, b"undo/limit/", [{"key": "a", "value": ""}, {"key": "b/", "value": "", "count": 70},
                                 {"key": "c", "value": "", "ttl": 600}])
    node.stop()
    node.start(cluster.nodes, [*cluster.flags, "-max-range-limit", "20"])
    cluster.wait_for_leader()
    wait_until_serving(node)
    page.load()

    page.browser.type("#prefix", "undo/limit/b/" + ENTER)
    page.wait("#list-state", "The first 60 keys")
    page.browser.click("#more")
    page.wait("#list-state", "70 keys.")
    page.browser.type("#prefix", "undo/limit/" + ENTER)
    page.wait("#list-state", "1 folder and 2 keys.")
    page.browser.run("document.querySelector('#list').scrollIntoView({ block: 'center' })")
    touch = {"op": "touch", "key": encoded(b"undo/limit/c"), "ttl": 5 * 86_400, "any_version": True}
    node.request("POST", "/kv/txn?forward=true", json.dumps({"then": [touch]}))
    page.wait("#list li:last-child small", "4 days")

    page.browser.click("#show-deleted")
    page.wait("#history-notice", "20 deleted keys.")
    page.press("#history", "Show more")
    page.wait("#history-notice", "40 deleted keys.")
    open_dialog(page, "undo/limit/gone/")
    page.wait("#latest-list", "Deleted 70 keys")
    show_plan(page, since)
    expect(page.text("#history-action"), "Undo 70 keys")

    node.stop()
    cluster.start(node)
    wait_until_serving(node)


STEPS = [
    agrees_with_the_command, shows_the_command_before_several_transactions, shows_values_as_they_scroll_into_view,
    warns_of_a_permanent_key_that_will_still_expire, history_shows_a_touch_and_restores_the_permanent_value,
    a_rejected_undo_has_changed_nothing, continues_without_history, lists_the_latest_changes,
    says_that_later_changes_were_passed_over,
    finds_the_latest_of_many_old_changes, the_search_for_changes_is_limited, rejects_a_time_before_the_cluster_began,
    explains_a_point_that_the_node_rejects, accepts_the_ages_of_the_command,
    an_age_is_rounded_down_to_its_second, a_time_may_have_any_zone_and_keeps_its_fraction,
    a_listing_that_loses_its_history_says_so, works_with_a_small_range_limit,
]
