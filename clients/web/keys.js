import { may, readablePrefix } from './access.js';
import { folderOf, showBreadcrumbs } from './address.js';
import { comesBefore, escaped, fromBase64, preview, toPath, unescaped } from './bytes.js';
import { byId, notify, warn } from './dom.js';
import { caveat, exceedsRangeLimit, isStale, read, remedies } from './reads.js';
import { Rows } from './rows.js';
import { count } from './words.js';

const pageSize = 50;
const largestPage = 1000;

/** A paginated list of the keys and folders with a prefix. */
export class KeyList {
    #prefix = new Uint8Array();
    #rows;
    #next = null;
    /** The first key after the listed pages. */
    #end = null;
    /** The log index at which the list was read. */
    #index = 0;
    /** Incremented for each request, so that responses to superseded requests are dropped. */
    #turn = 0;
    /** Whether the list may be stale or shows an error. */
    #isUncertain = true;

    /** Whether a request is in flight. */
    isReading = false;

    /**
     * @param on `chosen` is called with the key that the user selects; `listed` is called on each reload, with the
     * prefix in URL-safe Base64 and the log index at which the list was read; `refused` is called instead if the token
     * may not read the keys; `moved` is called when the prefix changes
     */
    constructor(on) {
        this.on = on;
        this.#rows = new Rows((key, isFolder) => isFolder ? this.list(key) : on.chosen(key));
        byId('search').addEventListener('submit', (event) => {
            event.preventDefault();
            this.#search((prefix) => this.list(prefix));
        });
        byId('go-to').addEventListener('click', () => this.#search(on.chosen));
        byId('more').addEventListener('click', () => this.#append(this.#next));
    }

    get prefix() {
        return this.#prefix;
    }

    /** Lists the keys and folders with this prefix. */
    list(prefix) {
        this.#prefix = prefix;
        byId('prefix').value = escaped(prefix);
        showBreadcrumbs(prefix);
        this.on.moved();
        this.#load(pageSize);
    }

    /** Call this while there is a leader. */
    recover() {
        if (this.#isUncertain) this.refresh();
    }

    /** Reloads the listed keys. */
    refresh() {
        this.#load(Math.min(Math.max(pageSize, this.#rows.count), largestPage));
    }

    /** Lists the keys afresh for new rights, at another prefix if the token may not read the current one. */
    restart() {
        this.#clear('Loading…');
        this.list(may('read', this.#prefix) ? this.#prefix : readablePrefix() ?? new Uint8Array());
    }

    /** Marks the key that is open. */
    mark(key) {
        this.#rows.mark(key);
    }

    /** Applies changes to the list in the order the node sent them. Each has the `id` of its log entry. */
    follow(changes) {
        let mayHaveEmptyFolder = false;
        for (const { id, op, key: name, value, created, writes } of changes) {
            if (id <= this.#index) continue;
            const key = fromBase64(name);
            const folder = folderOf(key, this.#prefix);
            if (op === 'delete') {
                if (folder) mayHaveEmptyFolder = true;
                else this.#rows.delete(key);
            } else if (this.#end === null || comesBefore(key, this.#end)) {
                this.#rows.put(folder ? folderItem(folder) : { key, text: preview(value), state: { created, writes } });
            }
        }
        if (!byId('list-state').dataset.kind) {
            const sentence = byId('list-state').firstElementChild;
            // Screen readers announce only updates that the user requested.
            sentence.setAttribute('aria-live', 'off');
            sentence.textContent = this.#number();
        }
        // Only a reload tells whether a folder has keys left, and a busy folder must not cause one for each batch.
        if (mayHaveEmptyFolder) this.#isUncertain = true;
        // Changes can grow the list without bound, or empty it.
        if (this.#rows.count > 2 * largestPage || (this.#rows.count === 0 && this.#next)) this.refresh();
    }

    #search(use) {
        try {
            use(unescaped(byId('prefix').value));
        } catch (error) {
            warn(byId('list-state'), error.message);
        }
    }

    #load(limit) {
        const path = `kv/range?prefix=${toPath(this.#prefix)}&separator=Lw&encoding=base64&limit=${limit}`;
        this.#append(path, true, limit);
    }

    async #append(path, isFirst = false, limit = 1) {
        this.#turn += 1;
        const turn = this.#turn;
        this.#isUncertain = false;
        this.isReading = true;
        try {
            let page = await read(path);
            // A page before the last can be empty if the node skipped many deleted keys.
            while (page.more && page.items.length + page.prefixes.length === 0) {
                page = await read(nextPath(page));
            }
            // A reload must not shorten the list on a node with small pages.
            while (page.more && exceedsRangeLimit(limit) && page.items.length + page.prefixes.length < limit) {
                const next = await read(nextPath(page));
                const items = [...page.items, ...next.items];
                page = { ...next, index: page.index, items, prefixes: [...page.prefixes, ...next.prefixes] };
            }
            if (turn !== this.#turn) return;
            this.#show(page, isFirst);
        } catch (failure) {
            if (turn !== this.#turn) return;
            if (failure.code === 'forbidden') {
                this.#clear(`This token may not read ${may('read') ? 'all keys with this prefix' : 'any keys'}.`);
                this.on.refused();
                return;
            }
            this.#isUncertain = true;
            warn(byId('list-state'), `Could not read the keys: ${failure.message}.`,
                remedies(failure, () => this.#append(path, isFirst, limit)));
        } finally {
            if (turn === this.#turn) this.isReading = false;
        }
    }

    #clear(text) {
        this.#rows.replace([]);
        byId('more').hidden = true;
        notify(byId('list-state'), text);
    }

    #show(page, isFirst) {
        const items = page.items.map(({ key, value, ...state }) => (
            { key: fromBase64(key), text: preview(value), state }));
        items.push(...page.prefixes.map((prefix) => folderItem(fromBase64(prefix))));
        items.sort((one, other) => comesBefore(one.key, other.key) ? -1 : 1);
        this.#next = page.more ? nextPath(page) : null;
        this.#end = page.more ? fromBase64(page.next) : null;
        byId('more').hidden = !page.more;
        this.#isUncertain = isStale();
        if (isFirst) this.#rows.replace(items);
        else this.#rows.append(items);
        notify(byId('list-state'), this.#number());
        if (!isFirst) return;
        this.#index = page.index;
        this.on.listed(toPath(this.#prefix), page.index);
    }

    /** A sentence stating how many keys are listed. */
    #number() {
        const folders = byId('list').querySelectorAll('.folder').length;
        const keys = count(this.#rows.count - folders, 'key');
        const number = folders > 0 ? `${count(folders, 'folder')} and ${keys}` : keys;
        return (this.#next ? `The first ${number}.` : `${number}.`) + caveat();
    }
}

const folderItem = (key) => ({ key, text: 'folder', isFolder: true });

/**
 * The node's paths start at its root, which may be behind a proxy's prefix. The list ignores changes beyond its loaded
 * pages, so the next must show the latest state. If the path has no `pages`, some nodes may still reject that.
 */
export const nextPath = (page) => page.next_path.replace(/^\//, '').replace(/&pages=\d+/, '&pages=latest');
