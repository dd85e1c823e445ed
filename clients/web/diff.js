// @ts-check
import { areEqual, textOf } from './bytes.js';
import { element } from './dom.js';
import { editsBetween } from './edits.js';
import { bestFormat } from './formats.js';
import { indented } from './layout.js';
import { count, size, whole } from './words.js';

/**
 * @typedef {import('./edits.js').Edit} Edit
 * @typedef {[start: number, end: number]} Span
 */

const contextLines = 2;
const maxColumns = 500;
/** Half of `maxColumns`, so that a line which is compared with a shorter one differs before it is cut off. */
const longLineColumns = maxColumns / 2;
const contextColumns = 40;
const maxEditsPerLine = 10;
/** Lower than for lines, because a value can have hundreds of long lines to compare. */
const maxCharacterDistance = 150;

/**
 * The lines that differ between two values, or their sizes if either is binary.
 *
 * @param {Uint8Array} before
 * @param {Uint8Array} after
 * @param {number} maxLines no further edit is shown after this many lines
 */
export function differenceOf(before, after, maxLines = 200) {
    if (areEqual(before, after)) return element('p', after.length > 0 ? 'The value is the same.' : 'Empty value');
    const texts = comparableTexts(before, after);
    if (!texts) return element('p', `Binary value: ${size(before.length)} before, ${size(after.length)} after`);
    const [old, current] = texts.map((text) => text.match(/[^\n]*\n|[^\n]+/g) ?? []);
    const edits = editsBetween(old, current);
    const block = element('pre', '', { class: 'diff' });
    /** @type {(start: number, end: number) => void} */
    const addContext = (start, end) => {
        for (const line of current.slice(start, end)) block.append(row('span', ' ', [shortened(line, visibleText)]));
    };
    let shownEnd = 0;
    for (const [position, edit] of edits.entries()) {
        if (block.childElementCount >= maxLines) {
            block.append(note(`and ${count(edits.length - position, 'more change')}`));
            break;
        }
        const start = Math.max(shownEnd, edit.newStart - contextLines);
        if (start > shownEnd) block.append(note(`from line ${whole(start + 1)}`));
        addContext(start, edit.newStart);
        const removed = old.slice(edit.oldStart, edit.oldEnd);
        block.append(...rowsOfEdit(removed, current.slice(edit.newStart, edit.newEnd), maxLines / 2));
        shownEnd = Math.min(edit.newEnd + contextLines, edits[position + 1]?.newStart ?? current.length);
        addContext(edit.newEnd, shownEnd);
    }
    return block;
}

/**
 * The texts of two different values, or null if either is binary. The texts differ too.
 *
 * @param {Uint8Array} before
 * @param {Uint8Array} after
 */
function comparableTexts(before, after) {
    const formats = [before, after].filter((bytes) => bytes.length > 0).map(bestFormat);
    if (formats.includes('hex')) return null;
    let texts = [before, after].map((bytes) => textOf(bytes) ?? '');
    const hasSingleLine = texts.some((text) => text !== '' && !text.trim().includes('\n'));
    if (hasSingleLine && formats.every((format) => format === 'json')) {
        const indentedTexts = texts.map(indented);
        // Indenting would hide a change that is only in the layout.
        if (indentedTexts[0] !== indentedTexts[1]) texts = indentedTexts;
    }
    // A missing final newline is worth showing only if the other text has one.
    return texts.some((text) => text.endsWith('\n')) ? texts : texts.map((text) => text && `${text}\n`);
}

/**
 * @param {string[]} removed
 * @param {string[]} added
 * @param {number} maxLines for each side
 */
function rowsOfEdit(removed, added, maxLines) {
    const old = removed.slice(0, maxLines);
    const current = added.slice(0, maxLines);
    const oldRows = old.map((line) => changedRow('del', '-', line, current));
    const newRows = current.map((line) => changedRow('ins', '+', line, old));

    const longOld = positionsOfLongLines(old);
    const longNew = positionsOfLongLines(current);
    for (let pair = 0; pair < Math.min(longOld.length, longNew.length); pair += 1) {
        const [before, after] = excerptsOf(old[longOld[pair]], current[longNew[pair]]);
        oldRows[longOld[pair]] = row('del', '-', before);
        newRows[longNew[pair]] = row('ins', '+', after);
    }
    oldRows.push(...notesAfter(removed, maxLines, 'removed'));
    newRows.push(...notesAfter(added, maxLines, 'added'));
    return [...oldRows, ...newRows];
}

/** @param {string[]} lines */
const positionsOfLongLines = (lines) => [...lines.keys()].filter((index) => lines[index].length > longLineColumns);

