import { may } from './access.js';
import { json, text } from './api.js';
import { parseMetrics } from './metrics.js';

const patience = 2500;

/**
 * Fetches the status of the node that served this page and, through that node, of every member of its cluster.
 *
 * `failure` is set if the node does not respond. The members and the leader are then taken from its last response, and
 * their health is unknown.
 */
export async function look(previous) {
    const time = Date.now();
    let status;
    try {
        status = await json('cluster/status', { patience });
    } catch (failure) {
        const members = previous.members?.map(forgotten);
        return { ...previous, failure, members, leader: members?.find((member) => member.leads) };
    }
    const known = status.members ?? [];
    const shown = known.map((member) => ({ ...member, isListed: true }));
    // A node that is standalone, waiting to be added or removed is not in its own member list.
    if (!known.some((member) => member.node_id === status.node_id)) {
        shown.unshift({ node_id: status.node_id ?? location.host, role: status.replication ? 'none' : 'alone' });
    }
    shown.sort((one, other) => one.node_id.localeCompare(other.node_id, 'en', { numeric: true }));
    const members = await Promise.all(shown.map((member) => ask(member, status)));
    const { archive, unarchived_seconds: unarchivedSeconds } =
        await json('cluster/archive', { patience }).catch(() => ({}));
    const copies = await json('cluster/check', { patience }).catch(() => undefined);
    return { time, status, archive, unarchivedSeconds, copies, ...withLeader(members, status) };
}

/** A member without its live data, for when the serving node is unreachable. */
function forgotten({ status, metrics, lag, silence, contact, snapshot, ...known }) {
    return known;
}

async function ask(member, status) {
    const isServing = member.node_id === (status.node_id ?? location.host);
    const path = isServing ? '' : `cluster/members/${encodeURIComponent(member.node_id)}/`;
    const asked = { ...member, isServing };
    try {
        asked.status = isServing ? status : await json(`${path}status`, { patience });
        if (may('metrics')) asked.metrics = parseMetrics(await text(`${path}metrics`, { patience }));
    } catch {
        // A member without a status is shown as not responding.
    }
    return asked;
}

/** Finds the leader, and adds the followers' progress, which only the leader knows. */
function withLeader(members, status) {
    // A partitioned leader may not know yet that there is a new leader with a higher term.
    const [claimant] = members
        .filter((member) => member.status?.is_leader)
        .sort((one, other) => other.status.term - one.status.term);
    // Behind a broken link, the serving node may know no leader although the others do.
    const leaderName = status.leader_id ?? members.map((member) => member.status?.leader_id).find(Boolean);
    const leader = claimant ?? members.find((member) => member.node_id === leaderName);
    const progress = new Map(leader?.status?.members?.map((member) => [member.node_id, member]));
    return {
        leader,
        members: members.map((member) => {
            const known = progress.get(member.node_id) ?? {};
            return Object.assign(member, {
                leads: member === leader,
                // A new leader assumes that a member lacks the whole log until the member reports otherwise.
                lag: known.match_index > 0 ? known.lag : undefined,
                contact: known.last_contact_ms,
                silence: known.silent_ms,
                snapshot: known.snapshot_percent,
            });
        }),
    };
}
