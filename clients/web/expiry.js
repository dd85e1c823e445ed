// @ts-check
import { may } from './access.js';
import { comesBefore, fromBase64, toBase64, toPath } from './bytes.js';
import { Poller } from './poller.js';
import { read } from './reads.js';
import { count } from './words.js';

/**
 * What a read reports about a key. The version is null if the key does not exist. A key on a lease has no time of its
 * own.
 *
 * @typedef {{ version?: number | null, expires_in?: number, lease?: number }} KeyState
 */

/** @typedef {{ id: number, ttl: number, expires_in: number }} Lease */

/** Longer than a node waits for a leader by default, so that its own error arrives first. */
export const patience = 10_000;
const leasesPerRequest = 100;

/**
 * A time to live in a suitable unit, rounded down.
 *
 * @param {number} seconds
 */
export function timeToLive(seconds) {
    if (seconds < 120) return `${seconds} s`;
    if (seconds < 2 * 3600) return `${Math.floor(seconds / 60)} min`;
    return seconds < 2 * 86_400 ? `${Math.floor(seconds / 3600)} h` : count(Math.floor(seconds / 86_400), 'day');
}

/**
 * Shows a key's remaining time and lease in an element.
 *
 * The time is always read from the node. A local countdown would be wrong after a renewal and during an outage.
 */
export class Expiry {
    /** @type {Uint8Array} */
    key = new Uint8Array();
    /** @type {KeyState} */
    state = {};
    /** Whether the text can still change. */
    isLive = false;
    #whenPermanent;

    /**
     * @param {HTMLElement} element
     * @param {string} whenPermanent the text for a key without a time to live
     */
    constructor(element, whenPermanent = '') {
        this.element = element;
        this.#whenPermanent = whenPermanent;
    }

    /**
     * @param {Uint8Array} key
     * @param {KeyState} state has no version if it comes from a watch, and is then read again
     */
    show(key, { version, expires_in, lease }) {
        this.key = key;
        this.state = { version, expires_in, lease };
        this.isLive = version === undefined || this.canExpire;
        if (version === undefined) return;
        if (expires_in !== undefined) this.#write(`${timeToLive(expires_in)} left`, lease);
        else this.#write(version === null || this.canExpire ? '' : this.#whenPermanent, lease);
    }

    get canExpire() {
        return this.state.expires_in !== undefined || this.state.lease !== undefined;
    }

    /** @param {KeyState | undefined} stored the result of a later read; undefined if the key no longer exists */
    update(stored) {
        if (stored && (this.state.version ?? stored.version) === stored.version) {
            this.show(this.key, stored);
            return;
        }
        // Next to the old value, the new lease would suggest the wrong holder.
        this.#write(stored ? 'overwritten' : 'expired or deleted');
        this.isLive = false;
    }

    showUnknown() {
        this.#write('TTL unknown', this.state.lease);
    }

    /**
     * @param {string} time
     * @param {number} [lease]
     */
    #write(time, lease) {
        const text = [time, lease && `lease ${lease}`].filter(Boolean).join(', ');
        if (this.element.textContent !== text) this.element.textContent = text;
    }
}

/**
 * Keeps the expiries that are scrolled into view in `container` current, one request at a time.
 *
 * @param {Element} container
 * @param {() => Expiry[]} expiries returns them in key order
 */
export function keepCurrent(container, expiries) {
    new Poller(container, async () => {
        const { top, bottom } = container.getBoundingClientRect();
        const shown = expiries().filter(({ key, isLive, element }) => {
            const box = isLive && may('read', key) && element.parentElement?.getBoundingClientRect();
            return box && box.bottom > top && box.top < bottom;
        });
        if (shown.length > 0) await refresh(shown);
    });
}

/** @param {Expiry[]} expiries in key order */
async function refresh(expiries) {
    const states = expiries.map(({ state }) => state);
    const start = toPath(expiries[0].key);
    const end = toPath(Uint8Array.of(...expiries[expiries.length - 1].key, 0));
    const path = `kv/range?start=${start}&end=${end}&encoding=base64&keys_only=true`;
    /** @type {{ items: (KeyState & { key: string })[], index: number, next?: string } | null} */
    const page = await read(path, { patience }).catch(() => null);
    const items = new Map(page?.items.map((item) => [item.key, item]));
    const next = page?.next === undefined ? null : fromBase64(page.next);
    const stored = expiries.map(({ key }) => items.get(toBase64(key)));
    const times = await readTimesLeft(stored.flatMap((item) => item?.lease ?? [])).catch(() => null);
    // Keys in subfolders, or a small `-max-range-limit`, can end the page early.
    const later = expiries.slice(1).filter(({ key }) => next && !comesBefore(key, next));
    expiries.forEach((expiry, place) => {
        if (expiry.state !== states[place] || later.includes(expiry)) return;
        const item = stored[place];
        const isCovered = page && page.index >= (expiry.state.version ?? 0) && (!next || comesBefore(expiry.key, next));
        if (!isCovered || !times) expiry.showUnknown();
        else expiry.update(item?.lease ? { ...item, expires_in: times.get(item.lease) } : item);
    });
    if (later.length > 0) await refresh(later);
}

/**
 * The seconds left on these leases, by id. Leases that were granted close together share a request.
 *
 * @param {number[]} ids
 */
async function readTimesLeft(ids) {
    /** @type {Map<number, number>} */
    const times = new Map();
    for (const id of [...ids].sort((one, other) => one - other)) {
        if (times.has(id)) continue;
        /** @type {{ leases: Lease[] }} */
        const { leases } = await read(`lease?from=${id}&limit=${leasesPerRequest}`, { patience });
        for (const lease of leases) times.set(lease.id, lease.expires_in);
    }
    return times;
}
