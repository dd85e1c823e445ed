import { may, mayEdit } from './access.js';
import { areEqual, escaped, fromBase64, toBase64, toPath, unescaped } from './bytes.js';
import { json } from './api.js';
import { byId, notify, warn } from './dom.js';
import { Expiry, keepCurrent, timeToLive } from './expiry.js';
import { bestFormat, formats, isJSON } from './formats.js';
import { awaitedLock } from './lock-queue.js';
import { caveat, read, remedies } from './reads.js';
import { showVersions } from './versions.js';
import { size } from './words.js';

const empty = new Uint8Array();
/** The state of a key that does not exist. */
const missing = { value: empty, version: null };
const counter = /^-?\d{1,19}$/;

async function stateOf(key) {
    try {
        const { value, version, expires_in, lease } = await read(`kv/${toPath(key)}`);
        return { value: fromBase64(value), version, expires_in, lease };
    } catch (failure) {
        if (failure.code === 'key_not_found') return missing;
        throw failure;
    }
}

/**
 * Shows and edits one key. It overwrites only the version that the user has seen, so no update is lost.
 *
 * The value's bytes are kept alongside the displayed text, so an unedited value is never parsed back from text.
 */
export class Editor {
    /** Null while the key has yet to be created. */
    #version = null;
    /** The stored value, as the user last saw it. */
    #before = empty;
    /** The text in the field, and the bytes it represents. */
    #shown = '';
    #bytes = empty;
    #format = 'text';
    #isSending = false;
    /** The most recently requested key. */
    #wanted = empty;
    #expiry = new Expiry(byId('expiry'), 'No TTL');
    /** The `ttl` or `lease` that the key had before it was deleted, and gets again if it is saved; null if neither. */
    #formerExpiry = null;
    /** That key's name, as the user may change it before saving. */
    #formerName = '';
    /** The folder that was proposed as the start of a new key's name. */
    #folder = '';
    /** The key that was last opened or saved; empty for a new one. */
    key = empty;

