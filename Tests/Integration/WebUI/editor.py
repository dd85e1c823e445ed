"""Checks where the editor opens."""
from browser import ENTER
from helpers import eventually, expect, put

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


STEPS = [begins_a_new_key_in_the_open_folder, shows_a_tapped_value_on_a_phone]
