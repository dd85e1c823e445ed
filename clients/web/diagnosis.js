import { condition, isFull, isLeading, isPresent } from './condition.js';
import { brokenLinks, isPartlyConnected, smallestFatalLosses, whyUnreachable } from './links.js';
import { count, duration, list, whole } from './words.js';

/** In seconds, as in the alert rules. */
const maxArchiveLag = 900;
const maxBackupDelay = 6 * 3600;

/**
 * The state of the whole cluster.
 *
 * @returns a `level` label and its `kind` (good, poor or bad), a `title`, the `problems`, and what still `works`
 */
export function diagnose(view) {
    if (view.failure) return unreachable(view);
    const serving = view.members.find((member) => member.isServing);
    const problems = view.members.map((member) => complaint(member, view)).filter(Boolean);
    problems.push(...brokenLinks(view.members));
    for (const { node_id, status } of view.members) {
        problems.push(...(status?.warnings ?? []).map((warning) => `${node_id}: ${warning}`));
    }
    if (view.unarchivedSeconds > maxArchiveLag) {
        problems.push('No archiver has reported since this cluster was restored: start vikdb backup -follow');
    }
    if (view.archive?.lag_seconds > maxArchiveLag) {
        problems.push(`The archive is ${duration(view.archive.lag_seconds)} behind: check vikdb backup -follow`);
    }
    if (view.archive?.full_backup_overdue_seconds > maxBackupDelay) {
        const age = duration(view.archive.full_backup_age_seconds);
        problems.push(`The archive's newest full backup is ${age} old: read the log of vikdb backup -follow`);
    }
    if (!view.status.replication) {
        const works = `${whatWorks(serving, serving)}. No other machine has a copy of the data.`;
        return { ...health(problems, 'This is a standalone node'), works };
    }
    if (!serving.isListed) {
        const title = `${serving.node_id} does not belong to a cluster`;
        const works = 'It cannot serve keys until you add it from the page of an existing member.';
        return { kind: 'bad', level: 'Not a member', title, problems, works };
    }
    const voters = view.members.filter((member) => member.role === 'voter');
    const present = voters.filter((member) => isPresent(member, view));
    if (2 * present.length <= voters.length) return withoutMajority(serving, problems, present, voters);
    const losses = smallestFatalLosses(present, voters.length);
    if (isLeading(view.leader)) return led(view, serving, problems, reserve(losses, present));
    if (view.leader && !view.leader.status) return unheard(view, problems, reserve(losses, present));
    return losses[0].length === 0 ? disconnected(problems) : electing(problems);
}

/** A single problem becomes the title; `title` is used when there are none. */
function health(problems, title) {
    if (problems.length === 0) return { kind: 'good', level: 'Healthy', title, problems };
    if (problems.length === 1) return { kind: 'poor', level: 'Degraded', title: problems[0], problems: [] };
    return { kind: 'poor', level: 'Degraded', title: `${whole(problems.length)} problems`, problems };
}

/** What is wrong with a member; null if nothing is. */
function complaint(member, view) {
    const { text, isTrouble, isLink } = condition(member, view);
    if (!isTrouble || isLink) return null;
    // A problem that the node reports itself is already a full sentence.
    if (text === member.status?.trouble) return `${member.node_id}: ${text}`;
    const cause = member.status ? '' : whyUnreachable(member, view.members);
    return `${member.node_id}${member.isServing ? ', which serves this page,' : ''} ${text}${cause}`;
}

function whatWorks(leader, serving) {
    if (isFull(leader)) return 'Reads work, and individual keys can be deleted to free space';
    return serving.status.trouble ? 'Reads and writes work on other members' : 'Reads and writes work';
}

/** How many voters may fail, given the smallest sets whose loss would stop the cluster. */
function reserve(losses, present) {
    const spare = losses[0].length - 1;
    if (spare > 0) return `the cluster can lose ${count(spare, 'voter')}`;
    if (spare < 0 || losses.length === present.length) return 'the cluster has no voter to spare';
    return `losing ${losses.map(([voter]) => voter.node_id).join(' or ')} would stop the cluster`;
}

function led(view, serving, problems, reserve) {
    const leads = `${view.leader.node_id} is the leader`;
    const others = view.members.length > 1 ? `, and all ${whole(view.members.length)} members are responding` : '';
    const works = `${whatWorks(view.leader, serving)}; ${reserve}.`;
    return { ...health(problems, leads + others), works: problems.length > 0 ? `${leads}. ${works}` : works };
}

/** The other members follow this leader, but the page cannot reach it. */
function unheard({ leader, members }, problems, reserve) {
    const outlook = isPartlyConnected(leader, members)
        ? `It is running, but this node cannot query it; ${reserve}.`
        : 'If it is down, they will elect a new one in a second or two.';
    const works = `The other members consider ${leader.node_id} the leader. ${outlook}`;
    return { ...health(problems, ''), works };
}

const refused = 'Writes and up-to-date reads are rejected until there is a leader. '
    + 'Stale reads from this node still work.';

function electing(problems) {
    const cause = 'The members are electing a leader. This takes a second or two.';
    const title = 'An election is under way';
    return { kind: 'bad', level: 'No leader', title, problems: [cause, ...problems], works: refused };
}

function disconnected(problems) {
    const title = 'No voter is connected to a majority';
    return { kind: 'bad', level: 'No leader', title, problems, works: refused };
}

function withoutMajority(serving, problems, present, voters) {
    const cause = `${serving.node_id} can reach ${present.length} of ${count(voters.length, 'voter')}, `
        + 'including itself. The members it cannot reach may continue without it.';
    const title = 'Too few voters are reachable';
    return { kind: 'bad', level: 'No leader', title, problems: [cause, ...problems], works: refused };
}

function unreachable(view) {
    const others = view.members?.filter((member) => member.api_url && !member.isServing) ?? [];
    const age = view.time ? `Charts and keys were last updated at ${new Date(view.time).toLocaleTimeString()}. ` : '';
    return {
        kind: 'bad', level: 'Unreachable', title: `${view.status?.node_id ?? 'The node'} is not responding`,
        problems: [`${age}This page will reconnect automatically once the node is back.`],
        works: others.length > 0 ? `Try the links below for ${list(others.map((member) => member.node_id))}.` : '',
    };
}
