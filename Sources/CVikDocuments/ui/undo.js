// @ts-check
import { Failure, json } from './api.js';
import { escaped, fromBase64, toPath } from './bytes.js';
import { notify, required, warn } from './dom.js';
import * as dialog from './history-dialog.js';
import { count, whole } from './words.js';

/** @typedef {import('./history-dialog.js').Revision} Revision */

/** The plan is kept in memory and listed in full; `vikdb undo` has no such limits. */
const maxKeys = 2000;
const maxBytes = 32 << 20;
/** Each key takes a condition and an operation, of which a node allows 128 by default. */
const keysPerTransaction = 64;
const bytesPerTransaction = 1 << 20;
/** @type {Record<string, number>} */
const secondsPerUnit = { s: 1, m: 60, h: 3600, d: 86_400 };

const field = /** @type {HTMLInputElement} */ (required('undo-since'));

/**
 * Asks for a point, shows what an undo of the prefix would do, and offers to do it.
 *
 * @param {Uint8Array} prefix
 * @param {() => void} written
 */
export function offerUndo(prefix, written) {
    dialog.open(prefix.length > 0 ? `Undo changes in ${escaped(prefix)}` : 'Undo changes to all keys', true);
    field.select();
    field.oninput = dialog.clear;
    required('undo-form').onsubmit = (event) => {
        event.preventDefault();
        dialog.clear();
        showPlan(prefix, written);
    };
}

/** @param {string} text a version, a time, or an age such as `15m` */
function pointOf(text) {
    const [, number, unit] = /^(\d{1,6}) ?([smhd])$/.exec(text) ?? [];
    return unit ? new Date(Date.now() - Number(number) * secondsPerUnit[unit] * 1000).toISOString() : text;
}

/** @param {Revision} change */
function actionOf(change) {
    const isLockQueue = atob(change.key).startsWith('.vikdb/waiters/');
    if (dialog.canExpire(change) || dialog.canExpire(change.before) || isLockQueue) return 'skip';
    return !change.before ? 'delete' : change.op === 'delete' ? 'restore' : 'revert';
}

/**
 * @param {Uint8Array} prefix
 * @param {() => void} written
 */
async function showPlan(prefix, written) {
    const since = encodeURIComponent(pointOf(field.value.trim()));
    /** @type {Revision[]} */
    const changes = [];
    /** @type {string | undefined} */
    let path = `history/diff?prefix=${toPath(prefix)}&encoding=base64&since=${since}`;
    let [bytes, index] = [0, 0];
    while (path) {
        /** @type {import('./history-dialog.js').Page | null} */
        const page = await dialog.readPage(path);
        if (!page) return;
        changes.push(...page.items);
        for (const { value, before } of page.items) bytes += (value?.length ?? 0) + (before?.value?.length ?? 0);
        if (changes.length > maxKeys || bytes > maxBytes) {
            warn(dialog.notice, `This is too much for the page (${whole(maxKeys)} keys, 32 MiB). Use vikdb undo.`);
            return;
        }
        [path, index] = [page.next_path, page.index];
    }
    for (const change of changes) {
        const action = actionOf(change);
        dialog.addRow(`${action} ${escaped(fromBase64(change.key))}`,
            action === 'skip' ? 'has or had a lease or a TTL' : `last change: ${dialog.originOf(change)}`);
    }
    const writes = changes.filter((change) => actionOf(change) !== 'skip');
    notify(dialog.notice, writes.length > 0 ? 'This is the plan. Nothing has been changed yet.' : 'Nothing to undo.');
    if (writes.length === 0) return;
    dialog.offer(`Undo ${count(writes.length, 'key')}`, () => dialog.lockedDuring(apply(writes, index)).then(written));
}

/**
 * @param {Revision[]} changes
 * @param {number} index the state that the plan was made for
 */
async function apply(changes, index) {
    const advice = `To take this back, undo since ${index}.`;
    /** @type {Revision[]} */
    const conflicts = [];
    try {
        for (let start = 0; start < changes.length; start += keysPerTransaction) {
            notify(dialog.notice, `Writing: ${whole(start)} of ${count(changes.length, 'key')}…`);
            conflicts.push(...await write(changes.slice(start, start + keysPerTransaction)));
        }
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        warn(dialog.notice,
            `The undo may be partly done: ${failure.message}. Show the plan again to finish it. ${advice}`);
        return;
    }
    dialog.list.replaceChildren();
    for (const { key } of conflicts) dialog.addRow(escaped(fromBase64(key)), 'changed meanwhile, and was left alone');
    const text = `Undid the changes to ${count(changes.length - conflicts.length, 'key')}. ${advice}`;
    (conflicts.length > 0 ? warn : notify)(dialog.notice, text);
}

/**
 * Writes the earlier values if the keys are as the plan found them. A batch that fails is halved.
 *
 * @param {Revision[]} batch
 * @returns {Promise<Revision[]>} the keys that have changed since
 */
async function write(batch) {
    const body = {
        if: batch.map(({ key, op, version }) => (
            { key, target: 'version', op: '==', value: op === 'put' ? version : 0 })),
        then: batch.map(({ key, before }) => before ? { op: 'put', key, value: before.value } : { op: 'delete', key }),
    };
    const bytes = batch.reduce((sum, { before }) => sum + (before?.value?.length ?? 0), 0);
    const fits = batch.length === 1 || bytes <= bytesPerTransaction;
    const result = fits && await json('kv/txn?forward=true', { method: 'POST', body }).catch((failure) => {
        if (failure.code !== 'too_large' || batch.length === 1) throw failure;
    });
    if (result?.succeeded) return [];
    if (batch.length === 1) return batch;
    const half = Math.floor(batch.length / 2);
    return [...await write(batch.slice(0, half)), ...await write(batch.slice(half))];
}
