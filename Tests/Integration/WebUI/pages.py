"""Which state the pages of a list, a count or an export show."""
import json

from browser import ENTER
from helpers import expect, get, path, put
from undo import mock, write

GONE = {"code": "gone", "error": "this node no longer has that state"}


def a_later_page_of_the_list_shows_the_latest_state(page, cluster):
    node = cluster.nodes[0]
    write(node, b"pages/list/", [{"key": "", "value": "old", "count": 52}])
    page.load()
    page.browser.type("#prefix", "pages/list/" + ENTER)
    page.wait("#list-state", "The first 50 keys")
    put(node, b"pages/list/0050", b"new")
    node.request("DELETE", path(b"pages/list/0051") + "?forward=true")
    page.browser.click("#more")
    page.wait("#list", "pages/list/0050")
    expect(page.texts("#list span")[-2:], ["pages/list/0050", "new"])


def an_export_that_loses_its_state_says_what_to_do(page, _):
    mock(page, "snapshot=true", 410, GONE)
    page.browser.click("#export")
    page.wait("#folder-notice", "Nothing was exported: the node dropped the state that was being read. Try again.")


def a_count_that_fails_says_that_nothing_was_deleted(page, cluster):
    mock(page, "count_only=true", 410, GONE)
    page.browser.click("#delete-folder")
    page.wait("#folder-notice", "Nothing was deleted: the node dropped the state that was being read. Try again.")
    mock(page, "count_only=true", 503, {"code": "no_leader", "error": "there is no leader"})
    page.browser.click("#delete-folder")
    page.wait("#folder-notice", "Nothing was deleted: there is no leader.")
    expect(get(cluster.nodes[0], b"pages/list/0000"), b"old")


def a_folder_delete_continues_without_an_end(page, cluster):
    """No key follows those with this prefix, so the range of the second step is open."""
    node = cluster.nodes[0]
    write(node, b"\xff\xff", [{"key": "", "value": "", "count": 1001}])
    page.browser.type("#prefix", r"\xFF\xFF" + ENTER)
    page.wait("#list", r"\xFF\xFF0000")
    page.browser.click("#delete-folder")
    page.browser.accept_dialog()
    page.wait("#folder-notice", "Deleted 1,001 keys.")
    expect(get(node, b"pages/list/0000"), b"old")
    page.browser.type("#prefix", ENTER)


def a_folder_delete_leaves_locks_and_names_its_own_versions(page, cluster):
    node = cluster.nodes[0]
    lease = json.loads(node.request("POST", "/lease", '{"ttl":600}'))["id"]
    node.request("PUT", f"/raw/pages/held/lock?lease={lease}", "holder")
    node.request("PUT", "/raw/pages/held/plain", "value")
    page.browser.type("#prefix", "pages/held/" + ENTER)
    page.wait("#list", "plain")
    page.browser.click("#delete-folder")
    page.browser.accept_dialog()
    page.wait("#folder-notice", "Deleted 1 key. Left those with a lease, 1 key: pages/held/lock.")
    page.wait("#folder-notice code", "vikdb undo -prefix pages/held/ -versions ")
    expect([get(node, b"pages/held/lock"), get(node, b"pages/held/plain")], [b"holder", None])
    node.request("DELETE", f"/lease/{lease}")
    page.browser.type("#prefix", ENTER)


STEPS = [
    a_later_page_of_the_list_shows_the_latest_state, an_export_that_loses_its_state_says_what_to_do,
    a_count_that_fails_says_that_nothing_was_deleted, a_folder_delete_continues_without_an_end,
    a_folder_delete_leaves_locks_and_names_its_own_versions,
]