    /**
     * @param on `opened` is called with the key that is shown, `written` after each change, `leaseChosen` with the
     * id of the lease that the user wants to see
     */
    constructor(on) {
        this.on = on;
        byId('editor').addEventListener('submit', (event) => {
            event.preventDefault();
            this.#save();
        });
        byId('delete').addEventListener('click', () => this.#delete());
        byId('close').addEventListener('click', () => this.close());
        byId('show-history').addEventListener('click', () => this.showHistory());
        byId('formats').addEventListener('change', (event) => this.#switchTo(event.target.value));
        byId('value').addEventListener('input', () => this.#showSize());
        byId('show-lease').addEventListener('click', () => on.leaseChosen(this.#expiry.state.lease));
        byId('touch').addEventListener('click', () => this.#touch());
        byId('remove-ttl').addEventListener('click', () => this.#removeTTL());
        byId('increment').addEventListener('click', () => this.#increment());
        keepCurrent(byId('editor'), () => [this.#expiry]);
        addEventListener('beforeunload', (event) => {
            if (this.#isChanged()) event.preventDefault();
        });
        this.#show(empty, missing);
    }

    /** Shows `key`, or a form for a new key in `folder` if none is given. */
    async open(key = empty, folder = empty) {
        this.#wanted = key;
        let stored = missing;
        try {
            if (key.length > 0) stored = await stateOf(key);
        } catch (failure) {
            if (this.#wanted !== key) return;
            byId('editor').hidden = false;
            if (failure.code === 'forbidden') notify(byId('notice'), `This token may not read ${escaped(key)}.`);
            else warn(byId('notice'), `Could not read the key: ${failure.message}.`,
                remedies(failure, () => this.open(key)));
            return;
        }
        if (this.#wanted !== key || this.#isSending) return;
        if (!this.#mayDrop()) return;
        byId('editor').hidden = false;
        this.#show(key, stored);
        if (key.length === 0) {
            this.#folder = escaped(folder);
            byId('key').value = this.#folder;
            byId('key').focus();
        } else {
            notify(byId('notice'), stored === missing ? 'Key not found. Save to create it.' : caveat().trim());
        }
        // On a phone the editor is below the list.
        const isBelowList = byId('editor').getBoundingClientRect().top >= byId('list').getBoundingClientRect().bottom;
        const isValueHidden = byId('value').getBoundingClientRect().bottom > innerHeight;
        const isEditorHidden = byId('editor').getBoundingClientRect().top > innerHeight;
        if (isEditorHidden || (isBelowList && isValueHidden)) byId('editor').scrollIntoView();
    }

    /** Lists the versions of the open key. Only permanent ones can be restored, and they stay permanent. */
    showHistory() {
        const { key } = this;
        showVersions(key, (value) => {
            if (this.#isSending || !this.#mayDrop()) return;
            byId('key').value = escaped(key);
            if (this.#expiry.state.lease !== undefined) {
                warn(byId('notice'), 'Nothing was changed: the key now belongs to a lease.');
                return;
            }
            this.#write(value, bestFormat(value));
            this.#expiry.show(key, { version: this.#version });
            this.#formerExpiry = null;
            byId('ttl').value = '';
            this.#save(false);
        });
    }

    /** Disables the buttons that change a stored key if the token may not use them. */
    showRights() {
        const key = toBase64(this.#expiry.key);
        // A waiter's key needs the rights to its lock.
        const isAllowed = this.#version === null || mayEdit(fromBase64(awaitedLock(key) ?? key));
        for (const id of ['save', 'delete', 'touch', 'remove-ttl', 'increment']) byId(id).disabled = !isAllowed;
        byId('read-only').hidden = isAllowed;
        byId('show-history').hidden = this.key.length === 0 || !may('history', this.key);
    }

    close() {
        if (this.#isSending || !this.#mayDrop()) return;
        this.#wanted = null;
        byId('editor').hidden = true;
        this.#show(empty, missing);
        byId('new-key').focus({ preventScroll: true });
    }

    /** Whether there are no unsaved changes, or the user agrees to discard them. */
    #mayDrop() {
        return !this.#isChanged() || confirm('Discard unsaved changes?');
    }

    #show(key, stored) {
        const { value } = stored;
        byId('key').value = escaped(key);
        byId('ttl').value = '';
        this.key = key;
        this.#before = value;
        this.#follow(key, stored);
        this.#formerExpiry = null;
        this.#write(value, bestFormat(value));
        notify(byId('notice'), '');
        byId('stored').hidden = true;
        this.on.opened(key);
    }

    /** Bases the user's text on this version of the key. */
    #follow(key, state) {
        const { version, lease } = state;
        if (version !== null) this.#formerExpiry = null;
        else if (this.#expiry.canExpire) {
            const former = this.#expiry.state;
            this.#formerName = byId('key').value;
            this.#formerExpiry = former.lease ? { lease: former.lease } : { ttl: Math.max(1, former.expires_in) };
        }
        this.#version = version;
        this.#expiry.show(key, state);
        byId('show-lease').hidden = lease === undefined;
        byId('touch').hidden = version === null || lease !== undefined;
        byId('remove-ttl').hidden = byId('touch').hidden || !this.#expiry.canExpire;
        byId('increment').hidden = version === null || !counter.test(escaped(this.#before.subarray(0, 21)));
        byId('key').readOnly = version !== null;
        byId('new-ttl').hidden = version !== null;
        byId('delete').hidden = version === null;
        byId('version').textContent = version === null ? 'new' : `version ${version}`;
        this.showRights();
    }

    #write(bytes, format) {
        const field = byId('value');
        field.value = formats[format].show(bytes);
        this.#shown = field.value;
        this.#bytes = bytes;
        this.#format = format;
        byId('formats').querySelector(`[value="${format}"]`).checked = true;
        this.#showSize();
    }

    #showSize() {
        try {
            byId('size').textContent = size(this.#value().length);
        } catch (error) {
            // Half-typed Base64 or hex has no size yet.
            if (!(error instanceof SyntaxError)) throw error;
            byId('size').textContent = '';
        }
    }

    /** @throws {SyntaxError} if the text is invalid in the selected format */
    #value() {
        const text = byId('value').value;
        return text === this.#shown ? this.#bytes : formats[this.#format].read(text, this.#bytes, this.#shown);
    }

    #isChanged() {
        return byId('value').value !== this.#shown || !areEqual(this.#bytes, this.#before);
    }

    #switchTo(format) {
        try {
            const bytes = this.#value();
            if (formats[format].show(bytes) === null) throw new SyntaxError(`This value is not ${names[format]}.`);
            this.#write(bytes, format);
            notify(byId('notice'), '');
        } catch (error) {
            byId('formats').querySelector(`[value="${this.#format}"]`).checked = true;
            warn(byId('notice'), error.message);
        }
    }

    async #save(keepsExpiry = true) {
        let key;
        let value;
        try {
            key = unescaped(byId('key').value);
            if (this.key.length === 0 && key.length > 0 && byId('key').value === this.#folder) {
                throw new SyntaxError(`Add the key's name after ${this.#folder}`);
            }
            value = this.#value();
            if (this.#format === 'json' && !isJSON(byId('value').value)) {
                throw new SyntaxError('This is not valid JSON. To save it anyway, choose Text.');
            }
        } catch (error) {
            warn(byId('notice'), error.message);
            return;
        }
        // The user may keep typing while the request is in flight.
        const text = byId('value').value;
        const { state } = this.#expiry;
        const ttl = this.#version === null ? byId('ttl').value.trim() : '';
        const former = ttl ? { ttl: Number(ttl) } : byId('key').value === this.#formerName ? this.#formerExpiry : null;
        // A plain put would make the key permanent, and a lock would then never be released. Even a key that was opened
        // without a TTL may have one now, since a touch keeps its version.
        const lifetime = keepsExpiry && this.#version !== null ? { keep_ttl: true } : former;
        const body = { value: toBase64(value), ...lifetime };
        const restored = former && { expires_in: former.ttl, lease: former.lease };
        await this.#send('PUT', key, body, ({ version }) => {
            [this.#before, this.#bytes, this.#shown] = [value, value, text];
            this.key = key;
            byId('ttl').value = '';
            this.#follow(key, { ...state, ...restored, version });
            // Only a read shows what the put has kept.
            if (lifetime) this.#expiry.isLive = true;
            this.on.opened(key);
            notify(byId('notice'), 'Saved.');
        });
    }

    async #delete() {
        const name = byId('key').value;
        if (!confirm(`Delete ${name}?`)) return;
        await this.#send('DELETE', unescaped(name), undefined, () => {
            this.#follow(empty, missing);
            const { ttl, lease } = this.#formerExpiry ?? {};
            const expiry = lease ? ` on lease ${lease}` : ttl ? ` with the ${timeToLive(ttl)} that it had left` : '';
            notify(byId('notice'), `Deleted. The value is still shown here; save to recreate the key${expiry}.`);
        });
    }

    #touch() {
        const ttl = this.#askForNumber('Seconds until the key expires:', '');
        if (ttl !== null) this.#operate({ op: 'touch', ttl, version: this.#version });
    }

    /** A plain put makes a key permanent. It writes the stored value, so any edit stays unsaved. */
    async #removeTTL() {
        const key = this.#expiry.key;
        await this.#send('PUT', key, { value: toBase64(this.#before) }, ({ version }) => {
            this.#follow(key, { version });
            notify(byId('notice'), 'The key is permanent now.');
        });
    }

    #increment() {
        const by = this.#askForNumber('Add to the stored number:', '1');
        if (by !== null) this.#operate({ op: 'increment', by });
    }

    /** Returns null if the user cancels, or enters anything but a whole number. */
    #askForNumber(question, suggestion) {
        const text = this.#isSending ? undefined : prompt(question, suggestion)?.trim();
        if (text === undefined) return null;
        if (counter.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
        warn(byId('notice'), 'Nothing was changed: enter a whole number of at most 15 digits.');
        return null;
    }

    /** Applies one operation to the stored key, and then shows the key again unless the user has edited it. */
    async #operate(operation) {
        const key = this.#expiry.key;
        this.#isSending = true;
        notify(byId('notice'), 'Sending…');
        try {
            const body = { then: [{ ...operation, key: toBase64(key) }] };
            await json('kv/txn?forward=true', { method: 'POST', body });
        } catch (failure) {
            this.#explain(failure, key);
            return;
        } finally {
            this.#isSending = false;
        }
        this.on.written();
        if (operation.op === 'touch') this.#follow(key, { version: this.#version, expires_in: operation.ttl });
        if (this.#isChanged()) notify(byId('notice'), 'Done. Your text is not saved yet.');
        else await this.open(key);
    }

    /** Writes only if the key has not changed since the user saw it. */
    async #send(method, key, body, done) {
        const headers = this.#version === null ? { 'If-None-Match': '*' } : { 'If-Match': `"${this.#version}"` };
        if (this.#isSending) return;
        this.#isSending = true;
        notify(byId('notice'), 'Sending…');
        try {
            const answer = await json(`kv/${toPath(key)}?forward=true`, { method, headers, body });
            byId('stored').hidden = true;
            done(answer);
            this.on.written();
        } catch (failure) {
            this.#explain(failure, key);
        } finally {
            this.#isSending = false;
        }
    }

    #explain(failure, key) {
        const look = ['Show stored value', () => this.#compare(key)];
        if (failure.code === 'precondition_failed') {
            const fate = failure.version === null ? 'the key was deleted' : `the key is at version ${failure.version}`;
            warn(byId('notice'), `Write conflict: ${fate}. Nothing was changed, and your text is still here.`, [look]);
        } else if (failure.code === 'lease_not_found' && this.#formerExpiry) {
            warn(byId('notice'), 'Nothing was changed: the lease of the key has ended.', [['Save without a TTL', () => {
                this.#formerExpiry = null;
                this.#save();
            }]]);
        } else if (failure.code === 'forbidden' && failure.outcome !== 'unknown') {
            notify(byId('notice'), `Nothing was changed: ${failure.message}.`);
        } else if (failure.outcome === 'unknown') {
            warn(byId('notice'), `The outcome is unknown: ${failure.message}. `
                + 'The change may have been applied, or may be applied later, so check before retrying.', [look]);
        } else {
            warn(byId('notice'), `Nothing was changed: ${failure.message}.`);
        }
    }

    /** Shows the stored value next to the user's text. */
    async #compare(key) {
        let stored;
        try {
            stored = await stateOf(key);
        } catch (failure) {
            const again = ['Try again', () => this.#compare(key)];
            warn(byId('notice'), `Could not read the key: ${failure.message}.`, [again]);
            return;
        }
        const { value, version } = stored;
        byId('stored').hidden = false;
        byId('stored-title').textContent = version === null ? 'The key no longer exists' : `Stored: version ${version}`;
        byId('stored-value').value = formats[bestFormat(value)].show(value);
        warn(byId('notice'), 'Your text is above; the stored value is below.', [
            ['Keep mine', () => {
                this.#before = value;
                this.#follow(key, stored);
                this.#save();
            }],
            ['Use stored value', () => this.#show(key, stored)],
        ]);
    }
}

const names = { text: 'UTF-8 text', json: 'JSON' };
