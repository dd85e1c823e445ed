// @ts-check
// History is listed by key, so the latest changes to a prefix are found by reading windows of versions, back from the
// present.
import { Failure } from './api.js';
import { toPath } from './bytes.js';
import { undoActionOf } from './history-dialog.js';
import { read } from './reads.js';

/**
 * @typedef {import('./history-dialog.js').Revision} Revision
 * @typedef {import('./history-dialog.js').Page} Page
 * @typedef {Revision[]} Change what one version did to the keys that an undo would not skip
 */

const maxChanges = 10;
/** A node limits the work for one page, so this limits the work of a search. */
const maxRequests = 100;
const firstWindowWidth = 16;
const windowGrowth = 4;

/** A search for the latest changes to the keys with a prefix. */
export class ChangeSearch {
    #query;
    #requestsLeft = maxRequests;
    /** @type {Change[]} newest first */
    changes = [];
    /** All changes after this version have been found. */
    searchedSince = 0;
    /** Whether the search ended before it had enough changes or reached the start of history. */
    isIncomplete = false;
    /** @type {Map<string, number>} the newest version that was read of each key, even if an undo skips it */
    #lastWrites = new Map();

    /** @param {Uint8Array} prefix */
    constructor(prefix) {
        this.#query = `prefix=${toPath(prefix)}&encoding=base64&keys_only=true&lifetimes=true`;
    }

    /** The keys that were written after the latest change, the latest first. */
    get passedOver() {
        const latest = this.changes[0]?.[0].version ?? 0;
        const later = [...this.#lastWrites].filter(([, version]) => version > latest);
        return later.sort((one, other) => other[1] - one[1]).map(([key]) => key);
    }

    /** Ends the search after the request in flight. */
    cancel() {
        this.#requestsLeft = 0;
    }

    /**
     * @returns {Promise<import('./history-dialog.js').Extent>}
     * @throws {Failure}
     */
    async run() {
        /** @type {Page} */
        const extent = await read(`history?${this.#query}&limit=1`);
        this.searchedSince = extent.index;
        try {
            await this.#searchBackTo(extent.oldest);
        } catch (failure) {
            // History has shrunk during the search. The changes that were found are still the latest.
            if (!(failure instanceof Failure && failure.code === 'gone')) throw failure;
        }
        this.isIncomplete = this.changes.length < maxChanges && this.searchedSince > extent.oldest;
        this.changes = this.changes.slice(0, maxChanges);
        return extent;
    }

    /** @param {number} oldest */
    async #searchBackTo(oldest) {
        let width = firstWindowWidth;
        let wasNarrowed = false;
        while (this.changes.length < maxChanges && this.searchedSince > oldest && this.#requestsLeft > 0) {
            const since = Math.max(oldest, this.searchedSince - width);
            const changes = await this.#changesIn(`since=${since}&at=${this.searchedSince}`);
            if (changes) {
                this.changes = this.changes.concat(changes);
                this.searchedSince = since;
                if (!wasNarrowed) width *= windowGrowth;
            } else {
                width = Math.ceil((this.searchedSince - since) / 2);
            }
            wasNarrowed = !changes;
        }
    }

    /**
     * @param {string} window
     * @returns {Promise<Change[] | null>} null if the window has far more changes than needed, or no request is left
     */
    async #changesIn(window) {
        const revisions = await this.#readAll(`history?${this.#query}&${window}`, hasEnoughVersions);
        if (!revisions) return null;
        if (revisions.length === 0) return [];
        for (const revision of revisions) {
            revision.version = revision.touched ?? revision.version;
            if (!this.#lastWrites.has(revision.key)) this.#lastWrites.set(revision.key, revision.version);
        }
        const differences = await this.#readAll(`history/diff?${this.#query}&${window}`);
        return differences && byVersion(withPredecessors(revisions, differences).filter(isUndoable));
    }

    /**
     * @param {string} path
     * @param {(items: Revision[]) => boolean} shouldAbandon is called before each further page
     */
    async #readAll(path, shouldAbandon = () => false) {
        /** @type {Revision[]} */
        const items = [];
        while (this.#requestsLeft > 0) {
            this.#requestsLeft -= 1;
            /** @type {Page} */
            const page = await read(path);
            items.push(...page.items);
            if (!page.next_path) return items;
            if (shouldAbandon(items)) break;
            path = page.next_path.replace(/^\//, '');
        }
        return null;
    }
}

/** @param {Revision} change */
const isUndoable = (change) => undoActionOf(change) !== 'skip';

/** @param {Revision[]} revisions */
const hasEnoughVersions = (revisions) => new Set(revisions.map(({ version }) => version)).size > maxChanges;

/**
 * Adds to each revision the one `before` it, which tells an expiry from the delete of a permanent key.
 *
 * @param {Revision[]} revisions those of a window, by key and newest first
 * @param {Revision[]} differences those between the two ends of the window
 * @returns {Revision[]}
 */
function withPredecessors(revisions, differences) {
    /** @type {Map<string, Revision | undefined>} */
    const atStart = new Map();
    // A key without a difference started the window as it ended it.
    for (const revision of revisions) if (!atStart.has(revision.key)) atStart.set(revision.key, revision);
    for (const { key, before } of differences) atStart.set(key, before);
    return revisions.map((revision, position) => {
        const next = revisions[position + 1];
        return { ...revision, before: next?.key === revision.key ? next : atStart.get(revision.key) };
    });
}

/**
 * @param {Revision[]} revisions
 * @returns {Change[]} newest first
 */
function byVersion(revisions) {
    /** @type {Map<number, Change>} */
    const changes = new Map();
    for (const revision of revisions) {
        if (!changes.has(revision.version)) changes.set(revision.version, []);
        changes.get(revision.version)?.push(revision);
    }
    return [...changes.values()].sort((one, other) => other[0].version - one[0].version);
}
