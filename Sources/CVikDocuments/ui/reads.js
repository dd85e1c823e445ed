import { json } from './api.js';

/** Whether the user has allowed stale reads because there is no leader. */
let allowsStale = false;

/** Reads keys, with a stale read if the user has allowed it. */
export function read(path, options) {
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
