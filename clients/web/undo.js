// @ts-check
import { credentials, Failure } from './api.js';
import { areEqual, escaped, fromBase64, toHex, toPath, utf8 } from './bytes.js';
import { differenceOf } from './diff.js';
import { element, notify, required, warn } from './dom.js';
import * as dialog from './history-dialog.js';
import { ChangeSearch } from './latest-changes.js';
import { isVersion, pointOf } from './point.js';
import { decodedSize, UndoWriter } from './undo-writer.js';
import { count, sentence, size, whole } from './words.js';

/**
 * @typedef {import('./history-dialog.js').Revision} Revision
 * @typedef {{ prefix: Uint8Array, written: () => void }} Folder
 * @typedef {object} Undo
 * @property {UndoWriter} writer
 * @property {boolean} isReversal whether it takes another undo back
 * @property {{ key: string }[]} [keptPermanent]
 * @property {Revision[]} [leftToExpire] the keys that were permanent, and that only the user can restore
 */

/** The plan is kept in memory and listed in full; `vikdb undo` has no such limits. */
const maxKeys = 2000;
const maxBytes = 32 << 20;
const maxLinesPerKey = 20;
const namesPerChange = 3;
/** The actions that write nothing. */
const reasons = new Map([
    ['skip', 'has or had a lease or a TTL'],
    ['leave', 'was permanent and will expire, but may be a lock or session now; if not, restore it from its history'],
]);

const field = /** @type {HTMLInputElement} */ (required('undo-since'));
const latest = /** @type {HTMLDetailsElement} */ (required('latest'));
const latestList = required('latest-list');
const latestState = required('latest-state');

/**
 * The undos that may be partly done, by prefix. They outlast the dialog, which closes if the token is rejected.
 *
 * @type {Map<string, Undo>}
 */
const unfinished = new Map();
/** @type {ChangeSearch | undefined} */
let currentSearch;

addEventListener('beforeunload', (event) => unfinished.size > 0 && event.preventDefault());

/**
 * Asks for a point, shows what an undo of the prefix would do, and offers to do it.
 *
 * @param {Uint8Array} prefix
 * @param {() => void} written
 */
export function offerUndo(prefix, written) {
    const folder = { prefix, written };
    dialog.open(prefix.length > 0 ? `Undo changes in ${escaped(prefix)}` : 'Undo changes to all keys', true);
    field.select();
    field.oninput = dialog.clear;
    required('undo-form').onsubmit = (event) => {
        event.preventDefault();
        showPlan(folder);
    };
    const interrupted = unfinished.get(toPath(prefix));
    if (interrupted) offerToContinue(folder, interrupted, 'it was interrupted');
    latest.open = !interrupted;
    showLatestChanges(folder);
}

/** @param {Folder} folder */
async function showLatestChanges(folder) {
    currentSearch?.cancel();
    const search = new ChangeSearch(folder.prefix);
    currentSearch = search;
    latestList.replaceChildren();
    latestState.textContent = 'Loading…';
    let state;
    try {
        const extent = await search.run();
        state = search.isIncomplete
            ? `The search stopped at version ${search.searchedSince}; vikdb history lists earlier changes.`
            : `${dialog.reachOf(extent)}.`;
        if (search.changes.length === 0) state = `No change to undo was found. ${state}`;
        const { passedOver } = search;
        if (passedOver.length > 0) {
            state = `Later changes with a lease or a TTL are not listed, to ${namesOf(passedOver)}. ${state}`;
        }
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        state = sentence(failure.message);
    }
    if (search !== currentSearch) return;
    latestState.textContent = state;
    for (const change of search.changes) {
        dialog.addRow(keysOf(change), dialog.originOf(change[0]), ['Undo from here…', () => {
            field.value = String(change[0].version - 1);
            // The list is about to be collapsed, with the button that has the focus.
            field.focus();
            showPlan(folder);
        }], latestList);
    }
}

/** @param {Revision[]} change */
function keysOf(change) {
    const verb = change.every(({ op }) => op === 'delete') ? 'Deleted' : 'Changed';
    return `${verb} ${namesOf(change.map(({ key }) => key))}`;
}

/** @param {string[]} keys in Base64 */
export function namesOf(keys) {
    const names = keys.slice(0, namesPerChange).map((key) => escaped(fromBase64(key)));
    if (keys.length > namesPerChange) names.push('…');
    return `${count(keys.length, 'key')}: ${names.join(', ')}`;
}

