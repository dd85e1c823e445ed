// @ts-check
import { Failure, json } from './api.js';
import { toHex } from './bytes.js';

/**
 * One write. It gives a key `value` if the key still has `version`, which is 0 for a missing key. Keys and values are
 * in Base64, and a value is undefined if the key does not exist.
 *
 * @typedef {{ key: string, version: number, value?: string, replacedValue?: string }} Step
 * @typedef {{ steps: Step[], idempotencyKey: string }} Batch
 */

// The command divides its transactions in the same way; Tests/Fixtures/Undo/cases.json checks both.
const maxWholeKeys = 1000;
const maxWholeBytes = 8 << 20;
/** For a plan that is not written whole. Each key takes two of the 128 items that a node of 0.7 allows by default. */
const keysPerTransaction = 64;
const bytesPerTransaction = 512 << 10;

/** The number of bytes that a Base64 text stands for. */
export function decodedSize(base64 = '') {
    const padding = base64.endsWith('==') ? 2 : base64.endsWith('=') ? 1 : 0;
    return base64.length / 4 * 3 - padding;
}

/** Writes values back, each only if its key is still as expected. It can continue after a failure. */
export class UndoWriter {
    /** The transactions that have no result yet, in order. */
    #batches;
    /** @type {Step[]} the steps that take back what has been written */
    reversal = [];
    /** @type {Step[]} the steps whose keys had changed, and were left alone */
    conflicts = [];
    /** Whether the next transaction has been sent before, and may have been applied. */
    isOutcomeUnknown = false;

    /** @param {Step[]} steps */
    constructor(steps) {
        const bytes = steps.reduce((sum, step) => sum + entryBytes(step), 0);
        const fits = steps.length > 0 && steps.length <= maxWholeKeys && bytes <= maxWholeBytes;
        this.#batches = (fits ? [steps] : divided(steps)).map(batchOf);
        this.keyCount = steps.length;
    }

    get transactionsLeft() {
        return this.#batches.length;
    }

    get writtenCount() {
        return this.reversal.length;
    }

    get mayHaveWritten() {
        return this.writtenCount > 0 || this.isOutcomeUnknown;
    }

    /**
     * Sends the next transaction. One that fails is halved, until the keys that cause it are alone.
     *
     * @throws {Failure} and then the next call sends the same transaction again
     */
    async writeNext() {
        const { steps } = this.#batches[0];
        const version = await this.#send(this.#batches[0]);
        this.isOutcomeUnknown = false;
        this.#batches.shift();
        if (version !== null) {
            this.reversal.push(...steps.map((step) => reversed(step, version)));
        } else if (steps.length === 1) {
            this.conflicts.push(...steps);
        } else {
            const half = Math.floor(steps.length / 2);
            this.#batches.unshift(batchOf(steps.slice(0, half)), batchOf(steps.slice(half)));
        }
    }

    /**
     * @param {Batch} batch
     * @returns {Promise<number | null>} the version written; null if a key has changed or the batch is too large
     */
    async #send({ steps, idempotencyKey }) {
        const body = {
            if: steps.map(({ key, version }) => ({ key, target: 'version', op: '==', value: version })),
            then: steps.map(({ key, value }) => ({ op: value === undefined ? 'delete' : 'put', key, value })),
        };
        // Without this key, a retry after a lost response would take the undo's own writes for conflicts.
        const headers = { 'Idempotency-Key': idempotencyKey };
        try {
            const result = await json('kv/txn?forward=true', { method: 'POST', headers, body });
            return result.succeeded ? result.version : null;
        } catch (failure) {
            if (!(failure instanceof Failure)) throw failure;
            if (failure.status === 413 && steps.length > 1) return null;
            if (failure.outcome === 'unknown') this.isOutcomeUnknown = true;
            throw failure;
        }
    }
}

/** @param {Step} step */
const entryBytes = ({ key, value }) => 32 + 2 * decodedSize(key) + decodedSize(value);

/** @param {Step[]} steps */
function divided(steps) {
    /** @type {Step[][]} */
    const groups = [];
    let bytes = 0;
    for (const step of steps) {
        const size = entryBytes(step);
        const last = groups.at(-1);
        if (last && last.length < keysPerTransaction && bytes + size <= bytesPerTransaction) {
            last.push(step);
            bytes += size;
        } else {
            groups.push([step]);
            bytes = size;
        }
    }
    return groups;
}

/**
 * @param {Step[]} steps
 * @returns {Batch}
 */
function batchOf(steps) {
    // `crypto.randomUUID` is not available to a page that is served without TLS.
    const idempotencyKey = toHex(crypto.getRandomValues(new Uint8Array(16))).replaceAll(' ', '');
    return { steps, idempotencyKey };
}

/**
 * @param {Step} step
 * @param {number} version the version of the transaction that applied it
 * @returns {Step}
 */
function reversed({ key, value, replacedValue }, version) {
    return { key, version: value === undefined ? 0 : version, value: replacedValue, replacedValue: value };
}
