import { json } from './api.js';

/** Whether the user has allowed stale reads because there is no leader. */
let allowsStale = false;

/** The smallest `limit` that the node has rejected for exceeding its `-max-range-limit`. */
let rejectedLimit = Infinity;

/** Whether the node is known to return fewer items per page than this. */
export const exceedsRangeLimit = (limit) => limit >= rejectedLimit;

/**
 * Reads keys, with a stale read if the user has allowed it. A `limit` that is too large for the node is left out,
 * since the node's default never exceeds its maximum.
 */
export async function read(path, options) {
    const parameter = /^(?:kv\/range|history).*(&limit=(\d+))/.exec(path);
    if (!parameter) return send(path, options);
    const limit = Number(parameter[2]);
    if (!exceedsRangeLimit(limit)) {
        try {
            return await send(path, options);
        } catch (failure) {
            if (failure.limit !== '-max-range-limit') throw failure;
            rejectedLimit = Math.min(rejectedLimit, limit);
        }
    }
    return send(path.replace(parameter[1], ''), options);
}

function send(path, options) {
    if (!allowsStale || path.includes('consistency=')) return json(path, options);
    return json(`${path}${path.includes('?') ? '&' : '?'}consistency=stale`, options);
}

export const isStale = () => allowsStale;

/** The warning shown next to data that may be stale. */
export const caveat = () => allowsStale ? ' May be out of date.' : '';

/** The button to offer after a failed read, if any. */
export function remedies(failure, repeat) {
    if (allowsStale || !['no_leader', 'behind', 'timed_out', 'leader_unreachable'].includes(failure.code)) return [];
    return [['Allow stale reads', () => {
        allowsStale = true;
        repeat();
    }]];
}

/** Call this once there is a leader. */
export function readUpToDate() {
    allowsStale = false;
}
