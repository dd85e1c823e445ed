// @ts-check
import { Failure, credentials, json } from './api.js';
import { areEqual, comesBefore, escaped } from './bytes.js';
import { byId, element, notify, warn } from './dom.js';
import { sentence } from './words.js';

/** @typedef {{ mode: string, name: string, allow: string[] }} Self a response of `auth/self` */
/** @typedef {{ kind: string, prefix?: Uint8Array }} Right */

const patience = 2500;
/** `fetch` would reject most other characters with an error that looks like a network failure. */
const tokenShape = /^[\w-]+\.[!-~]+$/;

const part = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byId(id));
const form = part('token-form');
const notice = part('token-notice');
const field = /** @type {HTMLInputElement} */ (byId('token-field'));

/** @type {Right[] | null} null unless the cluster enforces tokens */
let rights = null;

export const isEnforced = () => rights !== null;

/**
 * Whether the token has a right. This only decides what the page offers; the node checks every request.
 *
 * @param {'read' | 'write' | 'history' | 'metrics' | 'admin'} wanted
 * @param {Uint8Array} [key] a key or a prefix; without it, a right to any keys will do
 */
export function may(wanted, key) {
    return rights?.some(({ kind, prefix }) => kind === 'admin'
        || (grants(kind, wanted) && (!key || !prefix || areEqual(prefix, key.subarray(0, prefix.length))))) ?? true;
}

/** @type {(kind: string, wanted: string) => boolean} */
const grants = (kind, wanted) => kind === wanted || (kind === 'history' && wanted === 'read');

/** The first prefix that the token may read, if it names any. */
export const readablePrefix = () => rights?.find(({ kind }) => grants(kind, 'read'))?.prefix;

/** Prefixes without overlap that hold all keys which the token may read. */
export function readablePrefixes() {
    const everything = new Uint8Array();
    if (may('read', everything)) return [everything];
    const prefixes = (rights ?? []).filter(({ kind }) => grants(kind, 'read'))
        .map(({ prefix }) => prefix ?? everything);
    // In this order, a prefix follows the one that covers it.
    prefixes.sort((one, other) => comesBefore(one, other) ? -1 : 1);
    return prefixes.filter((prefix, place) => (
        !prefixes.slice(0, place).some((earlier) => areEqual(earlier, prefix.subarray(0, earlier.length)))));
}

/**
 * The page's writes are conditional, so they need both rights.
 *
 * @param {Uint8Array} key
 */
export const mayEdit = (key) => may('read', key) && may('write', key);

/** Asks for a token when the node demands one, and shows the token's name and rights. */
export class Access {
    #changed;
    /** The last `Self`, as JSON. */
    #known = '';
    /** @type {(value?: unknown) => void} */
    #endWait = () => {};

    /** @param {() => void} changed is called when there is a new token, or the token has new rights */
    constructor(changed) {
        this.#changed = changed;
        credentials.rejected = () => {
            for (const dialog of document.querySelectorAll('dialog')) dialog.close();
            document.title = 'Token needed – VikDB';
            this.#ask(credentials.token ? 'The token is no longer valid.' : '');
        };
        form.addEventListener('submit', (event) => {
            event.preventDefault();
            this.#try(field.value.trim());
        });
        part('change-token').addEventListener('click', () => this.#ask(''));
        part('keep-token').addEventListener('click', () => this.#closeForm());
        // This also removes everything that was read with the token.
        part('forget-token').addEventListener('click', () => location.reload());
    }

    /** Resolves once the page may send requests. */
    async isGranted() {
        if (credentials.isRejected) await new Promise((resolve) => this.#endWait = resolve);
    }

    /** Reads the token's rights again, since an admin may change them. */
    async refresh() {
        const { token } = credentials;
        const self = token && await json('auth/self', { patience }).catch(() => null);
        if (self && token === credentials.token && JSON.stringify(self) !== this.#known) this.#show(self);
    }

    /** @param {string} cause */
    #ask(cause) {
        document.body.classList.add('asking');
        form.hidden = false;
        part('keep-token').hidden = credentials.isRejected;
        notify(notice, cause);
        field.focus();
    }

    #closeForm() {
        document.body.classList.remove('asking');
        form.hidden = true;
        field.value = '';
        part('change-token').focus();
    }

    /** @param {string} token replaces the current one only if the node accepts it */
    async #try(token) {
        if (!tokenShape.test(token)) {
            warn(notice, 'This is not a token. A token has the form NAME.SECRET.');
            return;
        }
        notify(notice, 'Checking…');
        const answer = await json('auth/self', { token }).catch((failure) => failure);
        // The user has cancelled, or has entered another token.
        if (field.value.trim() !== token) return;
        if (answer instanceof Failure) {
            warn(notice, answer.code === 'unauthorized' ? 'This token is not valid.' : sentence(answer.message));
            field.select();
            return;
        }
        Object.assign(credentials, { token, isRejected: false });
        this.#show(answer);
        this.#closeForm();
        this.#endWait();
    }

    /** @param {Self} self */
    #show(self) {
        this.#known = JSON.stringify(self);
        const allowed = self.allow.map(parseRight);
        rights = self.mode === 'enforce' ? allowed : null;
        part('token').hidden = false;
        part('token-name').textContent = self.name;
        part('rights').replaceChildren(...allowed.length > 0 ? allowed.map(rowOf) : [element('li', 'no rights')]);
        part('not-enforced').hidden = isEnforced();
        document.body.classList.toggle('no-admin', !may('admin'));
        document.body.classList.toggle('no-metrics', !may('metrics'));
        const hasEdits = may('admin') || allowed.some(({ prefix }) => prefix && mayEdit(prefix));
        document.body.classList.toggle('no-edits', !hasEdits);
        this.#changed();
    }
}

/**
 * @param {string} text such as `admin` or `read:config/`; the prefix is percent-encoded, and need not be UTF-8
 * @returns {Right}
 */
function parseRight(text) {
    const colon = text.indexOf(':');
    if (colon < 0) return { kind: text };
    const bytes = [...text.slice(colon + 1).matchAll(/%([0-9a-f]{2})|./gi)];
    const prefix = Uint8Array.from(bytes, ([plain, hex]) => hex ? parseInt(hex, 16) : plain.charCodeAt(0));
    return { kind: text.slice(0, colon), prefix };
}

/** @param {Right} right */
function rowOf({ kind, prefix }) {
    const row = element('li', kind);
    if (prefix) row.append(' ', prefix.length > 0 ? element('code', escaped(prefix)) : 'all keys');
    return row;
}
