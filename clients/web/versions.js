// @ts-check
import { mayEdit } from './access.js';
import { escaped, fromBase64, toPath } from './bytes.js';
import { differenceOf } from './diff.js';
import { notify } from './dom.js';
import * as dialog from './history-dialog.js';
import { count } from './words.js';

/** @typedef {import('./history-dialog.js').Revision} Revision */

const versionsPerPage = 20;
const keysPerPage = 100;

/**
 * Shows the changes to a key, each with its difference from the one before.
 *
 * @param {Uint8Array} key
 * @param {(value: Uint8Array) => void} restore is called with the value that the user wants back
 */
export function showVersions(key, restore) {
    dialog.open(`History of ${escaped(key)}`);
    /** @type {(revision: Revision, before: Revision | undefined, oldest: number) => void} */
    const show = (revision, before, oldest) => {
        if (revision.touched !== undefined) {
            dialog.addRow(`TTL set, ${dialog.originOf(revision)}`, '');
            return;
        }
        const value = fromBase64(revision.value ?? '');
        const isNewest = dialog.list.childElementCount === 0;
        // A lock or a session must not come back.
        const canRestore = revision.op === 'put' && !isNewest && !dialog.canExpire(revision) && mayEdit(key);
        const title = revision.op === 'delete' ? 'Deleted' : dialog.canExpire(revision) ? 'Put, expiring' : 'Put';
        const detail = revision.version <= oldest ? 'what it replaced is no longer known' : '';
        const row = dialog.addRow(`${title}, ${dialog.originOf(revision)}`, detail, canRestore ? ['Restore', () => {
            dialog.close();
            restore(value);
        }] : undefined);
        if (revision.op !== 'put') return;
        dialog.appendWhenVisible(row, () => differenceOf(fromBase64(before?.value ?? ''), value));
    };
    /** @type {(path: string, held: Revision[]) => Promise<void>} */
    const load = async (path, held) => {
        const page = await dialog.readPage(path);
        if (!page) return;
        const { next_path } = page;
        const items = [...held, ...page.items];
        // The last change of a page can only be compared with the first of the next.
        items.slice(0, next_path ? -1 : undefined).forEach((item, place) => show(item, items[place + 1], page.oldest));
        notify(dialog.notice, `${count(dialog.list.childElementCount, 'change')}. ${dialog.reachOf(page)}.`);
        if (next_path) dialog.offer('Show more', () => load(next_path, items.slice(-1)));
    };
    load(`history?key=${toPath(key)}&encoding=base64&lifetimes=true&limit=${versionsPerPage}`, []);
}

/**
 * Lists the deleted keys with a prefix.
 *
 * @param {Uint8Array} prefix
 * @param {(key: Uint8Array) => void} chosen is called with the key whose history the user wants to see
 */
export function showDeletedKeys(prefix, chosen) {
    dialog.open(prefix.length > 0 ? `Deleted keys in ${escaped(prefix)}` : 'Deleted keys');
    /** @type {(path: string) => Promise<void>} */
    const load = async (path) => {
        const page = await dialog.readPage(path);
        if (!page) return;
        for (const item of page.items) {
            const key = fromBase64(item.key);
            dialog.addRow(escaped(key), dialog.originOf(item), ['History', () => chosen(key)]);
        }
        notify(dialog.notice, `${count(dialog.list.childElementCount, 'deleted key')}. ${dialog.reachOf(page)}.`);
        const { next_path } = page;
        if (next_path) dialog.offer('Show more', () => load(next_path));
    };
    load(`history?prefix=${toPath(prefix)}&encoding=base64&deleted=true&limit=${keysPerPage}`);
}
