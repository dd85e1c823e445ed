"""Editing values, and showing how they differ."""
from helpers import expect, get, put

# Returns the rows of a difference, and the milliseconds that it took. The arguments are JavaScript expressions.
DIFFERENCE = """
    return import(arguments[0]).then(({ differenceOf }) => {
        const numbered = (count) => Array.from({ length: count }, (_, number) => `line ${number + 1}\\n`).join('');
        const random = (count, words) => Array.from({ length: count },
            () => words[Math.floor(Math.random() * words.length)]).join('');
        const [before, after] = [%s, %s].map((text) => new TextEncoder().encode(text));
        const start = performance.now();
        const block = differenceOf(before, after);
        const rows = block.children.length > 0 ? [...block.children] : [block];
        return [rows.map((row) => row.textContent), performance.now() - start];
    });
"""

# Returns the random pairs whose edits are wrong, or longer than necessary.
WRONG_EDITS = """
    return import(arguments[0]).then(({ editsBetween }) => {
        const random = (limit) => Math.floor(Math.random() * limit);
        const sample = (length, kinds) => Array.from({ length: random(length) }, () => `${random(kinds)}`);
        const commonLength = (old, current) => old.reduce((above, item) => {
            const row = [0];
            current.forEach((other, column) =>
                row.push(item === other ? above[column] + 1 : Math.max(row[column], above[column + 1])));
            return row;
        }, Array(current.length + 1).fill(0)).at(-1);
        const isWrong = ([old, current]) => {
            const result = [...old];
            let keptCount = old.length;
            for (const { oldStart, oldEnd, newStart, newEnd } of editsBetween(old, current).reverse()) {
                result.splice(oldStart, oldEnd - oldStart, ...current.slice(newStart, newEnd));
                keptCount -= oldEnd - oldStart;
            }
            return `${result}` !== `${current}` || (old.length + current.length < 40
                && keptCount !== commonLength(old, current));
        };
        const pairs = (count, ...shape) => Array.from({ length: count }, () => [sample(...shape), sample(...shape)]);
        return [...pairs(5000, 20, 3), ...pairs(20, 4000, 3000)].filter(isWrong).slice(0, 1);
    });
"""


def edit(page, node, stored, old, new):
    """Selects `old` in the editor, types `new` over it, and returns what is saved."""
    put(node, b"values/edited", stored)
    page.open_key("values/edited")
    page.browser.run("""
        const field = document.querySelector('#value');
        const start = field.value.indexOf(arguments[0]);
        field.focus();
        field.setSelectionRange(start, start + arguments[0].length);
    """, old)
    page.browser.devtools("Input.insertText", text=new)
    page.browser.click("#save")
    page.wait("#notice", "Saved.")
    # Otherwise the next `open_key` could take this value for the one that it waits for.
    page.press("#editor", "Close")
    return get(node, b"values/edited")


def saving_json_changes_only_what_was_edited(page, cluster):
    for stored in (
        b'{\n    "pool": 7,\n    "tags": ["a", "b"]\n}\n',
        b'{\r\n\t"pool": 7\r\n}\r\n',
        b'{"pool":7,"id":12345608901234560890,"name":"\\u00e9\\/, :","n":1.0e3}\n',
        b' {"pool": 7, "tags": [1, 2]}\r\n',
        b'{ "pool" : 7,"tags":[ ] }',
        b'\xef\xbb\xbf{"pool":7}\n',
    ):
        expect(edit(page, cluster.nodes[0], stored, "7", "8"), stored.replace(b"7", b"8"))
    expect(edit(page, cluster.nodes[0], b'{"a": 7}\n', "7", '7,\n  "b": 8'), b'{"a": 7, "b": 8}\n')


