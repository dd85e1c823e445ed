"""Checks where the editor opens, and that it makes no key permanent by accident."""
import json

from browser import ENTER
from helpers import eventually, expect, get, path, put
from undo import write

PHONE = (360, 780)
DESKTOP = (1280, 1170)

IS_VALUE_ON_SCREEN = """
    const { top, bottom } = document.querySelector('#value').getBoundingClientRect();
    return top >= 0 && bottom <= innerHeight;
"""


def begins_a_new_key_in_the_open_folder(page, cluster):
    put(cluster.wait_for_leader(), b"editor/key", b"value")
    for prefix in ("editor/", "editor/k"):
        page.browser.type("#prefix", prefix + ENTER)
        page.wait("#list", "editor/key")
        page.browser.click("#new-key")
        eventually(lambda: page.value("#key"), "editor/")
        page.browser.click("#save")
        page.wait("#notice", "Add the key's name after editor/")
        page.browser.click("#close")


def shows_a_tapped_value_on_a_phone(page, _):
    page.browser.resize(*PHONE, is_phone=True)
    page.browser.type("#prefix", "editor/" + ENTER)
    page.wait("#list", "editor/key")
    # The editor then begins on the screen, but its value does not.
    page.browser.run("document.querySelector('#list').scrollIntoView({ block: 'center' })")
    page.browser.run("document.querySelector('#list button').click()")
    eventually(lambda: page.value("#value"), "value")
    eventually(lambda: page.browser.run(IS_VALUE_ON_SCREEN), True)
    expect(page.value("#key"), "editor/key")
    page.browser.click("#close")
    page.browser.resize(*DESKTOP)
    page.browser.type("#prefix", ENTER)


def seconds_left(node, key):
    return json.loads(node.request("GET", path(key))).get("expires_in", 0)


def saving_keeps_a_ttl_that_was_set_after_the_key_was_opened(page, cluster):
    node = cluster.nodes[0]
    put(node, b"editor/touched", b"old")
    page.open_key("editor/touched")
    write(node, b"editor/", [{"key": "touched", "value": None, "touch": True, "ttl": 9000}])
    page.save("new")
    expect(seconds_left(node, b"editor/touched") > 0, True)
    page.browser.click("#close")


def a_key_that_has_gone_comes_back_only_on_request_and_with_its_ttl(page, cluster):
    node = cluster.nodes[0]
    write(node, b"editor/", [{"key": "session", "value": "old", "ttl": 9000}])
    page.open_key("editor/session")
    node.request("DELETE", path(b"editor/session") + "?forward=true")
    page.save("new", "the key was deleted")
    expect(get(node, b"editor/session"), None)
    page.press("#notice", "Show stored value")
    page.press("#notice", "Keep mine")
    page.wait("#notice", "Saved.")
    expect(seconds_left(node, b"editor/session") > 0, True)
    page.browser.click("#close")
    page.browser.type("#prefix", ENTER)


STEPS = [
    begins_a_new_key_in_the_open_folder, shows_a_tapped_value_on_a_phone,
    saving_keeps_a_ttl_that_was_set_after_the_key_was_opened,
    a_key_that_has_gone_comes_back_only_on_request_and_with_its_ttl,
]
