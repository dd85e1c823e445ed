"""Checks that polling does not move the controls, which would make a user's click miss."""
from helpers import expect

WIDTHS = (360, 800, 1280)

# Returns the height of the charts for each pair of a value and a member's name.
HEIGHTS = """
    const charts = document.querySelector('#charts');
    return arguments[0].map(([value, member]) => {
        for (const field of charts.querySelectorAll('.values strong')) field.textContent = value;
        for (const field of charts.querySelectorAll('[data-field=member]')) field.textContent = member;
        return charts.offsetHeight;
    });
"""


def charts_appear_with_the_first_poll(page, _):
    page.open()
    # One script, so that the second poll cannot come between the two queries.
    count = page.browser.run("""
        return (async () => {
            while (document.querySelector('#verdict').hidden) await new Promise((resolve) => setTimeout(resolve, 10));
            return document.querySelectorAll('#charts figure').length;
        })();
    """)
    expect(count, 5)


def charts_keep_their_height(page, _):
    page.load()
    for width in WIDTHS:
        page.browser.resize(width, 800)
        heights = page.browser.run(HEIGHTS, [["–", ""], ["2 ms", "on n1"], ["12.4 ms", "on " + "long-name-" * 6]])
        expect(heights, heights[:1] * 3)
