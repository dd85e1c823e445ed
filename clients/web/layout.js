// @ts-check
// A text field shows a value in another layout than the stored one. These functions convert in both directions, so
// that saving changes only what was edited.
import { editsBetween } from './edits.js';

const lineEnding = /\r\n|\r|\n/g;
/** Without a limit, the indentation of deeply nested JSON would be quadratic in its size. */
const maxIndentedDepth = 16;

/**
 * The text as a text field holds it.
 *
 * @param {string} text
 */
export const withLineFeeds = (text) => text.replace(/\r\n?/g, '\n');

/**
 * Gives the lines of an edited text the endings that they had. A new line ends like its neighbour.
 *
 * @param {string} edited with line feeds only
 * @param {string} original
 */
export function withLineEndingsOf(edited, original) {
    const endings = original.match(lineEnding) ?? [];
    if (new Set(endings).size <= 1) return edited.replaceAll('\n', endings[0] ?? '\n');

    const lines = edited.split('\n');
    const origins = originsOfLines(original.split(lineEnding), lines);
    let previous = '';
    return lines.map((line, position) => {
        if (position === lines.length - 1) return line;
        const ending = endings[Math.min(origins[position], endings.length - 1)];
        // A carriage return and a line feed with nothing in between would be read as one ending.
        const wouldMerge = previous === '\r' && line === '' && ending === '\n';
        previous = wouldMerge ? '\r\n' : ending;
        return line + previous;
    }).join('');
}

/**
 * For each new line, the position of the old line that it equals, replaces or follows.
 *
 * @param {string[]} old
 * @param {string[]} current
 */
function originsOfLines(old, current) {
    /** @type {number[]} */
    const origins = [];
    let shift = 0;
    for (const { oldStart, oldEnd, newStart, newEnd } of editsBetween(old, current)) {
        while (origins.length < newStart) origins.push(origins.length + shift);
        const last = Math.max(0, oldEnd - 1);
        while (origins.length < newEnd) origins.push(Math.min(oldStart + origins.length - newStart, last));
        shift = oldEnd - newEnd;
    }
    while (origins.length < current.length) origins.push(origins.length + shift);
    return origins;
}

/**
 * JSON.stringify would round long numbers, rewrite escapes and drop duplicate names, so JSON is only ever divided
 * into tokens, and the whitespace between them changed.
 *
 * @param {string} json
 * @returns {string[]}
 */
const tokensOf = (json) => json.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s[\]{},:"]+/g) ?? [];

/**
 * Replaces all but the whitespace at the start and the end of a text.
 *
 * @param {string} text
 * @param {string} content
 */
function withContent(text, content) {
    const start = text.length - text.trimStart().length;
    return text.slice(0, start) + content + text.slice(text.trimEnd().length);
}

/**
 * Puts JSON on one line, with the spaces that follow the first comma and the first colon of `model`.
 *
 * @param {string} json
 * @param {string} model
 */
export function onOneLineLike(json, model) {
    const punctuation = model.replace(/"[^"\\]*(?:\\.[^"\\]*)*"/g, '""');
    const colon = /: */.exec(punctuation)?.[0];
    const comma = /, */.exec(punctuation)?.[0];
    // If the model has only one of the two, the other is spaced like it.
    const separators = new Map([[':', colon ?? comma?.replace(',', ':')], [',', comma ?? colon?.replace(':', ',')]]);
    return withContent(json, tokensOf(json).map((token) => separators.get(token) ?? token).join(''));
}

/**
 * Whether JSON is on one line, and spaced so regularly that `onOneLineLike` can restore it after it was indented.
 *
 * @param {string} json
 */
export const isRegularLine = (json) => onOneLineLike(json, json) === json;

/** @param {string} json */
export function indented(json) {
    let depth = 0;
    let result = '';
    let last = '';
    for (const token of tokensOf(json)) {
        const closes = token === '}' || token === ']';
        const followsOpening = last === '{' || last === '[';
        if (closes) depth -= 1;
        const startsLine = closes ? !followsOpening : followsOpening || last === ',';
        if (startsLine) result += `\n${'  '.repeat(Math.min(depth, maxIndentedDepth))}`;
        result += token === ':' ? ': ' : token;
        if (token === '{' || token === '[') depth += 1;
        last = token;
    }
    return withContent(json, result);
}
