// @ts-check
import { may } from './access.js';
import { fromBase64, preview, toPath } from './bytes.js';
import { arrange, element, fill, fromTemplate } from './dom.js';
import { patience, timeToLive } from './expiry.js';
import { awaitedLock } from './lock-queue.js';
import { read } from './reads.js';
import { whole } from './words.js';

/** A lease can have 1,000 keys with large values, so only this many values are read. */
const mostValues = 3;
const keysPerPage = 100;
/** Keys are read again after this pause, plus a millisecond for every `bytesPerMillisecond` of the last read. */
const shortestPause = 5000;
const bytesPerMillisecond = 10;

/** One lease, with its keys and their first values. The value of a lock's key names its holder. */
export class LeaseRow {
    element = /** @type {HTMLElement} */ (fromTemplate('lease-template'));
    #list = /** @type {HTMLElement} */ (this.element.querySelector('ul'));
    #more = /** @type {HTMLElement} */ (this.element.querySelector('ul + button'));
    #id;
    #chosen;
    /** @type {string[]} in Base64 */
    #keys = [];
    /** @type {string[]} previews of the first keys' values */
    #values = [];
    /** @type {Map<string, HTMLElement>} */
    #rows = new Map();
    #limit = mostValues;
    #dueAt = 0;

    /**
     * @param {number} id
     * @param {(key: Uint8Array) => void} chosen is called with the key that the user chooses
     * @param {() => void} end is called if the user wants to end the lease
     */
    constructor(id, chosen, end) {
        this.#id = id;
        this.#chosen = chosen;
        fill(this.element, { id: `Lease ${id}` });
        this.element.querySelector('.end')?.setAttribute('aria-label', `End lease ${id}`);
        this.element.querySelector('.end')?.addEventListener('click', end);
        this.#more.addEventListener('click', () => {
            const first = this.#rows.size;
            this.#limit += keysPerPage;
            this.#showKeys();
            this.#list.children[first]?.querySelector('button')?.focus();
        });
    }

    /** @param {import('./expiry.js').Lease} lease */
    show({ ttl, expires_in }) {
        // The node rounds the remaining time up, which can exceed a fractional TTL.
        fill(this.element, { time: `${timeToLive(Math.min(expires_in, ttl))} left of ${timeToLive(ttl)}` });
    }

    showUnknown() {
        fill(this.element, { time: 'time left unknown' });
    }

    /** Reads the keys, unless that was done recently. Throws the `Failure` of a request. */
    async readKeys() {
        if (performance.now() < this.#dueAt) return;
        /** @type {{ keys: string[] }} */
        const { keys } = await read(`lease/${this.#id}`, { patience }).catch((failure) => {
            if (failure.code === 'lease_not_found') return { keys: [] };
            throw failure;
        });
        const values = [];
        for (const key of keys.slice(0, mostValues)) values.push(await this.#readValue(key));
        this.#keys = keys;
        this.#values = values.map(preview);
        const bytes = [...keys, ...values].reduce((sum, text) => sum + text.length, 0);
        this.#dueAt = performance.now() + shortestPause + bytes / bytesPerMillisecond;
        this.#showKeys();
    }

    /**
     * @param {string} key in Base64
     * @returns {Promise<string>} in Base64; empty if the key has left the lease, as when a lock has a new holder
     */
    async #readValue(key) {
        const { value, lease } = await read(`kv/${toPath(fromBase64(key))}`, { patience }).catch((failure) => {
            if (failure.code === 'key_not_found') return {};
            throw failure;
        });
        return lease === this.#id ? value : '';
    }

    #showKeys() {
        const shown = this.#keys.slice(0, this.#limit);
        this.#rows = new Map(shown.map((key) => [key, this.#rows.get(key) ?? this.#row(key)]));
        const rows = [...this.#rows.values()];
        rows.forEach((row, place) => fill(row, { value: this.#values[place] ?? '' }));
        arrange(this.#list, rows);
        const rest = this.#keys.length - shown.length;
        const none = may('read', new Uint8Array()) ? 'No keys.' : 'No keys that this token may read.';
        fill(this.element, { state: shown.length > 0 ? null : none, rest: whole(rest) });
        this.#more.hidden = rest === 0;
    }

    /** @param {string} key in Base64 */
    #row(key) {
        const lock = awaitedLock(key);
        const name = element('span', preview(lock ?? key));
        if (lock !== null) name.prepend(element('em', 'waiting for'), ' ');
        const button = element('button', '', { type: 'button' });
        button.append(name, element('span', '', { 'data-field': 'value' }));
        button.addEventListener('click', () => this.#chosen(fromBase64(key)));
        const row = element('li');
        row.append(button);
        return row;
    }
}
