// @ts-check

/** The start of the keys of all queues, whose layout docs/lock-protocol.md specifies. */
const root = '.vikdb/waiters/';
/** What follows it in a waiter's key: the length of the lock's name, the name, and the ticket. */
const ticket = /^(\d+):(.*)\/\d{20}(?:-\d+)?$/s;

/** @param {string} key in Base64 */
export const isInLockQueue = (key) => atob(key).startsWith(root);

/**
 * The lock that a waiter's key is queued for, or null for any other key. Both are in Base64.
 *
 * @param {string} key
 */
export function awaitedLock(key) {
    if (!isInLockQueue(key)) return null;
    const [, length, name] = ticket.exec(atob(key).slice(root.length)) ?? [];
    return name?.length === Number(length) ? btoa(name) : null;
}
