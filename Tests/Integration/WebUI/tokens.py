"""Checks of the page while the cluster enforces access tokens. They run in order, on one cluster."""
import http.client
import json
import os
import secrets
import time

from browser import ENTER
from helpers import OVERLOAD_OR_ELECTION, eventually, expect, path, patiently
from leases import MARKUP, encoded, scroll_to

ROOT_TOKEN = f"root.{secrets.token_hex(32)}"

# Records the requests that the page starts, including streams, with their token and status.
OBSERVE = """
    window.sent = [];
    const original = fetch;
    window.fetch = async (url, options) => {
        const request = { url, token: new Headers(options.headers).get('Authorization') };
        sent.push(request);
        const response = await original(url, options);
        request.status = response.status;
        return response;
    };
"""


def node_flags(directory):
    """Writes the files that nodes need before they can enforce tokens, and returns the flags that name them."""
    flags = []
    for name, text in (("cluster-secret", secrets.token_hex(32)), ("root-token", ROOT_TOKEN)):
        with open(os.open(f"{directory}/{name}", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            print(text, file=file)
        flags += [f"-{name}-file", f"{directory}/{name}"]
    return flags


def send(cluster, method, target, body=None, token=ROOT_TOKEN):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.nodes[1].api, timeout=10)
    connection.request(method, target, body and json.dumps(body),
                       {"Authorization": f"Bearer {token}", "Content-Type": "application/json"})
    response = connection.getresponse()
    answer = json.loads(response.read())
    connection.close()
    if response.status != 200:
        raise ValueError(f"{response.status}: {answer}")
    return answer


def end_enforcement(cluster):
    """Returns whether the cluster was ready for that."""
    try:
        send(cluster, "PUT", "/auth/mode", {"mode": "off"})
    except (OSError, ValueError):
        return False
    return True


def create(cluster, name, *rights):
    return patiently(lambda: send(cluster, "POST", "/auth/tokens", {"name": name, "allow": rights}))["token"]


def put(cluster, key, value):
    send(cluster, "PUT", path(key) + "?forward=true", {"value": encoded(value)})


def enter(page, token):
    page.wait("#token-form:not([hidden])", "Enter an access token")
    page.browser.type("#token-field", token + ENTER)


def start_with(page, token):
    page.open()
    page.browser.run(OBSERVE)
    enter(page, token)
    page.wait("#token-name", token.split(".")[0])
    page.wait("#verdict", "Healthy")


def requests_during(page, seconds):
    page.browser.run("sent.length = 0")
    time.sleep(seconds)
    return page.browser.run("return sent")


def expect_calm(page):
    """Expects no warning on the page, and no refused request in two rounds of polling."""
    expect([request for request in requests_during(page, 4.5) if request.get("status") in (401, 403)], [])
    # A node that is slow to respond is shown as in trouble until the next poll.
    eventually(lambda: page.texts("main > section :is([data-kind], .trouble):not([hidden])"), [])
    eventually(lambda: page.text("#verdict .level"), "Healthy")


def follow(page):
    page.browser.click("#follow")
    page.wait("#connection", "Connected")


def asks_only_under_enforce(page, cluster):
    token = create(cluster, "operator", "admin")
    page.open()
    page.browser.run(OBSERVE)
    page.wait_for_charts()
    page.wait("#verdict", "Healthy")
    follow(page)
    expect([page.is_seen(part) for part in ("#token-form", "#token", ".if-no-admin")], [False] * 3)
    expect([request for request in requests_during(page, 2.5) if request["token"] or "auth" in request["url"]], [])

    send(cluster, "PUT", "/auth/mode", {"mode": "enforce"})
    page.wait("#token-form:not([hidden])", "Enter an access token")
    expect(page.is_seen("#verdict"), False)
    expect(requests_during(page, 4.5), [])
    enter(page, token)
    page.wait("#connection", "Connected")
    expect_calm(page)
    expect([page.is_seen(part) for part in ("#add-member", "#new-key", "#charts figure")], [True] * 3)
    successor = "node3" if page.text(".member.leads h3") == "node2" else "node2"
    page.browser.click(f"[aria-label='Change {successor}']")
    page.browser.click("#change .main")
    page.wait(".member.leads h3", successor)


def takes_only_a_valid_token(page, cluster):
    token = create(cluster, "typist", "admin")
    page.open()
    page.browser.run(OBSERVE)
    page.wait("#token-form:not([hidden])", "Enter an access token")
    expect(page.browser.run("return document.activeElement.type"), "password")
    expect(page.browser.run("return document.activeElement.labels[0].innerText.trim()"), "Token")
    enter(page, "typist.“quoted”")
    page.wait("#token-notice", "This is not a token")
    enter(page, "typist." + "0" * 64)
    page.wait("#token-notice", "This token is not valid")
    expect(requests_during(page, 2.5), [])

    enter(page, f"  {token}\u00a0 ")
    page.wait_for_charts()
    page.wait("#verdict", "Healthy")
    follow(page)
    page.browser.click("#new-key")
    page.browser.type("#key", "tokens/typed")
    page.save("by the typist")
    expect({request["token"] for request in page.browser.run("return sent")}, {f"Bearer {token}"})
    expect(page.browser.run("return [localStorage.length, sessionStorage.length, document.cookie, location.href]"),
           [0, 0, "", page.url + "#keys?prefix=&key=tokens/typed"])
    expect(page.value("#token-field"), "")
    expect(token.split(".")[1] in page.browser.run("return document.documentElement.outerHTML"), False)


def offers_what_a_token_allows(page, cluster):
    for key in (b"app/config/a", b"app/jobs/1", b"other/hidden"):
        put(cluster, key, b"1")
    token = create(cluster, "app", "read:app/", "write:app/jobs/")
    lease = send(cluster, "POST", "/lease", {"ttl": 3600}, token)["id"]
    send(cluster, "PUT", path(b"app/jobs/held"), {"value": encoded(b"me"), "lease": lease}, token)
    start_with(page, token)
    expect(page.texts("#rights li"), ["read app/", "write app/jobs/"])
    page.wait("#list-state", "2 folders and 0 keys.")
    expect(page.value("#prefix"), "app/")
    expect([page.is_seen(part) for part in (".if-no-metrics", ".if-no-admin", "#new-key")], [True] * 3)
    expect([page.is_seen(part) for part in ("#charts", "#add-member", ".member button")], [False] * 3)
    scroll_to(page, "#leases")
    page.wait("#lease-list", "app/jobs/held")
    expect(page.count(".lease"), 1)
    expect_calm(page)

    page.open_key("app/config/a")
    expect([page.is_seen("#read-only"), page.count("#editor button:disabled")], [True, 5])
    page.open_key("app/jobs/1")
    page.save("2")
    page.browser.click("#new-key")
    page.browser.type("#key", "other/new")
    page.save("refused", "Nothing was changed")
    page.browser.type("#prefix", "other/" + ENTER)
    page.wait("#list-state", "This token may not read all keys with this prefix.")
    expect(page.count("#list li"), 0)
    page.browser.click("#go-to")
    page.wait("#notice", "This token may not read other/.")
    expect_calm(page)
    page.browser.click("#close")
    page.browser.accept_dialog()


def changes_and_forgets_the_token(page, cluster):
    prefix = b"\xff, " + MARKUP.encode()
    put(cluster, prefix + b"1", b"odd")
    start_with(page, create(cluster, "odd", "read:" + "".join(f"%{byte:02X}" for byte in prefix)))
    expect(page.texts("#rights li"), [rf"read \xFF, {MARKUP}"])
    page.wait("#list", "odd")
    expect([page.is_seen("#new-key"), page.is_seen(".if-no-edits")], [False, True])
    page.browser.type("#wanted", "1" + ENTER)
    page.wait("#find-state", "1 match in 1 key.")

    page.browser.click("#change-token")
    enter(page, "odd." + "0" * 64)
    page.wait("#token-notice", "This token is not valid")
    page.browser.click("#keep-token")
    expect_calm(page)
    page.browser.click("#change-token")
    enter(page, create(cluster, "monitor", "metrics"))
    page.wait("#list-state", "This token may not read any keys.")
    expect(page.count("#list li, #matches li"), 0)
    page.wait_for_charts()
    expect_calm(page)

    page.browser.click("#forget-token")
    page.wait("#token-form:not([hidden])", "Enter an access token")
    expect([page.is_seen("#keep-token"), page.text("#token-name")], [False, ""])


def follows_changes_with_a_token(page, cluster):
    served = cluster.nodes[0]
    token = create(cluster, "watcher", "read:watched/")
    start_with(page, token)
    follow(page)
    put(cluster, b"watched/1", b"seen")
    page.wait("#changes", "seen")
    # The write below must not wait for an election.
    if send(cluster, "GET", "/cluster/status")["leader_id"] == served.label:
        send(cluster, "POST", "/cluster/leader?forward=true")
    served.stop(kill=True)
    page.wait("#connection", "Not connected")
    put(cluster, b"watched/2", b"missed")
    cluster.start(served)
    page.wait("#changes", "missed")
    expect(page.texts("#changes span:nth-child(3)"), ["missed", "seen"])
    page.wait("#verdict", "Healthy")

    # The page does not learn of the new rights at first, so only the end of the stream can stop the watch.
    page.browser.devtools("Network.enable")
    page.browser.devtools("Network.setBlockedURLs", urls=["*/auth/self"])
    # A request that is in flight is not blocked. It has ended once the next one starts.
    page.browser.run("sent.length = 0")
    eventually(lambda: any("auth/self" in request["url"] for request in page.browser.run("return sent")), True)
    send(cluster, "PUT", "/auth/tokens/watcher", {"allow": ["read:app/"]})
    page.wait("#connection", "Stopped")
    expect([request for request in requests_during(page, 3) if "watch" in request["url"]], [])
    page.browser.devtools("Network.setBlockedURLs", urls=[])
    page.wait("#list", "app/config/")
    page.wait("#connection", "Connected")
    expect(page.texts("#rights li"), ["read app/"])


def takes_a_token_without_a_leader(page, cluster):
    token = create(cluster, "responder", "read:app/")
    start_with(page, token)
    for node in cluster.nodes[1:]:
        node.stop(kill=True)
    page.wait("#verdict", "No leader")
    page.open()
    enter(page, token)
    page.wait("#verdict", "node1 can reach 1 of 3 voters")
    page.press("#list-state", "Allow stale reads")
    page.wait("#list", "app/config/")
    for node in cluster.nodes[1:]:
        cluster.start(node)
    page.wait("#verdict", "Healthy")
    # The next step writes through a restarted node, which has to replay its log first.
    patiently(lambda: send(cluster, "GET", "/kv/range?limit=1"), OVERLOAD_OR_ELECTION)


def keeps_text_when_a_token_is_revoked(page, cluster):
    start_with(page, create(cluster, "leaver", "read:", "write:"))
    expect(page.texts("#rights li"), ["read all keys", "write all keys"])
    follow(page)
    page.open_key("tokens/typed")
    page.browser.type("#value", "unsaved")
    send(cluster, "DELETE", "/auth/tokens/leaver")
    page.wait("#token-notice", "The token is no longer valid.")
    expect([page.is_seen("#keys"), page.is_seen("#keep-token")], [False, False])
    expect(requests_during(page, 4.5), [])
    enter(page, create(cluster, "successor", "read:tokens/", "write:tokens/"))
    page.wait("#list-state", "1 key.")
    page.browser.click("#save")
    page.wait("#notice", "Saved.")
    expect(send(cluster, "GET", path(b"tokens/typed"))["value"], encoded(b"unsaved"))

    send(cluster, "PUT", "/auth/mode", {"mode": "off"})
    page.wait("#token", "The cluster is not enforcing tokens.")
    expect(page.is_seen("#add-member"), True)


STEPS = [asks_only_under_enforce, takes_only_a_valid_token, offers_what_a_token_allows, changes_and_forgets_the_token,
         follows_changes_with_a_token, takes_a_token_without_a_leader, keeps_text_when_a_token_is_revoked]
