import { isAlive, isPartlyConnected } from './links.js';
import { whole } from './words.js';

const silentAfter = 3000;
const farBehind = 100_000;
/** Under load this many entries are always in flight; a learner that is no further behind may be promoted. */
const onTheWay = 1024;

/**
 * Describes a member's health.
 *
 * @returns `text`, `isTrouble` if the member needs attention, and `isLink` if only its links are at fault
 */
export function condition(member, view) {
    if (view.failure && !member.isServing) return { text: 'unknown' };
    const trouble = troubleOf(member, view);
    if (trouble) return { text: trouble, isTrouble: true };
    if (isPartlyConnected(member, view.members)) return { text: 'has a broken link', isTrouble: true, isLink: true };
    if (member.snapshot !== undefined) return { text: `receiving a snapshot: ${member.snapshot}%` };
    if (member.leads) return { text: 'leading' };
    if (!view.leader) return { text: 'waiting for a leader' };
    if (member.lag === undefined) return { text: isLeading(view.leader) ? 'connecting' : 'responding' };
    return { text: member.lag > onTheWay ? 'catching up' : 'up to date' };
}

function troubleOf(member, view) {
    // A broken link explains why a status cannot be relayed, or why the leader hears nothing.
    const isExplained = isPartlyConnected(member, view.members);
    if (!member.status && isExplained) return null;
    // A new leader counts silence from its election, even for a member that it has never heard from.
    const isReplicating = isHeard(member) && member.contact !== undefined;
    if (!member.status) return isReplicating ? 'is replicating, but its API is not responding' : 'is not responding';
    if (member.status.trouble) return member.status.trouble;
    if (isFull(member)) return 'has a full disk and is rejecting writes';
    if (isCutOff(member, view) && !isExplained) return 'is up but not responding to the leader';
    if (member.snapshot === undefined && member.lag > farBehind) return `is ${whole(member.lag)} versions behind`;
    if (member.api_address_shared) return 'advertises the same API address as another member';
    return null;
}

/** Whether the leader has heard from the member recently. */
export const isHeard = (member) => member.silence < silentAfter;

/** Whether the member, if any, reports itself as leader, rather than just being the last known leader. */
export const isLeading = (member) => member?.leads === true && member.status?.is_leader === true;

/** Whether the leader reports that it has not heard from the member recently. */
export const isCutOff = (member, view) => isLeading(view.leader) && !member.leads && !isHeard(member);

export const isFull = (member) => member.metrics?.get('vikdb_disk_full') === 1;

/** Whether a member may vote now, as far as this page can tell. */
export function isPresent(member, view) {
    if (isLeading(member) || isPartlyConnected(member, view.members)) return true;
    return isLeading(view.leader) ? isHeard(member) : isAlive(member, view.members) && !member.status?.stale;
}
