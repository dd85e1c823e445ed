// @ts-check
import { element } from './dom.js';
import { bestFormat, formats } from './formats.js';
import { count, size } from './words.js';

/** Finding the fewest changes takes quadratic time, so a longer stretch is shown as replaced. */
const maxComparedLines = 500;
const maxShownLines = 200;
const maxColumns = 500;
const context = 2;

/**
 * The lines that differ between two values, or their sizes if either is binary.
 *
 * @param {Uint8Array} before
 * @param {Uint8Array} after
 */
export function differenceOf(before, after) {
    const [old, current] = [before, after].map(linesOf);
    if (!old || !current) {
        return element('p', `Binary value: ${size(before.length)} before, ${size(after.length)} after`);
    }
    const all = edits(old, current);
    const shown = all.filter((_, place) => all.slice(Math.max(0, place - context), place + context + 1)
        .some(([mark]) => mark !== ' '));
    const block = element('pre', '', { class: 'diff' });
    for (const [mark, line] of shown.slice(0, maxShownLines)) {
        const text = mark + line.slice(0, maxColumns) + (line.length > maxColumns ? '…' : '');
        block.append(element({ '-': 'del', '+': 'ins' }[mark] ?? 'span', text));
    }
    const rest = shown.length - maxShownLines;
    if (rest > 0) block.append(element('span', `and ${count(rest, 'more line')}`));
    return shown.length > 0 ? block : element('p', 'No line has changed.');
}

/**
 * @param {Uint8Array} bytes
 * @returns {string[] | null}
 */
function linesOf(bytes) {
    const format = bestFormat(bytes);
    if (format === 'hex') return null;
    return bytes.length === 0 ? [] : formats[format].show(bytes)?.split('\n') ?? null;
}

/**
 * Every line of both texts with its mark, once if they share it.
 *
 * @param {string[]} old
 * @param {string[]} current
 * @returns {[string, string][]}
 */
function edits(old, current) {
    const shortest = Math.min(old.length, current.length);
    let [head, tail] = [0, 0];
    while (head < shortest && old[head] === current[head]) head += 1;
    while (head + tail < shortest && old.at(-1 - tail) === current.at(-1 - tail)) tail += 1;
    const [left, right] = [old.slice(head, old.length - tail), current.slice(head, current.length - tail)];
    /** @type {(mark: string, lines: string[]) => [string, string][]} */
    const marked = (mark, lines) => lines.map((line) => [mark, line]);
    const middle = Math.max(left.length, right.length) > maxComparedLines
        ? [...marked('-', left), ...marked('+', right)] : fewestEdits(left, right);
    return [...marked(' ', old.slice(0, head)), ...middle, ...marked(' ', old.slice(old.length - tail))];
}

/**
 * @param {string[]} left
 * @param {string[]} right
 */
function fewestEdits(left, right) {
    // The length of the longest common subsequence of the lines from each pair of positions on.
    const common = Array.from({ length: left.length + 1 }, () => new Uint16Array(right.length + 1));
    for (let row = left.length - 1; row >= 0; row -= 1) {
        for (let column = right.length - 1; column >= 0; column -= 1) {
            common[row][column] = left[row] === right[column]
                ? common[row + 1][column + 1] + 1 : Math.max(common[row + 1][column], common[row][column + 1]);
        }
    }
    /** @type {[string, string][]} */
    const result = [];
    for (let [row, column] = [0, 0]; row < left.length || column < right.length;) {
        const removes = column === right.length
            || (row < left.length && common[row + 1][column] >= common[row][column + 1]);
        const mark = left[row] === right[column] ? ' ' : removes ? '-' : '+';
        result.push([mark, mark === '+' ? right[column] : left[row]]);
        if (mark !== '+') row += 1;
        if (mark !== '-') column += 1;
    }
    return result;
}
