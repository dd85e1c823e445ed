"""The search in all keys."""
from browser import ENTER
from helpers import expect, put
from undo import mock, write

# Lets each request for a page of keys wait until the check calls `proceed`.
HOLD_PAGES = """
    const original = window.fetch;
    window.fetch = async (url, options) => {
        if (String(url).includes('pages=latest')) await new Promise((resolve) => { window.proceed = resolve; });
        return original(url, options);
    };
"""


def find(page, text, result):
    page.browser.type("#wanted", text + ENTER)
    page.wait("#find-state", result)
    return page.texts("#matches span")


def keys_are_on_the_first_screen_without_a_note_on_escapes(page, _):
    page.load()
    page.browser.type("#prefix", "config/" + ENTER)
    page.wait("#list", "config/")
    page.browser.run("scrollTo(0, 0)")
    expect(page.browser.run("return document.querySelector('#list li').getBoundingClientRect().bottom < 600"), True)
    expect(page.is_seen("#escapes"), False)


def a_search_finds_names_and_on_request_values(page, cluster):
    node = cluster.nodes[0]
    write(node, b"search/many/", [{"key": "", "value": "filler", "count": 2500}])
    put(node, "search/z/Wareneingäng".encode(), b"on")
    put(node, b"search/z/\xff", b"\xff" + "first line\nlater comes <b>wareneingäng</b>".encode())
    expect(find(page, "wareneinGÄNG", "1 match in"), ["search/z/Wareneingäng"])
    expect(page.is_seen("#escapes"), False)
    page.browser.click("#in-values")
    expect(find(page, "wareneingäng", "2 matches in")[2:], [r"search/z/\xFF", "…er comes <b>wareneingäng</b>"])
    expect(page.is_seen("#escapes"), True)
    page.browser.click("#matches li:first-child button")
    page.wait("#version", "version")
    expect([page.value("#key"), page.value("#value")], ["search/z/Wareneingäng", "on"])
    page.browser.type("#value", "longer")
    page.wait("#size", "6 ")
    page.browser.type("#value", "on")
    page.browser.click("#close")
    put(node, "search/z/ΟΔΟΣΑ (1)".encode(), ("İ" * 40 + "😀" * 8 + " pincode").encode())
    expect(find(page, "ΟΔΟΣ", "1 match in")[0], "search/z/ΟΔΟΣΑ (1)")
    expect(len(find(page, "(1)*", "0 matches in")), 0)
    expect(find(page, "pincode", "1 match in")[1], "…😀😀😀😀😀 pincode")
    expect(len(find(page, "filler", "The first 200 matches")), 400)


def a_search_can_be_stopped_and_says_when_it_is_incomplete(page, _):
    page.browser.run(HOLD_PAGES)
    find(page, "wareneingäng", "Searching: 0 matches in 1,000 keys")
    page.browser.click("#end-search")
    page.browser.run("proceed()")
    page.wait("#find-state", "Stopped. 0 matches in 1,000 keys so far.")
    page.browser.click("#end-search")
    expect(page.is_seen("#found"), False)
    page.load()
    mock(page, "keys_only=true", 503, {"code": "node_failed", "error": "a disk has failed"})
    find(page, "anything", "The search is incomplete: a disk has failed.")
    page.load()


STEPS = [
    keys_are_on_the_first_screen_without_a_note_on_escapes, a_search_finds_names_and_on_request_values,
    a_search_can_be_stopped_and_says_when_it_is_incomplete,
]