def saving_text_keeps_its_line_endings(page, cluster):
    for stored, old, new, saved in (
        (b"\xef\xbb\xbfone\r\ntwo\r\n", "two", "2\n3", b"\xef\xbb\xbfone\r\n2\r\n3\r\n"),
        (b"one\rtwo\r", "two", "2\n3", b"one\r2\r3\r"),
        (b"a\r\nb\nc\rd\r\ne", "b", "B", b"a\r\nB\nc\rd\r\ne"),
        (b"a\r\nb\nc\rd\r\ne", "a\nb\nc\nd", "A\nnew\nb\nc\nD", b"A\r\nnew\r\nb\nc\rD\r\ne"),
        (b"a\r\nb\nc\rd\r\ne", "b\nc", "c", b"a\r\nc\rd\r\ne"),
        # The empty line would disappear if a line feed followed the carriage return directly.
        (b"a\rb\nc", "b\n", "\n", b"a\r\r\nc"),
    ):
        expect(edit(page, cluster.nodes[0], stored, old, new), saved)


def difference(page, before, after):
    rows, milliseconds = page.browser.run(DIFFERENCE % (before, after), f"{page.url}/diff.js")
    if milliseconds > 5000:
        raise AssertionError(f"comparing {before} with {after} took {milliseconds:.0f} ms")
    return rows


def edits_are_correct_and_shortest(page, _):
    expect(page.browser.run(WRONG_EDITS, f"{page.url}/edits.js"), [])


def distant_changes_are_separate_hunks(page, _):
    rows = difference(page, "numbered(5000)", r"numbered(5000).replace('line 2\n', 'x\n').replace('line 4900\n', '')")
    expect(rows, [" line 1", "-line 2", "+x", " line 3", " line 4",
                  "from line 4,898", " line 4898", " line 4899", "-line 4900", " line 4901", " line 4902"])
    rows = difference(page, "numbered(5000)", r"'new\n'.repeat(3000) + numbered(5000).replace('line 4900\n', 'x\n')")
    expect([row for row in rows if row[0] in "+-" and row != "+new"], ["-line 4900", "+x"])


def changes_in_a_long_line_are_visible(page, _):
    line = "'a'.repeat(3000) + '%s' + 'b'.repeat(3000) + '%s' + 'c'.repeat(3000)"
    removed, added = difference(page, line % ("one", "two"), line % ("1", "2"))
    expect(["aoneb" in removed, "btwoc" in removed, "a1b" in added, "b2c" in added], [True] * 4)
    expect(len(removed) < 500, True)


def changes_in_whitespace_are_visible(page, _):
    for before, after, rows in (
        (r"'a\n'", "'a'", ["-a", "+a", "no newline at the end"]),
        (r"'a\n'", r"'a\r\n'", ["-a", "+a<CR>"]),
        ("'a b'", r"'a\tb '", ["-a·b", "+a→b·"]),
        ("'a'", r"'\ufeffa'", ["-a", "+<U+FEFF>a"]),
        ("'[1,2]'", "'[1, 2]'", ["-[1,2]", "+[1,·2]"]),
        ("'[1]'", r"'[1]\n'", [" [", "   1", "-]", "no newline at the end", "+]"]),
        (r"'[\n  1\n]'", r"'[\n    1\n]'", [" [", "-··1", "+····1", " ]"]),
    ):
        expect(difference(page, before, after), rows)


def large_values_are_compared_quickly(page, _):
    for text in (r"random(1 << 19, ['a\n', 'b\n'])", "random(1 << 20, 'ab')", "random(1 << 20, ' \\t')",
                 "random(1 << 20, 'abcdefgh'.repeat(1000) + '\\n')", "`[${random(1 << 19, ['1,', '2,'])}0]`",
                 "'['.repeat(50_000) + Math.random() + ']'.repeat(50_000)"):
        expect(len(difference(page, text, text)) < 500, True)


STEPS = [
    saving_json_changes_only_what_was_edited, saving_text_keeps_its_line_endings, edits_are_correct_and_shortest,
    distant_changes_are_separate_hunks, changes_in_a_long_line_are_visible, changes_in_whitespace_are_visible,
    large_values_are_compared_quickly,
]
