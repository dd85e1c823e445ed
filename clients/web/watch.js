import { Failure, lines } from './api.js';
import { isVisible } from './dom.js';

/** A healthy node sends a line every ten seconds. */
const patience = 15_000;
const shortestPause = 1000;
const longestPause = 10_000;
/** Browsers limit the connections per host across all tabs, so a hidden tab releases its connection. */
const hiddenAtMost = 30_000;

/** The reasons why a node ends a stream. */
const endings = {
    closing: 'the node is shutting down',
    gone: 'the node no longer has the changes needed to resume',
    unavailable: 'the node does not know whether it is up to date, or has too many clients',
};

/**
 * Watches all keys with a prefix until it is stopped.
 *
 * It uses at most one connection at a time. Each resumes where the previous one ended, so no change is missed.
 */
export class Watch {
    #prefix;
    #since;
    #on;
    #pause = shortestPause;
    #request = new AbortController();
    #isOver = false;

    /**
     * @param prefix in URL-safe Base64
     * @param since the `index` of a range read; changes after it are reported
     * @param on callbacks: `connected`; `changed`, with the id and changes of one log entry; `lost`, with the cause,
     * whenever a connection fails or ends; `gone`, once and last, if the node no longer has the next changes;
     * `refused`, once and last, if the token does not allow the watch, or no longer does
     */
    constructor(prefix, since, on) {
        this.#prefix = prefix;
        this.#since = since;
        this.#on = on;
        this.#run();
    }

    stop() {
        this.#isOver = true;
        this.#request.abort();
    }

    async #run() {
        for (;;) {
            await isVisible();
            if (this.#isOver) return;
            const { code, cause, pause = this.#pause } = await this.#hear();
            if (this.#isOver) return;
            if (code === 'forbidden' || code === 'unauthorized') {
                this.#on.refused();
                return;
            }
            this.#on.lost(cause);
            this.#pause = Math.min(2 * this.#pause, longestPause);
            await new Promise((resolve) => setTimeout(resolve, pause));
            if (code !== 'gone') continue;
            if (!this.#isOver) this.#on.gone();
            return;
        }
    }

    /** Reads from one connection until it ends, and returns the reason. */
    async #hear() {
        this.#request = new AbortController();
        let origin;
        let seen = Date.now();
        try {
            const path = `kv/watch?prefix=${this.#prefix}&encoding=base64&since=${this.#since}`;
            for await (const { type, id, cluster, changes, code, retry_ms } of lines(path, this.#request, patience)) {
                if (this.#isOver) break;
                if (type === 'end') return { code, cause: endings[code] ?? code, pause: retry_ms };
                if (type === 'created') {
                    origin = cluster;
                    this.#pause = shortestPause;
                    this.#on.connected();
                }
                if (type === 'change') this.#on.changed(id, changes);
                if (id !== undefined) this.#since = `${id}@${origin}`;
                if (!document.hidden) seen = Date.now();
                else if (Date.now() - seen > hiddenAtMost) return { cause: 'this page was hidden' };
            }
            return { cause: 'the connection was closed' };
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            return { code: failure.code, cause: endings[failure.code] ?? failure.message };
        }
    }
}
