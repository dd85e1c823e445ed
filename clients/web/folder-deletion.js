// @ts-check
import { Failure, json } from './api.js';
import { fromBase64, toPath } from './bytes.js';

/** @typedef {{ key: string, version: number, lease?: number }} Item with its key in Base64 */

/** Deletes listed keys, except those with a lease, which are locks or registrations. `vikdb delete` does the same. */
export class FolderDeletion {
    deletedCount = 0;
    /** @type {string[]} */
    leased = [];
    /** @type {number[]} Those of its own writes. */
    versions = [];

    /** @param {Item[]} items */
    async add(items) {
        this.leased.push(...items.filter(({ lease }) => lease).map(({ key }) => key));
        await this.#delete(items.filter(({ lease }) => !lease));
    }

    /** @param {Item[]} items */
    async #delete(items) {
        if (items.length === 0 || await this.#send(items, true)) return;
        if (items.length === 1) return this.#deleteChanged(items[0]);
        const half = Math.floor(items.length / 2);
        await this.#delete(items.slice(0, half));
        await this.#delete(items.slice(half));
    }

    /** @param {Item} item */
    async #deleteChanged(item) {
        try {
            const { lease } = await json(`kv/${toPath(fromBase64(item.key))}`);
            if (lease) this.leased.push(item.key);
            // A busy key would fail every condition, and nobody can take it as a lock while it exists.
            else await this.#send([item], false);
        } catch (failure) {
            if (!(failure instanceof Failure) || failure.code !== 'key_not_found') throw failure;
        }
    }

    /**
     * @param {Item[]} items
     * @param {boolean} isConditional
     * @returns false if a key has changed, or the transaction is too large
     */
    async #send(items, isConditional) {
        const body = {
            if: isConditional ? items.map(({ key, version }) => ({ key, target: 'version', value: version })) : [],
            then: items.map(({ key }) => ({ op: 'delete', key })),
        };
        try {
            const { succeeded, version } = await json('kv/txn?forward=true', { method: 'POST', body });
            if (!succeeded) return false;
            this.deletedCount += items.length;
            this.versions.push(version);
            return true;
        } catch (failure) {
            if (failure instanceof Failure && failure.status === 413 && items.length > 1) return false;
            throw failure;
        }
    }
}