/** @param {Folder} folder */
async function showPlan(folder) {
    dialog.clear();
    const plan = await readPlan(folder.prefix, pointOf(field.value.trim()));
    if (!plan) return;
    const leftToExpire = plan.changes.filter(isLeftToExpire);
    // These need the user's attention, so they come first.
    leftToExpire.forEach(showPlannedChange);
    plan.changes.filter((change) => !isLeftToExpire(change)).forEach(showPlannedChange);
    const written = plan.changes.filter((change) => !reasons.has(dialog.undoActionOf(change)));
    const writer = new UndoWriter(written.map(stepOf));
    latest.open = writer.keyCount === 0;
    if (writer.keyCount === 0) {
        const text = `None of these changes can be undone.${expiryWarning(leftToExpire)}`;
        if (plan.changes.length > 0) warn(dialog.notice, text);
        else notify(dialog.notice, `Nothing to undo since version ${plan.since}.`);
        return;
    }
    const text = `This is the plan. Nothing has been changed yet.${expiryWarning(leftToExpire)}`;
    if (writer.transactionsLeft === 1) {
        const show = leftToExpire.length > 0 ? warn : notify;
        show(dialog.notice, text);
    } else {
        warn(dialog.notice, `${text} It takes ${writer.transactionsLeft} transactions. If this page is closed before `
            + 'the last one, the undo may be impossible to finish. To rule that out, use this command instead:');
        showUndoCommand(dialog.notice, folder.prefix, `-since ${plan.since}`);
    }
    const undo = { writer, isReversal: false, leftToExpire };
    dialog.offer(`Undo ${count(writer.keyCount, 'key')}`, () => run(folder, undo));
}

/** @param {Revision} change */
const isLeftToExpire = (change) => dialog.undoActionOf(change) === 'leave';

/**
 * @param {Revision[]} leftToExpire
 * @returns a sentence to append to a notice, or nothing
 */
function expiryWarning(leftToExpire) {
    if (leftToExpire.length === 0) return '';
    return ` ${count(leftToExpire.length, 'formerly permanent key')} will still expire; see below.`;
}

/**
 * @param {Uint8Array} prefix
 * @param {string} point
 * @returns null if there is no plan; the dialog then shows the reason, unless it has moved on
 */
async function readPlan(prefix, point) {
    /** @type {Revision[]} */
    const changes = [];
    let bytes = 0;
    const query = `prefix=${toPath(prefix)}&lifetimes=true&encoding=base64`;
    let path = `history/diff?${query}&since=${encodeURIComponent(point)}`;
    for (;;) {
        const page = await dialog.readPage(path);
        if (!page) return null;
        const since = page.since ?? page.index;
        if (since === 0 && !isVersion(point)) {
            warn(dialog.notice, 'That time is before this cluster began, so the undo would delete every key here. '
                + 'Choose one of the latest changes, or enter version 0 if you do want that.');
            latest.open = true;
            return null;
        }
        changes.push(...page.items);
        for (const { value, before } of page.items) bytes += decodedSize(value) + decodedSize(before?.value);
        if (changes.length > maxKeys || bytes > maxBytes) {
            warn(dialog.notice, `This is too much for the page (${whole(maxKeys)} keys, ${size(maxBytes)}). Use:`);
            showUndoCommand(dialog.notice, prefix, `-since ${since}`);
            return null;
        }
        if (!page.next_path) return { changes, since };
        path = page.next_path;
    }
}

/** @param {Revision} change */
function showPlannedChange(change) {
    const name = escaped(fromBase64(change.key));
    const action = dialog.undoActionOf(change);
    const note = reasons.get(action) ?? (change.expires ? 'becomes permanent again' : null);
    if (note) {
        dialog.addRow(`${action} ${name}`, note);
        return;
    }
    const row = dialog.addRow(`${action} ${name}`, `last change: ${dialog.originOf(change)}`);
    dialog.appendWhenVisible(row, () =>
        differenceOf(fromBase64(change.value ?? ''), fromBase64(change.before?.value ?? ''), maxLinesPerKey));
}

/**
 * @param {Revision} change
 * @returns {import('./undo-writer.js').Step}
 */
