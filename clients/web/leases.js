// @ts-check
import { may } from './access.js';
import { Failure, json } from './api.js';
import { arrange, byId, notify, warn } from './dom.js';
import { patience } from './expiry.js';
import { LeaseRow } from './lease-row.js';
import { Poller } from './poller.js';
import { caveat, read, remedies } from './reads.js';
import { count } from './words.js';

/** Reading a lease's keys takes several requests, so pages are short. */
const pageSize = 10;
const largestPage = 1000;

const section = /** @type {HTMLElement} */ (byId('leases'));
const list = /** @type {HTMLElement} */ (byId('lease-list'));
const state = /** @type {HTMLElement} */ (byId('lease-state'));
const field = /** @type {HTMLInputElement} */ (byId('lease-id'));
const previous = /** @type {HTMLButtonElement} */ (byId('previous-leases'));
const next = /** @type {HTMLButtonElement} */ (byId('next-leases'));

/**
 * A page starts at the id `from`. `isSought` is set if the user asked for the lease with that id. No leases of
 * this token lie between `from` and `start`, and none ever will, since ids only grow.
 *
 * @typedef {{ from: number, start?: number, isSought?: boolean, previous?: Position }} Position
 */

/** One page of leases, oldest first, which stays current while it is on screen. */
export class LeaseList {
    /** @type {Position} */
    #position = { from: 0 };
    /** @type {Position | undefined} */
    #next;
    /** @type {Map<number, LeaseRow>} */
    #rows = new Map();
    #poller = new Poller(section, () => this.#refresh());
    #chosen;

    /** @param {(key: Uint8Array) => void} chosen is called with the key that the user chooses */
    constructor(chosen) {
        this.#chosen = chosen;
        byId('lease-search')?.addEventListener('submit', (event) => {
            event.preventDefault();
            const id = field.value.trim();
            this.#moveTo(id === '' ? { from: 0 } : { from: Number(id), isSought: true, previous: { from: 0 } });
        });
        previous.addEventListener('click', () => this.#moveTo(this.#position.previous));
        next.addEventListener('click', () => this.#moveTo(this.#next));
    }

    /**
     * Scrolls to the list and starts it at this lease.
     *
     * @param {number} id
     */
    reveal(id) {
        field.value = String(id);
        field.form?.requestSubmit();
        field.focus({ preventScroll: true });
        section.scrollIntoView();
    }

    /** Lists the leases afresh for new rights. */
    restart() {
        field.value = '';
        this.#rows.clear();
        list.replaceChildren();
        this.#moveTo({ from: 0 });
    }

    /** @param {Position | undefined} position */
    #moveTo(position) {
        if (!position) return;
        this.#position = position;
        notify(state, 'Loading…');
        this.#poller.runNow();
    }

    /** @param {number} id */
    async #end(id) {
        if (!confirm(`End lease ${id}? Its keys are deleted, and its locks released.`)) return;
        const notice = /** @type {HTMLElement} */ (byId('lease-notice'));
        try {
            await json(`lease/${id}`, { method: 'DELETE' });
            notify(notice, `Lease ${id} has ended.`);
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            warn(notice, `Lease ${id} ${failure.outcome === 'unknown' ? 'may not have been' : 'was not'} ended: `
                + `${failure.message}.`);
        }
        field.focus({ preventScroll: true });
        this.#poller.runNow();
    }

    async #refresh() {
        const position = this.#position;
        try {
            const { leases, from } = await readPage(position);
            if (position !== this.#position) return;
            this.#next = from === undefined ? undefined : { from, previous: position };
            this.#show(leases);
            for (const row of this.#rows.values()) {
                await row.readKeys();
                if (position !== this.#position) return;
            }
            const text = this.#summary() + caveat();
            // Unchanged text is left alone, so that screen readers announce only changes.
            if (state.textContent !== text) notify(state, text);
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            if (position !== this.#position) return;
            for (const row of this.#rows.values()) row.showUnknown();
            const text = `Could not read the leases: ${failure.message}. Retrying automatically.`;
            if (state.firstElementChild?.textContent === text) return;
            warn(state, text, remedies(failure, () => this.#moveTo(this.#position)));
        }
    }

    /** @param {import('./expiry.js').Lease[]} leases */
    #show(leases) {
        const { from, isSought = false } = this.#position;
        this.#rows = new Map(leases.map((lease) => {
            const row = this.#rows.get(lease.id) ?? new LeaseRow(lease.id, this.#chosen, () => this.#end(lease.id));
            row.show(lease);
            row.element.classList.toggle('sought', isSought && lease.id === from);
            return [lease.id, row];
        }));
        arrange(list, [...this.#rows.values()].map((row) => row.element));
        previous.disabled = !this.#position.previous;
        next.disabled = !this.#next;
        previous.hidden = next.hidden = previous.disabled && next.disabled;
    }

    /** A sentence stating which leases are listed. */
    #summary() {
        const { from, isSought } = this.#position;
        const number = count(this.#rows.size, 'lease');
        if (from === 0) return this.#next ? `The first ${number}.` : `${number}.`;
        const fate = may('admin') ? 'has ended or never existed' : 'has ended or does not belong to this token';
        const missing = isSought && !this.#rows.has(from) ? `Lease ${from} ${fate}. ` : '';
        return `${missing}${number} from ID ${from}.`;
    }
}

/**
 * The leases of a page, and the id at which the next page starts, if there is one.
 *
 * @param {Position} position
 */
async function readPage(position) {
    // The node leaves out other tokens' leases, so any number of its pages can be empty.
    const limit = may('admin') ? pageSize : largestPage;
    for (;;) {
        const path = `lease?from=${position.start ?? position.from}&limit=${limit}`;
        /** @type {{ leases: import('./expiry.js').Lease[], next_path?: string }} */
        const { leases, next_path } = await read(path, { patience });
        const id = leases.at(pageSize)?.id ?? next_path?.match(/from=(\d+)/)?.[1];
        const from = id === undefined ? undefined : Number(id);
        if (leases.length > 0 || from === undefined) return { leases: leases.slice(0, pageSize), from };
        position.start = from;
    }
}
