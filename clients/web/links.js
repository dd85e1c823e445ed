// @ts-check
// The links between members, combined from their statuses. `vikdb status` has the same rules in LinkMap.swift, and
// the same test cases.
import { list } from './words.js';

/** @typedef {{ connected: boolean, diagnosis?: string }} Link */
/** @typedef {{ member_id: string, outgoing: Link, incoming: Link }} Peer */
/**
 * @typedef {object} Member
 * @property {string} node_id
 * @property {string} [member_id]
 * @property {string} [address]
 * @property {{ stale?: boolean, peers?: Peer[], member_id?: string, members?: object[] }} [status]
 *     absent if the page could not fetch it
 */

/**
 * @param {Member} member
 * @param {Member} other
 */
function viewOf(member, other) {
    if (member.status?.stale) return undefined;
    return member.status?.peers?.find((peer) => peer.member_id === other.member_id);
}

/**
 * Undefined if neither end reports it. It is down if either end says so, and the sender knows best why.
 *
 * @param {Member} sender
 * @param {Member} receiver
 */
function link(sender, receiver) {
    const sent = viewOf(sender, receiver)?.outgoing;
    return sent?.connected === false ? sent : viewOf(receiver, sender)?.incoming ?? sent;
}

/**
 * @param {Member} one
 * @param {Member} other
 */
const isBroken = (one, other) => link(one, other)?.connected === false || link(other, one)?.connected === false;

/** @param {Member} member */
const isJoining = ({ status }) => status?.members?.length === 0 && !status.member_id;

/**
 * Whether there is a sign that the member takes part in replication.
 *
 * @param {Member} member
 * @param {Member[]} members
 */
export const isAlive = (member, members) => (member.status !== undefined && !isJoining(member))
    || members.some((other) => link(member, other)?.connected || link(other, member)?.connected);

/**
 * Whether the member has a broken link, although both of its ends are running.
 *
 * @param {Member} member
 * @param {Member[]} members
 */
export const isPartlyConnected = (member, members) => isAlive(member, members)
    && members.some((other) => isBroken(member, other) && isAlive(other, members));

/**
 * Why others cannot reach the member, in parentheses; empty if none of them says.
 *
 * @param {Member} member
 * @param {Member[]} members
 */
export function whyUnreachable(member, members) {
    const diagnosis = members.map((sender) => link(sender, member)?.diagnosis).find(Boolean);
    return diagnosis ? ` (${diagnosis})` : '';
}

/**
 * Who cannot reach whom, and why. Members that are down are left out.
 *
 * @param {Member[]} members
 * @returns {string[]}
 */
export function brokenLinks(members) {
    const affected = members.filter((member) => isPartlyConnected(member, members));
    return affected.flatMap((receiver) => {
        const senders = affected.filter((sender) => link(sender, receiver)?.connected === false);
        const diagnoses = new Set(senders.map((sender) => link(sender, receiver)?.diagnosis));
        return [...diagnoses].map((diagnosis) => {
            const alike = senders.filter((sender) => link(sender, receiver)?.diagnosis === diagnosis);
            const names = list(alike.map((sender) => sender.node_id));
            return `${names} cannot reach ${receiver.node_id} at ${receiver.address} (${diagnosis})`;
        });
    });
}

/**
 * The smallest sets of live voters whose loss would leave no candidate that can exchange messages with a majority. If
 * there is none already, that is the empty set. Unknown links count as working.
 *
 * @param {Member[]} live
 * @param {number} voterCount including those that are down
 * @returns {Member[][]}
 */
export function smallestFatalLosses(live, voterCount) {
    const supporters = live.map((candidate) => live.filter((voter) => !isBroken(candidate, voter)));
    /** @param {Member[]} lost */
    const canElect = (lost) => live.some((candidate, position) => !lost.includes(candidate)
        && 2 * supporters[position].filter((voter) => !lost.includes(voter)).length > voterCount);
    // A cluster has at most 15 members, so all subsets can be tried. Losing all voters is always fatal.
    /** @type {Member[][]} */
    let losses = [[]];
    while (losses.every(canElect)) {
        losses = losses.flatMap((lost) => {
            const later = live.slice(live.indexOf(lost[lost.length - 1]) + 1);
            return later.map((voter) => [...lost, voter]);
        });
    }
    return losses.filter((lost) => !canElect(lost));
}
