// @ts-check
import { may, mayEdit } from './access.js';
import { Failure, json } from './api.js';
import { escaped, toPath } from './bytes.js';
import { element, notify, required, warn } from './dom.js';
import { FolderDeletion } from './folder-deletion.js';
import { read } from './reads.js';
import { namesOf, offerUndo, showUndoCommand } from './undo.js';
import { showDeletedKeys } from './versions.js';
import { count } from './words.js';

/** An export is collected in memory; `vikdb scan` has no such limit. */
const maxExportBytes = 128 << 20;

const notice = required('folder-notice');

/** The buttons that act on all keys with the listed prefix. */
export class FolderActions {
    /** @type {Uint8Array} */
    #prefix = new Uint8Array();
    #isBusy = false;

    /** @param {{ written: () => void, historyChosen: (key: Uint8Array) => void }} on */
    constructor(on) {
        required('show-deleted').addEventListener('click', () => showDeletedKeys(this.#prefix, on.historyChosen));
        required('undo').addEventListener('click', () => offerUndo(this.#prefix, on.written));
        required('export').addEventListener('click', () => this.#run(exportKeys, 'Nothing was exported'));
        required('delete-folder').addEventListener('click',
            () => this.#run(deleteKeys, 'Not all keys may have been deleted').then(on.written));
    }

    /** @param {Uint8Array} prefix */
    show(prefix) {
        if (toPath(prefix) !== toPath(this.#prefix)) notify(notice, '');
        this.#prefix = prefix;
        required('show-deleted').hidden = !may('history', prefix);
        required('undo').hidden = !may('history', prefix) || !mayEdit(prefix);
        required('export').hidden = !may('read', prefix);
        required('delete-folder').hidden = prefix.length === 0 || !mayEdit(prefix);
    }

    /**
     * @param {(prefix: Uint8Array) => Promise<string | null>} action returns what to tell the user, unless it has
     * @param {string} trouble
     */
    async #run(action, trouble) {
        if (this.#isBusy) return;
        this.#isBusy = true;
        try {
            const result = await action(this.#prefix);
            if (result !== null) notify(notice, result);
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            report(failure, trouble);
        } finally {
            this.#isBusy = false;
        }
    }
}

/**
 * @param {Failure} failure
 * @param {string} trouble
 */
function report({ code, message }, trouble) {
    // The node's own advice is about parameters, which the user cannot set here.
    const cause = code === 'gone' ? 'the node dropped the state that was being read. Try again' : message;
    warn(notice, `${trouble}: ${cause}.`);
}

/**
 * Yields the responses for all pages of a range.
 *
 * @param {Uint8Array} prefix
 * @param {string} parameters
 * @param {(path: string) => Promise<any>} request
 */
async function* pages(prefix, parameters, request = read) {
    for (let path = `kv/range?prefix=${toPath(prefix)}&encoding=base64&${parameters}`; path;) {
        const page = await request(path);
        yield page;
        path = page.next_path?.replace(/^\//, '');
    }
}

/** @param {Uint8Array} prefix */
async function exportKeys(prefix) {
    const parts = [];
    let [keys, bytes] = [0, 0];
    for await (const { items } of pages(prefix, 'snapshot=true')) {
        const text = items.map((/** @type {object} */ item) => `${JSON.stringify(item)}\n`).join('');
        parts.push(text);
        [keys, bytes] = [keys + items.length, bytes + text.length];
        if (bytes > maxExportBytes) return 'Nothing was exported: for more than 128 MiB, use vikdb scan -output json.';
        notify(notice, `Exporting: ${count(keys, 'key')}…`);
    }
    const href = URL.createObjectURL(new Blob(parts, { type: 'application/x-ndjson' }));
    const name = escaped(prefix).replace(/[^\w-]+/g, '-').replace(/^-|-$/g, '').slice(0, 100) || 'keys';
    element('a', '', { href, download: `${name}.jsonl` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
    return `Exported ${count(keys, 'key')}, in the format that vikdb import reads.`;
}

/** @param {Uint8Array} prefix */
async function deleteKeys(prefix) {
    let total = 0;
    try {
        for await (const page of pages(prefix, 'count_only=true')) total += page.count;
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        report(failure, 'Nothing was deleted');
        return null;
    }
    if (total === 0) return 'There are no keys to delete.';
    const question = `Delete ${count(total, 'key')} starting with ${escaped(prefix)}?`;
    if (!confirm(`${question} Keys with a lease, such as locks, are left.`)) return '';
    const deletion = new FolderDeletion();
    try {
        for await (const { items } of pages(prefix, 'keys_only=true&pages=latest', json)) {
            await deletion.add(items);
            notify(notice, `Deleting: ${count(deletion.deletedCount, 'key')}…`);
        }
        const text = `Deleted ${count(deletion.deletedCount, 'key')}.`;
        if (deletion.leased.length === 0) notify(notice, text);
        else warn(notice, `${text} Left those with a lease, ${namesOf(deletion.leased)}.`);
    } catch (failure) {
        if (!(failure instanceof Failure)) throw failure;
        report(failure, 'Not all keys may have been deleted');
    }
    if (deletion.versions.length > 0) {
        notice.append(element('p', 'While history lasts, this takes it back:'));
        showUndoCommand(notice, prefix, `-versions ${deletion.versions.join()}`);
    }
    return null;
}
