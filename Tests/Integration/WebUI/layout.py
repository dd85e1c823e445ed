"""Checks that polling does not move the controls, which would make a user's click miss."""
from helpers import eventually, expect

WIDTHS = (360, 800, 1280)

# One script, so that the second poll cannot come between the two queries.
CHARTS_OF_FIRST_POLL = """
    return (async () => {
        while (document.querySelector('#verdict').hidden) await new Promise((resolve) => setTimeout(resolve, 10));
        return document.querySelectorAll('#charts figure').length;
    })();
"""

# Each sample gives the elements that match some selectors a text. Returns where the leases begin with each sample.
POSITIONS = """
    return arguments[0].map((sample) => {
        for (const [selector, text] of Object.entries(sample)) {
            for (const field of document.querySelectorAll(selector)) field.textContent = text;
        }
        return document.querySelector('#leases').offsetTop;
    });
"""


def charts_appear_with_the_first_poll(page, _):
    def count_charts():
        page.open()
        return page.browser.run(CHARTS_OF_FIRST_POLL)

    # A first poll that times out has no charts, so the page is opened again.
    eventually(count_charts, 5)


def measurements_do_not_move_the_controls(page, _):
    samples = [
        {".values strong": value, ".values [data-field=member]": member, ".member [data-field=lag]": lag}
        for value, member, lag in (("–", "", "0"), ("2 ms", "on n1", "12"), ("12.4 ms", "on " + "node-" * 12, "99,999"))
    ]
    page.load()
    for width in WIDTHS:
        page.browser.resize(width, 800)
        positions = page.browser.run(POSITIONS, samples)
        expect(positions, positions[:1] * len(samples))