function stepOf({ key, op, version, value, before }) {
    return { key, version: op === 'put' ? version : 0, value: before?.value, replacedValue: value };
}

/**
 * Adds a command to a notice, safe to paste into a shell.
 *
 * @param {HTMLElement} notice
 * @param {Uint8Array} prefix
 * @param {string} changes the flag that selects them
 */
export function showUndoCommand(notice, prefix, changes) {
    const text = escaped(prefix);
    const isPlainText = areEqual(utf8(text), prefix) && !text.startsWith('-');
    const keys = isPlainText
        ? `-prefix ${shellQuoted(text)}` : `-key-encoding hex -prefix ${toHex(prefix).replace(/\s/g, '')}`;
    const endpoints = `-endpoints ${shellQuoted(location.origin)}`;
    notice.append(element('code', `vikdb undo ${prefix.length > 0 ? keys : '-all'} ${changes} ${endpoints}`));
    if (credentials.token) notice.append(element('p', 'Add -token-file with a file that holds your token.'));
}

/** @param {string} text */
const shellQuoted = (text) => /^[\w/.:,-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/**
 * Starts or continues an undo.
 *
 * @param {Folder} folder
 * @param {Undo} undo
 */
async function run(folder, undo) {
    dialog.clear();
    latest.open = false;
    await dialog.lockedDuring(write(folder, undo));
    folder.written();
    showLatestChanges(folder);
}

/**
 * @param {Folder} folder
 * @param {Undo} undo
 */
async function write(folder, undo) {
    const { writer, leftToExpire = [] } = undo;
    const name = toPath(folder.prefix);
    unfinished.set(name, undo);
    try {
        while (writer.transactionsLeft > 0) {
            notify(dialog.notice, `Writing: ${whole(writer.writtenCount)} of ${count(writer.keyCount, 'key')}…`);
            await writer.writeNext();
        }
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        if (!writer.mayHaveWritten) unfinished.delete(name);
        offerToContinue(folder, undo, failure.message);
        return;
    }
    unfinished.delete(name);
    leftToExpire.forEach(showPlannedChange);
    for (const { key } of writer.conflicts) {
        dialog.addRow(escaped(fromBase64(key)), 'changed meanwhile, and was left alone');
    }
    for (const { key } of undo.keptPermanent ?? []) {
        dialog.addRow(escaped(fromBase64(key)), 'stays permanent: its TTL cannot be restored');
    }
    const verb = undo.isReversal ? 'Took back the undo of' : 'Undid the changes to';
    const show = writer.conflicts.length > 0 || leftToExpire.length > 0 ? warn : notify;
    show(dialog.notice, `${verb} ${count(writer.writtenCount, 'key')}.${expiryWarning(leftToExpire)}`);
    offerReversal(folder, undo);
}

/**
 * @param {Folder} folder
 * @param {Undo} undo
 * @param {string} cause
 */
function offerToContinue(folder, undo, cause) {
    const { mayHaveWritten, writtenCount, keyCount, isOutcomeUnknown } = undo.writer;
    if (mayHaveWritten) {
        const subject = undo.isReversal ? 'Taking the undo back' : 'The undo';
        warn(dialog.notice, `${subject} may be partly done: ${cause}. Written for certain: ${whole(writtenCount)} of `
            + `${count(keyCount, 'key')}. You can continue until this page is closed or reloaded.`);
    } else {
        warn(dialog.notice, `Nothing was changed: ${cause}.`);
    }
    dialog.offer(mayHaveWritten ? 'Continue' : 'Try again', () => run(folder, undo));
    // A reversal would miss the transaction that may have been applied.
    if (!isOutcomeUnknown) offerReversal(folder, undo);
}

/**
 * The button is in the notice, where the second click of a double click on the main button cannot hit it.
 *
 * @param {Folder} folder
 * @param {Undo} undo
 */
function offerReversal(folder, { writer, isReversal }) {
    if (isReversal || writer.writtenCount === 0) return;
    const button = element('button', 'Take this back', { type: 'button' });
    button.addEventListener('click', () => {
        required('history-close').focus();
        const steps = writer.reversal.filter(({ value, replacedValue }) => value !== replacedValue);
        const keptPermanent = writer.reversal.filter(({ value, replacedValue }) => value === replacedValue);
        run(folder, { writer: new UndoWriter(steps), isReversal: true, keptPermanent });
    });
    dialog.notice.append(button);
}
