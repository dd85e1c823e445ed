import { may } from './access.js';
import { condition, isCutOff, isHeard, isLeading } from './condition.js';
import { arrange, byId, element, fill, fromTemplate } from './dom.js';
import { isMeasured } from './metrics.js';
import { duration, size, whole } from './words.js';

const roles = {
    'voter': 'Voter', 'learner': 'Learner', 'learner-to-voter': 'Learner, will be a voter',
    'alone': 'Standalone', 'none': 'Not a member',
};

/** Draws the members as cards, leader first, with a replication line from the leader to each of the others. */
export class Picture {
    #cards = new Map();
    #vacancy = element('li', 'No leader', { class: 'vacancy' });
    #view = { members: [] };
    #drawing = '';

    /** @param change the handler for a member's button */
    constructor(change) {
        this.change = change;
        new ResizeObserver(() => this.#drawLines()).observe(byId('members'));
    }

    show(view) {
        if (!view.members) return;
        this.#view = view;
        const others = view.members.filter((member) => !member.leads);
        const isAlone = !view.members.some((member) => member.isListed);
        const first = view.leader ? this.#card(view.leader) : this.#vacancy;
        const cards = others.map((member) => this.#card(member));
        arrange(byId('members'), isAlone ? cards : [first, ...cards]);
        // The leader's card spans the rows of all the others.
        first.style.gridRow = `1 / span ${Math.max(1, others.length)}`;
        byId('members').classList.toggle('alone', isAlone || others.length === 0);
        this.#drawLines();
    }

    #card(member) {
        let card = this.#cards.get(member.node_id);
        if (!card) {
            card = fromTemplate('member-template');
            card.querySelector('button').addEventListener('click', () => this.change(card.member));
            this.#cards.set(member.node_id, card);
        }
        card.member = member;
        const { text, isTrouble } = condition(member, this.#view);
        const isFollower = member.isListed && !member.leads;
        const free = member.metrics?.get('vikdb_disk_free_bytes');
        fill(card, {
            name: member.node_id,
            role: roleOf(member, this.#view),
            condition: isFollower || isTrouble ? text : null,
            contact: isFollower ? lastContact(member) : null,
            lag: isFollower && !member.status?.halted ? told(member.lag, whole) : null,
            disk: may('metrics') ? told(isMeasured(free) ? free : undefined, size) : null,
            address: member.api_address ?? null,
        });
        const link = card.querySelector('a');
        if (/^https?:/.test(member.api_url)) link.href = `${member.api_url}/ui`;
        card.style.gridRow = '';
        card.classList.toggle('leads', member.leads);
        card.classList.toggle('past', member.leads && !isLeading(member));
        card.classList.toggle('trouble', isTrouble === true);
        card.querySelector('button').hidden = !member.isListed;
        card.querySelector('button').setAttribute('aria-label', `Change ${member.node_id}`);
        return card;
    }

    #drawLines() {
        const leader = this.#view.leader && this.#cards.get(this.#view.leader.node_id);
        const lines = [];
        for (const member of leader ? this.#view.members : []) {
            const card = this.#cards.get(member.node_id);
            if (card === leader) continue;
            const path = lineBetween(leader, card);
            const isLive = isLeading(this.#view.leader) && isHeard(member);
            const state = isLive ? '' : isCutOff(member, this.#view) ? ' lost' : ' past';
            lines.push([`line${state}`, path], [`arrow${state}`, arrowAt(card)]);
            if (isLive) lines.push(['flow', path]);
        }
        // Replacing the elements would restart their animation.
        const drawing = lines.join();
        if (drawing === this.#drawing) return;
        this.#drawing = drawing;
        byId('lines').replaceChildren(...lines.map(([kind, path]) => shape(kind, path)));
    }
}

function roleOf(member, view) {
    if (member.leads) return isLeading(member) ? 'Leader' : 'Last known leader';
    const isFollowing = isLeading(view.leader) && isHeard(member);
    return member.role === 'voter' && isFollowing ? 'Follower' : roles[member.role];
}

/** Formats a value that may be unknown. */
const told = (value, inWords) => value === undefined ? 'unknown' : inWords(value);

/** When the leader last heard from the member. A new leader may know only a lower bound. */
function lastContact({ contact, silence }) {
    if (contact === undefined && silence >= 1000) return `> ${duration(Math.floor(silence / 1000))} ago`;
    return told(contact, (time) => `${duration(time / 1000)} ago`);
}

/** A curve to a card on the right, or around a corner to one below. */
function lineBetween(leader, card) {
    const y = card.offsetTop + card.offsetHeight / 2;
    const end = card.offsetLeft - 6;
    const right = leader.offsetLeft + leader.offsetWidth;
    if (end > right) {
        const middle = (right + end) / 2;
        const start = leader.offsetTop + leader.offsetHeight / 2;
        return `M${right} ${start}C${middle} ${start} ${middle} ${y} ${end} ${y}`;
    }
    const x = leader.offsetLeft + 12;
    return `M${x} ${leader.offsetTop + leader.offsetHeight}V${y - 10}Q${x} ${y} ${x + 10} ${y}H${end}`;
}

const arrowAt = (card) => `M${card.offsetLeft - 1} ${card.offsetTop + card.offsetHeight / 2}l-8 -4v8z`;

function shape(kind, path) {
    const made = document.createElementNS('http://www.w3.org/2000/svg', 'path');
    made.setAttribute('d', path);
    made.setAttribute('class', kind);
    return made;
}
