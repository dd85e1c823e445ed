// @ts-check
import { readablePrefixes } from './access.js';
import { Failure } from './api.js';
import { escaped, fromBase64, preview, toPath, utf8 } from './bytes.js';
import { element, notify, required, warn } from './dom.js';
import { nextPath } from './keys.js';
import { caveat, read, remedies } from './reads.js';
import { nameOf } from './rows.js';
import { count } from './words.js';

/** @typedef {{ key: string, value?: string }} Item in Base64 */

/** Nobody reads a longer list, and the page stays quick. */
const maxMatches = 200;
/** How much of a value is shown before its match. */
const leadingCharacters = 12;
const excerptCharacters = 120;

const field = /** @type {HTMLInputElement} */ (required('wanted'));
const inValues = /** @type {HTMLInputElement} */ (required('in-values'));
const [panel, state, list, endButton] = ['found', 'find-state', 'matches', 'end-search'].map(required);
/** Unlike `textOf`, it accepts binary data, which may still contain text. */
const decoder = new TextDecoder();

/** Finds text in the names or values of all keys that the token may read, by reading them a page at a time. */
export class Search {
    #chosen;
    /** @type {object | null} Stands for the search that is under way. */
    #current = null;
    #searched = 0;

    /** @param {(key: Uint8Array) => void} chosen */
    constructor(chosen) {
        this.#chosen = chosen;
        required('find').addEventListener('submit', (event) => {
            event.preventDefault();
            if (field.value.trim() === '') this.clear();
            else this.#run(patternFor(field.value.trim()), inValues.checked);
        });
        endButton.addEventListener('click', () => {
            if (this.#current) return this.#end(`Stopped. ${this.#tally()} so far.`);
            this.clear();
            field.focus();
        });
    }

    clear() {
        this.#current = null;
        this.#searched = 0;
        panel.hidden = true;
        list.replaceChildren();
    }

    /**
     * @param {RegExp} wanted
     * @param {boolean} searchesValues
     */
    async #run(wanted, searchesValues) {
        this.clear();
        const own = this.#current = {};
        panel.hidden = false;
        endButton.textContent = 'Stop';
        notify(state, 'Searching…');
        try {
            for await (const items of pages(searchesValues)) {
                if (this.#current !== own) return;
                if (!this.#add(items, wanted)) {
                    return this.#end(`The first ${maxMatches} matches. Type more to narrow them down.`);
                }
                notify(state, `Searching: ${this.#tally()}…`);
                // Screen readers announce only the result.
                state.firstElementChild?.setAttribute('aria-live', 'off');
            }
            if (this.#current === own) this.#end(`${this.#tally()}.`);
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            if (this.#current !== own) return;
            this.#end('');
            warn(state, `The search is incomplete: ${failure.message}.`,
                remedies(failure, () => this.#run(wanted, searchesValues)));
        }
    }

    /**
     * @param {Item[]} items
     * @param {RegExp} wanted
     * @returns {boolean} false if there are more matches than are shown
     */
    #add(items, wanted) {
        for (const { key, value = '' } of items) {
            const text = textIn(value);
            const place = text.search(wanted);
            this.#searched += 1;
            if (place < 0 && !wanted.test(textIn(key))) continue;
            if (list.children.length === maxMatches) return false;
            list.append(this.#row(fromBase64(key), place < 0 ? preview(value) : excerpt(text, place)));
        }
        return true;
    }

    /**
     * @param {Uint8Array} key
     * @param {string} text
     */
    #row(key, text) {
        const button = element('button', '', { type: 'button' });
        button.append(nameOf(key));
        if (text !== '') button.append(element('span', text));
        button.addEventListener('click', () => this.#chosen(key));
        const row = element('li');
        row.append(button);
        return row;
    }

    #tally() {
        return `${count(list.children.length, 'match', 'matches')} in ${count(this.#searched, 'key')}`;
    }

    /** @param {string} result */
    #end(result) {
        this.#current = null;
        endButton.textContent = 'Close';
        notify(state, result + caveat());
    }
}

/**
 * @param {boolean} hasValues
 * @returns {AsyncGenerator<Item[]>}
 */
async function* pages(hasValues) {
    for (const prefix of readablePrefixes()) {
        let path = `kv/range?prefix=${toPath(prefix)}&encoding=base64&keys_only=${!hasValues}&limit=1000`;
        while (path) {
            const page = await read(path);
            yield page.items;
            path = page.more ? nextPath(page) : '';
        }
    }
}

/**
 * Neither case nor the way in which an accent is encoded matters.
 *
 * @param {string} text
 */
const patternFor = (text) => new RegExp(text.normalize().replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'iu');

/** @param {string} base64 */
function textIn(base64) {
    const bytes = atob(base64);
    // Most keys and values are ASCII, and need no decoding.
    return /[\x80-\xff]/.test(bytes) ? decoder.decode(fromBase64(base64)).normalize() : bytes;
}

/**
 * @param {string} text
 * @param {number} place
 */
function excerpt(text, place) {
    const start = Math.max(0, place - leadingCharacters);
    // The cuts may have split a surrogate pair.
    const part = text.slice(start, start + excerptCharacters).replace(/\p{Surrogate}/gu, '');
    return (start > 0 ? '…' : '') + escaped(utf8(part));
}
