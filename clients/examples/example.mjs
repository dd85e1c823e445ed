// @ts-check
// A small VikDB client for Node.js 18 or later. Copy all but the demo at the end into your program.
//
//     node example.mjs        each press of Enter adds 1 to demo/counter

import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

/** How long one attempt may take, because a frozen node never responds. */
const ATTEMPT_MS = 3_000;
/** How long a request is retried. */
const RETRY_MS = 30_000;
/** How long a node waits for a folder to change. */
const POLL_SECONDS = 10;

/** @typedef {{ status: number, body: string, etag: string | null }} Reply */

export class VikDB {
    #endpoints;
    #token;
    /** Grows with each failure, and chooses the endpoint. */
    #route = 0;

    /** @param {string[]} endpoints @param {string} [token] */
    constructor(endpoints, token) {
        this.#endpoints = endpoints.map((url) => url.trim().replace(/\/$/, ""));
        this.#token = token;
    }

    /** Returns null if the key is missing. @param {string} key */
    async get(key) {
        const reply = await this.#send("GET", encodeURIComponent(key), {}, [200, 404]);
        if (reply.status === 404) {
            // A wrong URL gets 404 too.
            if (reply.body.includes('"key_not_found"')) return null;
            throw new Error(`GET ${key}: 404 ${reply.body.trim()}`);
        }
        if (reply.etag === null) throw new Error("a proxy has dropped the ETag");
        return { value: reply.body, etag: reply.etag };
    }

    /**
     * Returns false if the condition, such as `{ "If-Match": etag }`, does not hold.
     * @param {string} key @param {string} value @param {Record<string, string>} [condition]
     */
    put(key, value, condition = {}) {
        return this.#write(encodeURIComponent(key), value, condition);
    }

    /**
     * Replaces a value with `change(value)`, and starts over if another client was faster. Keeps the key's TTL.
     * @param {string} key @param {(value: string | null) => string | Promise<string>} change
     */
    async update(key, change) {
        while (true) {
            const entry = await this.get(key);
            const value = await change(entry ? entry.value : null);
            /** @type {Record<string, string>} */
            const condition = entry ? { "If-Match": entry.etag } : { "If-None-Match": "*" };
            if (await this.#write(`${encodeURIComponent(key)}?keep_ttl=true`, value, condition)) return value;
        }
    }

    /**
     * Calls `onChange` with all keys and values in a folder such as `config/`, now and after each change.
     * It never returns.
     * @param {string} folder @param {(state: Record<string, string>) => void} onChange
     */
    async follow(folder, onChange) {
        const path = `${encodeURIComponent(folder.replace(/\/$/, ""))}/?wait=${POLL_SECONDS}`;
        /** @type {Record<string, string>} */
        let condition = {};
        while (true) {
            const reply = await this.#send("GET", path, condition, [200, 304], undefined, POLL_SECONDS * 1000)
                .catch((error) => console.error(error.message));
            if (reply?.status === 200) {
                condition = reply.etag ? { "If-None-Match": reply.etag } : {};
                onChange(JSON.parse(reply.body));
            }
            // Without an ETag, or after an error, the next request would return at once.
            await sleep(reply?.etag ? 0 : 1000);
        }
    }

    /** @param {string} path @param {string} value @param {Record<string, string>} condition */
    async #write(path, value, condition) {
        // All attempts have the same idempotency key, so the cluster applies only one of them.
        const headers = { "Idempotency-Key": randomUUID(), ...condition };
        const reply = await this.#send("PUT", path, headers, [200, 412], value);
        return reply.status === 200;
    }

    /**
     * Sends a request to one node after another, until one of them can serve it.
     * @param {string} method @param {string} path @param {Record<string, string>} headers
     * @param {number[]} expected @param {string} [body]
     * @returns {Promise<Reply>}
     */
    async #send(method, path, headers, expected, body, waitMs = 0) {
        const deadline = performance.now() + RETRY_MS;
        while (true) {
            const route = this.#route;
            const url = `${this.#endpoints[route % this.#endpoints.length]}/raw/${path}`;
            const all = new Headers({ ...headers, "Vik-Route": `${route}` });
            if (this.#token) all.set("Authorization", `Bearer ${this.#token}`);
            let status = 0, text = "", pause = 0.1;
            try {
                const response = await fetch(url, {
                    method,
                    headers: all,
                    body,
                    redirect: "manual", // a proxy's redirect could turn a write into a read
                    signal: AbortSignal.timeout(ATTEMPT_MS + waitMs),
                });
                text = Buffer.from(await response.arrayBuffer()).toString(); // text() would drop a byte order mark
                status = response.status;
                if (expected.includes(status)) return { status, body: text, etag: response.headers.get("ETag") };
                if (status === 429) pause = Number(response.headers.get("Retry-After")) || 1;
            } catch (error) {
                text = String(/** @type {Error} */ (error).cause ?? error);
            }
            if (![0, 429, 502, 503, 504].includes(status)) {
                throw new Error(`${method} ${url}: ${status} ${text.trim()}`);
            }
            if (performance.now() > deadline) {
                throw new Error(
                    `${method} ${url}: no node could serve it, but a write may have taken effect: ${text.trim()}`,
                );
            }
            if (status !== 429) this.#route = Math.max(this.#route, route + 1);
            await sleep(pause * 1000);
        }
    }
}

const endpoints = process.env.VIKDB_ENDPOINTS || "http://localhost:8080,http://localhost:8082,http://localhost:8084";
const db = new VikDB(endpoints.split(","), process.env.VIKDB_TOKEN);

await db.put("demo/node", "hello");
console.log("demo/node:", (await db.get("demo/node"))?.value);

db.follow("demo/", (state) => console.log("folder:", JSON.stringify(state)));
for await (const _ of createInterface({ input: process.stdin })) {
    console.log("counter:", await db.update("demo/counter", (value) => `${Number(value ?? 0) + 1}`));
}
process.exit();