/**
 * @param {string[]} lines one side of an edit
 * @param {number} shownCount
 * @param {string} verb
 */
function notesAfter(lines, shownCount, verb) {
    if (lines.length > shownCount) return [note(`and ${count(lines.length - shownCount, 'more line')} ${verb}`)];
    return lines.at(-1)?.endsWith('\n') === false ? [note('no newline at the end')] : [];
}

/**
 * @param {string} name
 * @param {string} sign
 * @param {string} line
 * @param {string[]} others the other side of the edit
 */
function changedRow(name, sign, line, others) {
    /** @param {string} text */
    const withoutSpaces = (text) => text.slice(0, maxColumns).replace(/\s/g, '');
    const content = withoutSpaces(line);
    const differsInSpaces = content === '' || others.some((other) => withoutSpaces(other) === content);
    return row(name, sign, [shortened(line, differsInSpaces ? withVisibleSpaces : withVisibleEnd)]);
}

/**
 * The parts in which two long lines differ, marked, and with some text around them.
 *
 * @param {string} oldLine
 * @param {string} newLine
 */
function excerptsOf(oldLine, newLine) {
    const old = Array.from(withoutNewline(oldLine));
    const current = Array.from(withoutNewline(newLine));
    /** @type {Edit[]} */
    const edits = [];
    for (const edit of editsBetween(old, current, maxCharacterDistance)) {
        const last = edits.at(-1);
        // Unrelated words share letters by chance, so edits that are close together count as one.
        if (last && edit.oldStart - last.oldEnd < contextColumns / 4) {
            last.oldEnd = edit.oldEnd;
            last.newEnd = edit.newEnd;
        } else {
            edits.push(edit);
        }
    }
    // Lines without edits differ in their final newline.
    if (edits.length === 0) return [old, current].map((line) => [abridged(line, withVisibleEnd)]);
    return [
        excerpt(old, edits.map((edit) => [edit.oldStart, edit.oldEnd])),
        excerpt(current, edits.map((edit) => [edit.newStart, edit.newEnd])),
    ];
}

/**
 * @param {string[]} characters
 * @param {Span[]} spans the parts to mark
 */
function excerpt(characters, spans) {
    /** @type {(string | Node)[]} */
    const parts = [];
    let shownEnd = 0;
    for (const [start, end] of spans.slice(0, maxEditsPerLine)) {
        parts.push(abridged(characters.slice(shownEnd, start), visibleText));
        const changed = characters.slice(start, end);
        const isBlank = changed.every((character) => character.trim() === '');
        parts.push(element('mark', abridged(changed, isBlank ? withVisibleSpaces : visibleText)));
        shownEnd = end;
    }
    const restCount = spans.length - maxEditsPerLine;
    if (restCount > 0) return [...parts, `… and ${count(restCount, 'more change')}`];
    return [...parts, abridged(characters.slice(shownEnd), visibleText)];
}

/**
 * The start and the end of a text.
 *
 * @param {string[]} characters
 * @param {(text: string) => string} format
 */
function abridged(characters, format) {
    const omittedCount = characters.length - 2 * contextColumns;
    if (omittedCount < contextColumns) return format(characters.join(''));
    const start = format(characters.slice(0, contextColumns).join(''));
    const end = format(characters.slice(-contextColumns).join(''));
    return `${start} …${count(omittedCount, 'character')}… ${end}`;
}

/**
 * The start of a line.
 *
 * @param {string} line
 * @param {(text: string) => string} format
 */
function shortened(line, format) {
    const text = withoutNewline(line);
    return text.length > maxColumns ? `${format(text.slice(0, maxColumns))}…` : format(text);
}

/** @param {string} line */
const withoutNewline = (line) => line.endsWith('\n') ? line.slice(0, -1) : line;

/**
 * Names the characters that are invisible or look like a space, except for spaces and tabs.
 *
 * @param {string} text
 */
function visibleText(text) {
    return text.replace(/(?![ \t])[\p{Cc}\p{Cf}\p{Z}]/gu, (character) => {
        const number = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');
        return character === '\r' ? '<CR>' : `<U+${number}>`;
    });
}

/** @param {string} text */
const withVisibleSpaces = (text) => visibleText(text).replaceAll(' ', '·').replaceAll('\t', '→');

/** @param {string} text */
function withVisibleEnd(text) {
    const content = text.trimEnd();
    return visibleText(content) + withVisibleSpaces(text.slice(content.length));
}

/**
 * @param {string} name
 * @param {string} sign
 * @param {(string | Node)[]} parts
 */
function row(name, sign, parts) {
    const line = element(name, sign);
    line.append(...parts);
    return line;
}

/** @param {string} text */
const note = (text) => element('small', text);
