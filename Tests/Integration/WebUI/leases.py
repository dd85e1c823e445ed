"""Checks of how the page shows times to live, leases and locks."""
import base64
import http.client
import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

from browser import ENTER
from helpers import OVERLOAD_OR_ELECTION, eventually, expect, path, patiently, put, wait_until_serving

MARKUP = "<img src=x onerror=alert(1)>"

# Records the page's requests, and the longest time for which it did not respond.
OBSERVE = """
    window.requests = [];
    window.longestTask = 0;
    new PerformanceObserver((list) => requests.push(...list.getEntries())).observe({ type: 'resource' });
    new PerformanceObserver((list) => {
        longestTask = Math.max(longestTask, ...list.getEntries().map(({ duration }) => duration));
    }).observe({ type: 'longtask' });
"""


def encoded(data):
    return base64.b64encode(data).decode()


def grant(node, ttl=3600):
    return json.loads(node.request("POST", "/lease", json.dumps({"ttl": ttl})))["id"]


def put_expiring(node, key, value, **lifetime):
    node.request("PUT", path(key) + "?forward=true", json.dumps({"value": encoded(value), **lifetime}))


def waiter_key(lock, lease):
    return b".vikdb/waiters/%d:%s/%020d" % (len(lock), lock, lease)


def scroll_to(page, selector):
    page.browser.run("document.querySelector(arguments[0]).scrollIntoView()", selector)


def count_lease_requests(page, seconds):
    """Counts by the page's clock, since this script may wake up late."""
    began = page.browser.run("requests.length = 0; return performance.now()")
    time.sleep(seconds)
    requests = page.browser.run("return requests.map(({ name, startTime }) => [name, startTime])")
    urls = [url for url, start in requests if began <= start < began + 1000 * seconds]
    return sum("/lease" in url or "/kv/" in url for url in urls)


def processor_milliseconds(page):
    """The processor time of the page's main thread."""
    metrics = page.browser.devtools("Performance.getMetrics")["metrics"]
    return 1000 * next(metric["value"] for metric in metrics if metric["name"] == "ThreadTime")


@contextmanager
def staying_responsive(page):
    """Expects that no task computes for a second. A task also lasts long if the machine stalls the browser."""
    before = processor_milliseconds(page)
    yield
    longest = page.browser.run("const longest = longestTask; longestTask = 0; return longest")
    computed = processor_milliseconds(page) - before
    if min(longest, computed) >= 1000:
        raise AssertionError(f"a task took {longest:.0f} ms, while the page computed for {computed:.0f} ms")


def increments_and_touches(page, cluster):
    node = cluster.nodes[0]
    put(node, b"counted", b"40")
    page.open_key("counted")
    page.browser.run("window.prompt = () => '2'; document.querySelector('#increment').click()")
    eventually(lambda: page.value("#value"), "42")
    stored = json.loads(node.request("GET", path(b"counted")))
    expect(stored["value"], encoded(b"42"))
    page.browser.run("window.prompt = () => '600'; document.querySelector('#touch').click()")
    page.wait("#expiry", "min left")
    expect(json.loads(node.request("GET", path(b"counted")))["version"], stored["version"])
    page.browser.click("#remove-ttl")
    page.wait("#expiry", "No TTL")
    permanent = json.loads(node.request("GET", path(b"counted")))
    expect((permanent["value"], permanent.get("expires_in")), (stored["value"], None))
    node.request("DELETE", path(b"counted") + "?forward=true")


def shows_expiry(page, cluster):
    node = cluster.nodes[0]
    lease = grant(node, 9000)
    put_expiring(node, b"expiry/leased", b"", lease=lease)
    put(node, b"expiry/permanent", b"")
    put_expiring(node, b"expiry/timed", b"", ttl=300_000)
    page.browser.type("#prefix", "expiry/" + ENTER)
    page.wait("#list-state", "3 keys.")
    scroll_to(page, "#keys")
    page.wait("#list small", f"2 h left, lease {lease}")
    expect(page.texts("#list small")[1:], ["", "3 days left"])

    # The list is not reloaded, so the new lease must not appear next to the old value.
    put_expiring(node, b"expiry/leased", b"other", lease=lease)
    node.request("DELETE", path(b"expiry/timed") + "?forward=true")
    page.wait("#list li:last-child small", "expired or deleted")
    expect(page.text("#list small"), "overwritten")

    # A watch does not report expiry.
    page.browser.click("#follow")
    page.wait("#connection", "Connected")
    put_expiring(node, b"expiry/permanent", b"", ttl=9000)
    put_expiring(node, b"expiry/watched", b"", lease=lease)
    page.wait("#list li:nth-child(2) small", "2 h left")
    page.wait("#list li:last-child small", f"2 h left, lease {lease}")
    page.browser.click("#follow")
    node.request("DELETE", f"/lease/{lease}")


