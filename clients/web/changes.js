import { escaped, fromBase64, preview } from './bytes.js';
import { byId, element, notify, warn } from './dom.js';
import { timeToLive } from './expiry.js';
import { Watch } from './watch.js';
import { count, history } from './words.js';

/** Older changes are discarded. */
const mostChanges = 100;
/** With more pending changes than this, reloading the list is faster. */
const mostWaiting = 1000;
/** Hundreds of changes may arrive per second, so they are shown in batches, and screen readers get only a count. */
const showAfter = 250;
const speakAfter = 5000;

/** Shows changes to the listed keys and keeps the list current while "Follow changes" is checked. */
export class Changes {
    #prefix;
    #watch = null;
    /** Changes received but not yet shown. */
    #waiting = [];
    /** Whether any pending changes were dropped. */
    #isOutrun = false;
    #showTimer = null;
    /** The number of changes not yet announced to screen readers. */
    #unspoken = 0;
    #speakTimer = null;

    constructor(keys) {
        this.keys = keys;
        byId('follow').addEventListener('change', ({ target }) => {
            this.#stop();
            byId('follower').hidden = !target.checked;
            // The watch starts from a freshly loaded list, so no change is missed.
            if (target.checked) keys.refresh();
        });
    }

    /** Call this for each new list, with its key prefix and the log index at which it was read. */
    follow(prefix, index) {
        if (!byId('follow').checked || (this.#watch && this.#prefix === prefix)) return;
        if (this.#prefix !== prefix) this.#stop();
        byId('follower').hidden = false;
        this.#prefix = prefix;
        this.#watch = new Watch(prefix, index, {
            connected: () => notify(byId('connection'), 'Connected: changes appear as they happen.'),
            changed: (id, changes) => this.#take(id, changes),
            lost: (cause) => {
                const text = `Not connected: ${cause}. Retrying automatically.`;
                if (byId('connection').textContent !== text) warn(byId('connection'), text);
            },
            gone: () => this.#beginAnew(),
            refused: () => {
                this.#watch = null;
                notify(byId('connection'), 'Stopped: this token may not follow these keys.');
            },
        });
    }

    /** Stops following until the next list. */
    suspend() {
        this.#stop();
        byId('follower').hidden = true;
    }

    #stop() {
        this.#watch?.stop();
        this.#watch = null;
        this.#waiting = [];
        this.#isOutrun = false;
        this.#unspoken = 0;
        byId('changes').replaceChildren();
        notify(byId('connection'), 'Connecting…');
    }

    /** Reloads the list when the missed changes are no longer available. */
    #beginAnew() {
        const text = 'Some changes may be missing here.';
        const row = element('li');
        row.append(element('p', text));
        byId('changes').prepend(row);
        byId('summary').textContent = text;
        this.#watch = null;
        this.keys.refresh();
    }

    #take(id, changes) {
        this.#waiting.push(...changes.map((change) => ({ id, ...change })));
        if (this.#waiting.length > mostWaiting) {
            this.#waiting = this.#waiting.slice(-mostChanges);
            this.#isOutrun = true;
        }
        this.#showTimer ??= setTimeout(() => this.#show(), showAfter);
        this.#unspoken += changes.length;
        this.#speakTimer ??= setTimeout(() => this.#speak(), speakAfter);
    }

    #show() {
        // A read in flight may predate these changes, so they must be applied after it.
        this.#showTimer = this.keys.isReading ? setTimeout(() => this.#show(), showAfter) : null;
        if (this.#showTimer || this.#waiting.length === 0) return;
        const changes = this.#waiting;
        if (this.#isOutrun) this.keys.refresh();
        else this.keys.follow(changes);
        this.#waiting = [];
        this.#isOutrun = false;
        const list = byId('changes');
        list.prepend(...changes.slice(-mostChanges).reverse().map(rowOf));
        while (list.children.length > mostChanges) list.lastElementChild.remove();
    }

    #speak() {
        this.#speakTimer = null;
        if (this.#unspoken > 0) byId('summary').textContent = `${count(this.#unspoken, 'change')}.`;
        this.#unspoken = 0;
    }
}

function rowOf({ id, op, key, value, lease, expires_in, ...state }) {
    const row = element('li');
    const ttl = expires_in !== undefined && `TTL ${timeToLive(expires_in)}`;
    row.title = [history(state), lease && `lease ${lease}`, ttl].filter(Boolean).join(', ');
    row.append(element('span', op), element('span', escaped(fromBase64(key))),
        element('span', op === 'put' ? preview(value) : ''), element('span', id));
    return row;
}
