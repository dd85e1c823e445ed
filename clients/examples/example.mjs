// @ts-check
// A small VikDB client for Node.js 18 or later. Import it, or copy all but the demo at the end into your program.
//
//     node example.mjs        each press of Enter adds 1 to demo/counter

import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { existsSync, readFileSync, realpathSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** How long one attempt may take, because a frozen node never responds. */
const ATTEMPT_MS = 3_000;
/** How long a request is retried. */
const RETRY_MS = 30_000;
/** How long a node waits for a folder to change. */
const POLL_SECONDS = 10;
/** The headers that a write accepts. A node would ignore a misspelt condition, and write in any case. */
const WRITE_HEADERS = ["If-Match", "If-None-Match", "Idempotency-Key"];

/** @typedef {{ status: number, body: string, etag: string | null }} Reply */

/** Rejects what `encodeURIComponent` would turn into a key such as "undefined". @param {unknown} key */
function encode(key) {
    if (typeof key !== "string") throw new TypeError(`the key must be a string, not ${typeof key}`);
    return encodeURIComponent(key);
}

/** @param {unknown} ttl seconds, or undefined for none */
function ttlParameter(ttl) {
    if (ttl === undefined) return "";
    if (typeof ttl !== "number") throw new TypeError(`the TTL must be a number of seconds, not ${typeof ttl}`);
    return `ttl=${ttl}`;
}

/** @param {number} count */
function randomHex(count) {
    return randomBytes(count).toString("hex");
}

/** A proxy that compresses turns `"7"` into `W/"7"` or `"7-gzip"`, which no write matches. @param {Headers} headers */
function originalETag(headers) {
    const match = headers.get("ETag")?.match(/^(?:W\/)?"(\d+)(?:[-;][a-z]+)?"$/);
    return match ? `"${match[1]}"` : null;
}

export class VikDB {
    #endpoints;
    #token;
    /** Grows with each failure, and chooses the endpoint. */
    #route = 0;
    /** The slots that no write is using. @type {{ id: string, number: number }[]} */
    #slots = [];

    /** @param {string[]} endpoints @param {string} [token] */
    constructor(endpoints, token) {
        this.#endpoints = endpoints.map((url) => url.trim().replace(/\/$/, ""));
        this.#token = token;
    }

    /** Returns null if the key is missing. @param {string} key */
    async get(key) {
        const reply = await this.#send("GET", encode(key), {}, [200, 404]);
        if (reply.status === 404) {
            // A wrong URL gets 404 too.
            if (reply.body.includes('"key_not_found"')) return null;
            throw new Error(`GET ${key}: 404 ${reply.body.trim()}`);
        }
        if (reply.etag === null) throw new Error("a proxy has dropped or replaced the ETag");
        return { value: reply.body, etag: reply.etag };
    }

    /**
     * Returns the key's new version as an etag, or null if a condition such as `{ "If-Match": etag }` fails.
     * @param {string} key @param {string} value @param {Record<string, string>} [condition]
     * @param {number} [ttl] the seconds after which the key is deleted
     */
    async put(key, value, condition = {}, ttl) {
        return await this.#write(`${encode(key)}?${ttlParameter(ttl)}`, value, condition);
    }

    /**
     * Deleting a missing key succeeds. Returns false if the condition does not hold.
     * @param {string} key @param {Record<string, string>} [condition]
     */
    async delete(key, condition = {}) {
        const reply = await this.#sendOnce("DELETE", encode(key), condition, [200, 412]);
        return reply.status === 200;
    }

    /**
     * Adds to a counter, and returns the sum as a BigInt. A missing key counts as 0, and only then the TTL applies.
     * @param {string} key @param {number | bigint} [by] @param {number} [ttl]
     */
    async increment(key, by = 1, ttl) {
        const path = `${encode(key)}?increment=${BigInt(by)}&${ttlParameter(ttl)}`;
        const reply = await this.#sendOnce("POST", path, {}, [200]);
        // JSON.parse would round a large counter.
        const number = reply.body.match(/"number":(-?\d+)/);
        if (!number) throw new Error("the response to an increment is not VikDB's");
        return BigInt(number[1]);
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
            if (await this.#write(`${encode(key)}?keep_ttl=true`, value, condition)) return value;
        }
    }

    /**
     * Calls `onChange` with all keys and values in a folder such as `config/`, now and after each change.
     * It waits for each call, repeats one that fails, and never returns.
     * @param {string} folder @param {(state: Record<string, string>) => unknown} onChange
     */
    async follow(folder, onChange) {
        const path = `${encode(folder.replace(/\/$/, ""))}/?wait=${POLL_SECONDS}`;
        /** @type {Record<string, string>} */
        let condition = {};
        while (true) {
            try {
                const reply = await this.#send("GET", path, condition, [200, 304], undefined, POLL_SECONDS * 1000);
                if (reply.status === 200) {
                    // If the call fails, it may have applied part of the state, so any state must be delivered again.
                    condition = {};
                    await onChange(JSON.parse(reply.body));
                }
                if (reply.etag) {
                    condition = { "If-None-Match": reply.etag };
                    continue;
                }
            } catch (error) {
                console.error(error);
            }
            // Without an ETag, or after an error, the next request would return at once.
            await sleep(1000);
        }
    }

    /** @param {string} path @param {string} value @param {Record<string, string>} condition */
    async #write(path, value, condition) {
        // fetch would store an object as "[object Object]", and undefined as an empty value.
        if (typeof value !== "string") throw new TypeError(`the value must be a string, not ${typeof value}`);
        const reply = await this.#sendOnce("PUT", path, condition, [200, 412], value);
        if (reply.status === 412) return null;
        const version = reply.body.match(/"version":(\d+)/);
        if (!version) throw new Error("the response to a put is not VikDB's");
        return `"${version[1]}"`;
    }

    /**
     * All attempts at a write have the same idempotency key, so the cluster applies only one of them.
     * @param {string} method @param {string} path @param {Record<string, string>} condition
     * @param {number[]} expected @param {string} [body]
     */
    async #sendOnce(method, path, condition, expected, body) {
        if (condition?.constructor !== Object || Object.keys(condition).some((name) => !WRITE_HEADERS.includes(name))) {
            throw new TypeError(`the condition must be a plain object with only ${WRITE_HEADERS.join(", ")}`);
        }
        const slot = this.#slots.pop() ?? { id: randomHex(16), number: 0 };
        const key = condition["Idempotency-Key"] ?? `slot.${slot.id}.${++slot.number}.${randomHex(8)}`;
        const reply = await this.#send(method, path, { ...condition, "Idempotency-Key": key }, expected, body);
        // After an error the slot is dropped, because a clone of this process may be using it.
        this.#slots.push(slot);
        return reply;
    }

    /**
     * Sends a request to one node after another, until one of them can serve it.
     * @param {string} method @param {string} path @param {Record<string, string>} headers
     * @param {number[]} expected @param {string} [body]
     * @returns {Promise<Reply>}
     */
    async #send(method, path, headers, expected, body, waitMs = 0) {
        // This clock counts a suspend, after which the cluster may have forgotten the idempotency key.
        const deadline = Date.now() + RETRY_MS;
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
                if (expected.includes(status)) return { status, body: text, etag: originalETag(response.headers) };
                if (status === 429) pause = Number(response.headers.get("Retry-After")) || 1;
            } catch (error) {
                text = String(/** @type {Error} */ (error).cause ?? error);
            }
            if (![0, 429, 502, 503, 504].includes(status)) {
                throw new Error(`${method} ${url}: ${status} ${text.trim()}`);
            }
            if (status !== 429) this.#route = Math.max(this.#route, route + 1);
            await sleep(pause * 1000);
            if (Date.now() > deadline) {
                throw new Error(
                    `${method} ${url}: no node could serve it, but a write may have taken effect: ${text.trim()}`,
                );
            }
        }
    }
}

function tokenFromEnvironment() {
    const { VIKDB_TOKEN: token, VIKDB_TOKEN_FILE: file } = process.env;
    if (token && file) console.error("VIKDB_TOKEN_FILE has no effect, because VIKDB_TOKEN is set too");
    if (token || !file) return token?.trim();
    const content = readFileSync(file, "utf8").trim();
    if (!content) throw new Error("the file in VIKDB_TOKEN_FILE is empty");
    return content;
}

async function demo() {
    const endpoints = process.env.VIKDB_ENDPOINTS ??
        "http://localhost:8080,http://localhost:8082,http://localhost:8084";
    if (!endpoints.trim()) throw new Error("VIKDB_ENDPOINTS is empty");
    const db = new VikDB(endpoints.split(","), tokenFromEnvironment());

    await db.put("demo/node", "hello");
    console.log("demo/node:", (await db.get("demo/node"))?.value);

    db.follow("demo/", (state) => console.log("folder:", JSON.stringify(state)));
    for await (const _ of createInterface({ input: process.stdin })) {
        console.log("counter:", `${await db.increment("demo/counter")}`);
    }
    process.exit();
}

const program = process.argv[1];
if (program && existsSync(program) && realpathSync(program) === fileURLToPath(import.meta.url)) await demo();