def saving_keeps_expiry(page, cluster):
    node = cluster.nodes[0]
    lease = grant(node)
    put_expiring(node, b"expiry/leased", b"", lease=lease)
    put_expiring(node, b"expiry/timed", b"", ttl=9000)
    for name, text in [("leased", f"min left, lease {lease}"), ("timed", "2 h left"), ("permanent-too", "No TTL")]:
        page.open_key(f"expiry/{name}")
        page.save("edited")
        page.wait("#expiry", text)
        stored = json.loads(node.request("GET", path(f"expiry/{name}".encode())))
        expect(stored.get("lease"), lease if name == "leased" else None)
        expect("expires_in" in stored, name == "timed")
        expect(page.is_seen("#show-lease"), name == "leased")

    page.open_key("expiry/leased")
    put_expiring(node, b"expiry/leased", b"theirs", ttl=9000)
    page.wait("#expiry", "overwritten")
    page.browser.click("#close")
    node.request("DELETE", f"/lease/{lease}")


def undoing_a_delete_restores_expiry(page, cluster):
    node = cluster.nodes[0]
    lease = grant(node)
    for name, lifetime in [("leased", {"lease": lease}), ("timed", {"ttl": 9000})]:
        key = f"undo/{name}"
        put_expiring(node, key.encode(), b"value", **lifetime)
        page.open_key(key)
        page.wait("#expiry", "left")
        page.browser.click("#delete")
        page.browser.accept_dialog()
        page.wait("#notice", "Deleted.")
        page.save("restored")
        stored = json.loads(node.request("GET", path(key.encode())))
        expect(stored.get("lease"), lifetime.get("lease"))
        expect(stored.get("expires_in", 0) > 8000, name == "timed")
        node.request("DELETE", path(key.encode()) + "?forward=true")
    page.browser.click("#close")
    node.request("DELETE", f"/lease/{lease}")


def a_change_without_time_left_is_not_shown_as_permanent(page, _):
    change = {"op": "put", "key": encoded(b"expiry/over"), "value": "", "expires_in": 0}
    page.browser.run("""
        const original = fetch;
        window.fetch = async (url, options) =>
            url.startsWith('kv/watch') ? new Response(`${JSON.stringify(arguments[0])}\\n`) : original(url, options);
    """, {"type": "change", "id": 1, "changes": [change]})
    page.browser.click("#follow")
    page.wait("#changes", "expiry/over")
    expect(page.browser.run("return document.querySelector('#changes li').title"), "TTL 0 s")
    page.browser.click("#follow")
    page.load()


def shows_lock_holders(page, cluster, images):
    node = cluster.nodes[0]
    holder, waiter, service, other = grant(node, 600), grant(node, 600), grant(node), grant(node)
    put_expiring(node, b"nightly-backup", b"db1.example.com 4127", lease=holder)
    put_expiring(node, waiter_key(b"nightly-backup", waiter), b"db2.example.com 988", lease=waiter)
    for number in range(1, 6):
        put_expiring(node, b"services/shard-%d" % number, b"10.0.0.7:900%d" % number, lease=service)
    scroll_to(page, "#leases")
    page.wait("#lease-state", "4 leases.")
    page.wait(".lease:nth-child(3)", "Show more (2 left)")
    page.wait(".lease:nth-child(4)", "No keys.")
    eventually(lambda: page.texts(".lease li span")[:4],
               ["nightly-backup", "db1.example.com 4127", "waiting for nightly-backup", "db2.example.com 988"])
    scroll_to(page, "#leases")
    box = page.browser.run("""
        const { x, y, width, height } = document.querySelector('#leases').getBoundingClientRect();
        return { x: x + scrollX - 16, y: y + scrollY - 16, width: width + 32, height: height + 32, scale: 1 };""")
    with open(f"{images}/leases.png", "wb") as file:
        file.write(base64.b64decode(page.browser.devtools("Page.captureScreenshot", clip=box)["data"]))

    # A lease leads to its key, and a key to its lease.
    page.browser.click(".lease li button")
    page.wait("#expiry", f"lease {holder}")
    expect(page.value("#value"), "db1.example.com 4127")
    page.browser.click("#show-lease")
    page.wait(".lease.sought h3", f"Lease {holder}")

    # The lock passes to the waiter.
    node.request("DELETE", f"/lease/{holder}")
    node.request("DELETE", path(waiter_key(b"nightly-backup", waiter)) + "?forward=true")
    put_expiring(node, b"nightly-backup", b"db2.example.com 988", lease=waiter)
    page.wait("#lease-state", f"Lease {holder} has ended")
    page.wait(".lease", "\nnightly-backup\ndb2.example.com 988")

    put_expiring(node, MARKUP.encode() + b"\xff", MARKUP.encode(), lease=other)
    put_expiring(node, waiter_key(MARKUP.encode(), other), b"", lease=other)
    page.wait(".lease:last-child", f"waiting for {MARKUP}\n{MARKUP}\\xFF\n{MARKUP}")
    expect(page.count("#leases img"), 0)
    page.browser.click("#close")
    page.browser.type("#lease-id", ENTER)
    for lease in (waiter, service, other):
        node.request("DELETE", f"/lease/{lease}")


