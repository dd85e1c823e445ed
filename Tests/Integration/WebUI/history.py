"""Folders, history and undo."""
import base64
import json
import re
import tempfile
import time
from pathlib import Path

from browser import ENTER, TAB
from helpers import eventually, expect, get, path, put

MARKUP = b"<img src=x onerror=alert(1)>"


def activate(page, selector):
    """Presses a button with the keyboard alone."""
    for _ in range(150):
        if page.browser.run("return document.activeElement.matches(arguments[0])", selector):
            return page.browser.press(ENTER)
        page.browser.press(TAB)
    raise AssertionError(f"the tab key does not reach {selector}")


def current_index(node):
    return json.loads(node.request("GET", "/kv/range?limit=1"))["index"]


def list_folder(page, prefix, summary):
    page.browser.type("#prefix", prefix + ENTER)
    eventually(lambda: page.text("#list-state"), summary)


def folders_have_addresses(page, cluster):
    for key in (b"tree/a", b"tree/" + MARKUP + b"/leaf", b"tree/b/1", b"tree/b/2"):
        put(cluster.nodes[0], key, b"in " + key)
    page.load()
    list_folder(page, "tree/", "2 folders and 1 key.")
    activate(page, "#list .folder")
    eventually(lambda: page.text("#list-state"), "1 key.")
    expect(page.texts("#breadcrumbs a"), ["All keys", "tree/", MARKUP.decode() + "/"])
    page.browser.click("#list button")
    page.wait("#version", "version")
    link = page.browser.run("return location.href")
    page.browser.run("history.go(-2)")
    page.wait("#list-state", "2 folders and 1 key.")
    expect(page.is_seen("#editor"), False)
    page.browser.open("about:blank")
    page.browser.open(link)
    page.wait("#version", "version")
    expect(page.value("#value"), f"in tree/{MARKUP.decode()}/leaf")
    activate(page, "#breadcrumbs a:nth-child(2)")
    page.wait("#list-state", "2 folders and 1 key.")
    expect(page.count("main img"), 0)


def restores_a_version(page, cluster, images):
    node = cluster.nodes[0]
    settings = '{"host":"db1.example.com","pool":%d,"timeout":"%s"}'
    for value in (settings % (10, "5s"), settings % (25, "5s"), settings % (1, MARKUP.decode())):
        put(node, b"tree/database", value.encode())
    page.open_key("tree/database")
    activate(page, "#show-history")
    page.wait("#history-notice", "3 changes. History reaches back to")
    page.wait("#history-list li:nth-child(3)", "db1.example.com")
    expect(page.texts("#history-list li:nth-child(2) :is(del, ins)"), ['-  "pool": 10,', '+  "pool": 25,'])
    expect(page.count("#history img"), 0)
    page.browser.screenshot(f"{images}/history.png")
    activate(page, "#history-list li:nth-child(2) button")
    page.wait("#notice", "Saved.")
    expect(get(node, b"tree/database"), (settings % (25, "5s")).encode())


def brings_back_a_deleted_key(page, cluster):
    node = cluster.nodes[0]
    node.request("DELETE", path(b"tree/b/1") + "?forward=true")
    list_folder(page, "tree/b/", "1 key.")
    activate(page, "#show-deleted")
    page.wait("#history-notice", "1 deleted key.")
    activate(page, "#history-list button")
    page.wait("#history-title", "History of tree/b/1")
    page.press("#history-list", "Restore")
    page.wait("#list-state", "2 keys.")
    expect(get(node, b"tree/b/1"), b"in tree/b/1")


def undoes_a_deleted_folder(page, cluster, images):
    node = cluster.nodes[0]
    node.request("PUT", "/raw/tree/b/session?ttl=600&forward=true", "temporary")
    put(node, b"tree/b/3", b"third")
    before = current_index(node)
    list_folder(page, "tree/b/", "4 keys.")
    activate(page, "#delete-folder")
    page.browser.accept_dialog()
    page.wait("#folder-notice", "Deleted 4 keys.")
    put(node, b"tree/b/new", b"")
    activate(page, "#undo")
    page.browser.type("#undo-since", "9d" + ENTER)
    # The cluster is younger than that. A node says so itself unless its history is complete.
    eventually(lambda: bool(re.search("history begins at|before this cluster began", page.text("#history-notice"))),
               True)
    page.browser.type("#undo-since", f"{before}" + ENTER)
    page.wait("#history-notice", "This is the plan")
    plan = ["restore tree/b/1", "restore tree/b/2", "restore tree/b/3", "delete tree/b/new", "skip tree/b/session"]
    expect(page.texts("#history-list h3"), plan)
    expect(get(node, b"tree/b/1"), None)
    page.wait("#history-list", "+third")
    page.browser.screenshot(f"{images}/undo.png")
    put(node, b"tree/b/3", b"theirs")
    activate(page, "#history-action")
    page.wait("#history-notice", "Undid the changes to 3 keys.")
    expect(page.texts("#history-list h3"), ["tree/b/3"])
    values = [get(node, b"tree/b/" + name) for name in (b"1", b"2", b"3", b"new", b"session")]
    expect(values, [b"in tree/b/1", b"in tree/b/2", b"theirs", None, None])
    page.browser.click("#history-close")


def exports_a_folder(page, cluster):
    list_folder(page, "tree/b/", "3 keys.")
    with tempfile.TemporaryDirectory() as directory:
        page.browser.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=directory)
        activate(page, "#export")
        page.wait("#folder-notice", "Exported 3 keys")
        file, deadline = Path(directory, "tree-b.jsonl"), time.monotonic() + 30
        while not file.exists() and time.monotonic() < deadline:
            time.sleep(0.1)
        values = [base64.b64decode(json.loads(line)["value"]) for line in file.read_text().splitlines()]
    expect(values, [b"in tree/b/1", b"in tree/b/2", b"theirs"])


def creates_a_key_with_a_ttl(page, cluster):
    page.browser.click("#new-key")
    page.browser.type("#key", "tree/brief")
    page.browser.type("#ttl", "90")
    page.save("soon gone")
    expect(60 < json.loads(cluster.nodes[0].request("GET", path(b"tree/brief")))["expires_in"] <= 90, True)
    expect(page.is_seen("#ttl"), False)


def ends_a_lease(page, cluster):
    node = cluster.nodes[0]
    lease = json.loads(node.request("POST", "/lease", '{"ttl":600}'))["id"]
    node.request("PUT", f"/raw/tree/held?lease={lease}&forward=true", "mine")
    page.browser.type("#lease-id", f"{lease}" + ENTER)
    page.wait("#lease-list", "tree/held")
    activate(page, f"[aria-label='End lease {lease}']")
    page.browser.accept_dialog()
    page.wait("#lease-notice", "has ended")
    expect(get(node, b"tree/held"), None)
