// @ts-check
import { Failure } from './api.js';
import { element, notify, required, warn } from './dom.js';
import { isInLockQueue } from './lock-queue.js';
import { read } from './reads.js';
import { sentence, whole } from './words.js';

/**
 * An item of `/history` or `/history/diff`.
 *
 * @typedef {{ key: string, op: string, value?: string, version: number, time?: string, token?: string,
 *     expires?: boolean, lease?: number, touched?: number, before?: Revision }} Revision
 * @typedef {{ oldest: number, oldest_time?: string }} Extent
 * @typedef {Extent & { items: Revision[], index: number, since?: number, next_path?: string }} Page
 */

const dialog = /** @type {HTMLDialogElement} */ (required('history'));
export const notice = required('history-notice');
export const list = required('history-list');
const main = required('history-action');

/** Incremented whenever the content is replaced, so that late responses are dropped. */
let turn = 0;

let isLocked = false;

/** @type {WeakMap<Element, () => Node>} by row */
const pendingContent = new WeakMap();
const watcher = new IntersectionObserver((entries) => {
    for (const { target: row } of entries.filter((entry) => entry.isIntersecting)) {
        watcher.unobserve(row);
        const makeContent = pendingContent.get(row);
        pendingContent.delete(row);
        // A task for each row lets the browser handle input between them.
        setTimeout(() => makeContent && row.isConnected && row.append(makeContent()));
    }
}, { root: list, rootMargin: '200px' });

required('history-close').addEventListener('click', () => isLocked || dialog.close());
dialog.addEventListener('cancel', (event) => isLocked && event.preventDefault());

/**
 * Keeps the dialog open and unchanged until `work` is done, so that the user sees its result.
 *
 * @param {Promise<void>} work
 */
export async function lockedDuring(work) {
    isLocked = required('undo-point').inert = true;
    await work.finally(() => isLocked = required('undo-point').inert = false);
}

export const close = () => dialog.close();

/**
 * Shows the dialog without content.
 *
 * @param {string} title
 */
export function open(title, asksForPoint = false) {
    required('history-title').textContent = title;
    required('undo-point').hidden = !asksForPoint;
    clear();
    if (!dialog.open) dialog.showModal();
}

export function clear() {
    turn += 1;
    watcher.disconnect();
    list.replaceChildren();
    notify(notice, '');
    main.hidden = true;
}

/**
 * Offers the dialog's main button, for one click.
 *
 * @param {string} label
 * @param {() => void} action
 */
export function offer(label, action) {
    main.textContent = label;
    main.hidden = false;
    main.onclick = () => {
        required('history-close').focus();
        main.hidden = true;
        action();
    };
}

/**
 * Reads the next page that has items, and shows any failure.
 *
 * @param {string} path
 * @returns {Promise<Page | null>} null after a failure, or if the dialog has moved on
 */
export async function readPage(path) {
    const mine = turn;
    notify(notice, 'Loading…');
    try {
        for (;;) {
            /** @type {Page} */
            const page = await read(path.replace(/^\//, ''));
            if (mine !== turn || !dialog.open) return null;
            if (page.items.length > 0 || !page.next_path) return page;
            path = page.next_path;
        }
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        if (mine === turn) warn(notice, sentence(failure.message));
        return null;
    }
}

/** @param {string} time */
const localTime = (time) => new Date(time).toLocaleString();

/** @param {Extent} extent */
export const reachOf = ({ oldest, oldest_time }) =>
    `History reaches back to ${oldest_time ? localTime(oldest_time) : `version ${whole(oldest)}`}`;

/** @param {Revision} revision */
export const originOf = ({ version, touched, time, token }) =>
    [`version ${touched ?? version}`, time && localTime(time), token && `by ${token}`].filter(Boolean).join(', ');

/** @param {Revision | undefined} revision */
export const canExpire = (revision) => revision?.expires === true || revision?.lease !== undefined;

/**
 * What an undo does to a key, by the rule of the command's `UndoAction`. `leave` is for one that may be a lock now.
 *
 * @param {Revision} change
 */
export function undoActionOf(change) {
    const { before } = change;
    if (isInLockQueue(change.key) || canExpire(before)) return 'skip';
    if (before?.op !== 'put') return canExpire(change) ? 'skip' : 'delete';
    if (change.op === 'delete') return 'restore';
    return change.lease !== undefined || (change.expires && change.value !== before.value) ? 'leave' : 'revert';
}

/**
 * Adds a row to the dialog's list, or to another one.
 *
 * @param {string} title
 * @param {string} detail
 * @param {[string, () => void]} [action] a button's label and handler
 */
export function addRow(title, detail, action, parent = list) {
    const heading = element('div', '', { class: 'heading' });
    heading.append(element('h3', title), element('p', detail, { class: 'quiet' }));
    if (action) {
        const button = element('button', action[0], { 'type': 'button', 'aria-label': `${action[0]}: ${title}` });
        button.addEventListener('click', action[1]);
        heading.append(button);
    }
    const row = element('li');
    row.append(heading);
    parent.append(row);
    return row;
}

/**
 * Completes a row of the dialog's list once it is scrolled into view, for content that is expensive to make.
 *
 * @param {Element} row
 * @param {() => Node} makeContent
 */
export function appendWhenVisible(row, makeContent) {
    pendingContent.set(row, makeContent);
    watcher.observe(row);
}