def reports_unreadable_leases(page, cluster):
    served = cluster.nodes[0]
    lease = grant(served)
    put_expiring(served, b"expiry/outage", b"", lease=lease)
    page.open_key("expiry/outage")
    scroll_to(page, "#leases")
    page.wait("#lease-list", "expiry/outage")

    served.process.send_signal(signal.SIGSTOP)
    page.wait("#lease-state", "Could not read the leases: the node is not responding")
    page.wait("#expiry", "TTL unknown")
    expect(page.text(".lease [data-field=time]"), "time left unknown")
    served.process.send_signal(signal.SIGCONT)
    page.wait("#lease-state", "1 lease.")
    page.wait("#expiry", "min left")

    for node in cluster.nodes[1:]:
        node.stop(kill=True)
    # The longer verdict can push the leases off the screen, where they are not read.
    page.wait("#verdict", "node1 can reach 1 of 3 voters")
    scroll_to(page, "#leases")
    page.press("#lease-state", "Allow stale reads")
    page.wait("#lease-state", "1 lease. May be out of date.")
    page.browser.type("#lease-id", f"{lease + 1}{ENTER}")
    page.wait("#lease-state", "0 leases")
    page.browser.click("#previous-leases")
    page.wait("#lease-list", "expiry/outage")

    served.stop(kill=True)
    page.wait("#lease-state", "the node is not responding")
    for node in cluster.nodes:
        cluster.start(node)
    for node in cluster.nodes:
        wait_until_serving(node)
    page.wait("#verdict", "Healthy")
    eventually(lambda: page.text("#lease-state"), "1 lease.")
    patiently(lambda: served.request("DELETE", f"/lease/{lease}"))


def handles_many_leases(page, cluster):
    leader = cluster.wait_for_leader()
    crowded = grant(leader)
    for start in range(0, 1000, 100):
        keys = [b"crowd/%04d/" % number + b"\xff" * 4000 for number in range(start, start + 100)]
        puts = [{"op": "put", "key": encoded(key), "value": "", "lease": crowded} for key in keys]
        body = json.dumps({"then": puts})
        patiently(partial(leader.request, "POST", "/kv/txn?forward=true", body), OVERLOAD_OR_ELECTION)

    def grant_many(_):
        connection = http.client.HTTPConnection("127.0.0.1", leader.api, timeout=30)

        def grant_one():
            connection.request("POST", "/lease", b'{"ttl":3600}')
            response = connection.getresponse()
            text = response.read().decode()
            if response.status != 200:
                raise ValueError(f"{response.status}: {text}")

        for _ in range(500):
            patiently(grant_one, OVERLOAD_OR_ELECTION)
        connection.close()

    with ThreadPoolExecutor(100) as pool:
        list(pool.map(grant_many, range(100)))
    last = patiently(lambda: grant(leader), OVERLOAD_OR_ELECTION)
    expect(last - crowded > 50_000, True)

    page.open()
    page.browser.devtools("Performance.enable")
    with staying_responsive(page):
        page.browser.run(OBSERVE)
        page.wait_for_charts()
        page.browser.type("#prefix", "config/" + ENTER)
        scroll_to(page, "#leases")
        page.wait("#lease-state", "The first 10 leases.")
        page.wait(".lease", "Show more (997 left)")
    with staying_responsive(page):
        page.press(".lease", "Show more (997 left)")
        expect(page.count(".lease li"), 103)
        # Four lists, and the keys of the nine small leases twice. The large lease is not read again so soon.
        expect(count_lease_requests(page, 7) <= 4 + 2 * 9, True)
    urls = page.browser.run("return requests.map(({ name }) => name)")
    expect([url for url in urls if url.endswith(f"/lease/{crowded}")], [])

    with staying_responsive(page):
        first_page = page.texts(".lease h3")
        page.browser.click("#next-leases")
        page.wait("#lease-state", "10 leases from ID")
        expect(set(first_page) & set(page.texts(".lease h3")), set())
    with staying_responsive(page):
        page.browser.click("#previous-leases")
        page.wait("#lease-state", "The first 10 leases.")
        expect(page.texts(".lease h3"), first_page)
    with staying_responsive(page):
        page.browser.type("#lease-id", f"{last}{ENTER}")
        page.wait("#lease-state", f"1 lease from ID {last}.")
    page.browser.devtools("Performance.disable")

    page.browser.resize(1280, 600)
    page.browser.run("scrollTo(0, 0)")
    time.sleep(1)
    # A refresh that is under way may end late. A page that keeps polling is never quiet for this long.
    expect(any(count_lease_requests(page, 5) == 0 for _ in range(3)), True)
