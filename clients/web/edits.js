// @ts-check

/**
 * Replaces the old items from `oldStart` up to `oldEnd` with the new ones from `newStart` up to `newEnd`.
 *
 * @typedef {{ oldStart: number, oldEnd: number, newStart: number, newEnd: number }} Edit
 * @typedef {{ old: Int32Array, current: Int32Array, maxDistance: number, stepsLeft: number }} Comparison
 */

/** The time of a search is limited to this many steps, so that it is linear in the length of the input. */
const stepsPerItem = 20;
const stepsPerSearch = 100_000;

/**
 * The edits that turn one sequence into another, in order. They are as short as possible unless that is too expensive
 * to find.
 *
 * @param {string[]} oldItems
 * @param {string[]} newItems
 * @param {number} maxDistance the most insertions and removals to search for; time and memory are quadratic in it
 * @returns {Edit[]}
 */
export function editsBetween(oldItems, newItems, maxDistance = 1000) {
    // Numbers take the same time to compare however long the items are.
    /** @type {Map<string, number>} */
    const numbers = new Map();
    /** @param {string} item */
    const numberOf = (item) => {
        if (!numbers.has(item)) numbers.set(item, numbers.size);
        return numbers.get(item) ?? 0;
    };
    const old = new Int32Array(oldItems.map(numberOf));
    const current = new Int32Array(newItems.map(numberOf));
    const stepsLeft = stepsPerSearch + stepsPerItem * (old.length + current.length);

    const whole = { oldStart: 0, oldEnd: old.length, newStart: 0, newEnd: current.length };
    const shortest = shortestEdits({ old, current, maxDistance, stepsLeft }, whole);
    if (shortest) return shortest;
    const comparison = { old, current, maxDistance, stepsLeft };
    return gapsBetweenUniqueItems(old, current)
        .flatMap((gap) => shortestEdits(comparison, gap) ?? [trimmed(comparison, gap)]);
}

/**
 * Leaves out the items that both sides of an edit start or end with.
 *
 * @param {Comparison} comparison
 * @param {Edit} edit
 * @returns {Edit}
 */
function trimmed({ old, current }, { oldStart, oldEnd, newStart, newEnd }) {
    while (oldStart < oldEnd && newStart < newEnd && old[oldStart] === current[newStart]) {
        oldStart += 1;
        newStart += 1;
    }
    while (oldStart < oldEnd && newStart < newEnd && old[oldEnd - 1] === current[newEnd - 1]) {
        oldEnd -= 1;
        newEnd -= 1;
    }
    return { oldStart, oldEnd, newStart, newEnd };
}

/**
 * Myers's algorithm. A path lies on diagonal d if it has passed d more old items than new ones.
 *
 * @param {Comparison} comparison
 * @param {Edit} range the parts to compare
 * @returns {Edit[] | null} null if the search is too expensive
 */
function shortestEdits(comparison, range) {
    const part = trimmed(comparison, range);
    const old = comparison.old.subarray(part.oldStart, part.oldEnd);
    const current = comparison.current.subarray(part.newStart, part.newEnd);
    if (old.length === 0 && current.length === 0) return [];
    if (old.length === 0 || current.length === 0) return [part];

    // `rounds[n][n + d]` is the furthest old position on diagonal d after n insertions and removals.
    /** @type {Int32Array[]} */
    const rounds = [];
    for (let distance = 0; distance <= comparison.maxDistance; distance += 1) {
        const furthest = new Int32Array(2 * distance + 1);
        rounds.push(furthest);
        for (let diagonal = -distance; diagonal <= distance; diagonal += 2) {
            const start = distance === 0 ? 0 : lastStep(rounds, distance, diagonal).oldEnd;
            let end = start;
            while (end < old.length && old[end] === current[end - diagonal]) end += 1;
            furthest[distance + diagonal] = end;
            if (end === old.length && end - diagonal === current.length) return pathTo(diagonal, rounds, part);
            comparison.stepsLeft -= 1 + end - start;
            if (comparison.stepsLeft < 0) return null;
        }
    }
    return null;
}

/**
 * The insertion or removal with which the best path of this distance arrives on a diagonal.
 *
 * @param {Int32Array[]} rounds
 * @param {number} distance at least 1
 * @param {number} diagonal
 * @returns {Edit}
 */
function lastStep(rounds, distance, diagonal) {
    const previous = rounds[distance - 1];
    const beforeRemoval = diagonal > -distance ? previous[distance + diagonal - 2] : -1;
    const beforeInsertion = diagonal < distance ? previous[distance + diagonal] : -1;
    const isInsertion = beforeInsertion > beforeRemoval;
    const oldStart = isInsertion ? beforeInsertion : beforeRemoval;
    const oldEnd = isInsertion ? oldStart : oldStart + 1;
    const newEnd = oldEnd - diagonal;
    return { oldStart, oldEnd, newStart: isInsertion ? newEnd - 1 : newEnd, newEnd };
}

/**
 * Follows the path that ends on a diagonal back to its start, and joins adjacent steps.
 *
 * @param {number} diagonal
 * @param {Int32Array[]} rounds
 * @param {Edit} part the range in which the rounds count positions
 */
function pathTo(diagonal, rounds, part) {
    /** @type {Edit[]} */
    const edits = [];
    for (let distance = rounds.length - 1; distance > 0; distance -= 1) {
        const step = lastStep(rounds, distance, diagonal);
        diagonal = step.oldStart - step.newStart;
        const oldEnd = part.oldStart + step.oldEnd;
        const newEnd = part.newStart + step.newEnd;
        const later = edits.at(-1)?.oldStart === oldEnd ? edits.pop() : undefined;
        edits.push({
            oldStart: part.oldStart + step.oldStart,
            oldEnd: later?.oldEnd ?? oldEnd,
            newStart: part.newStart + step.newStart,
            newEnd: later?.newEnd ?? newEnd,
        });
    }
    return edits.reverse();
}

/**
 * Divides a comparison at items that occur once on each side, as a patience diff does.
 *
 * @param {Int32Array} old
 * @param {Int32Array} current
 * @returns {Edit[]}
 */
function gapsBetweenUniqueItems(old, current) {
    const newPositions = positionsOfUniqueItems(current);
    /** @typedef {{ oldPosition: number, newPosition: number, previous?: Match }} Match */
    // `chains[n]` is the match with the lowest new position that ends an ascending chain of n + 1 matches.
    /** @type {Match[]} */
    const chains = [];
    for (const [item, oldPosition] of positionsOfUniqueItems(old)) {
        const newPosition = newPositions.get(item);
        if (newPosition === undefined) continue;
        let low = 0;
        let high = chains.length;
        while (low < high) {
            const middle = Math.floor((low + high) / 2);
            if (chains[middle].newPosition < newPosition) low = middle + 1;
            else high = middle;
        }
        chains[low] = { oldPosition, newPosition, previous: chains[low - 1] };
    }

    const gaps = [];
    let oldEnd = old.length;
    let newEnd = current.length;
    for (let match = chains.at(-1); match; match = match.previous) {
        gaps.push({ oldStart: match.oldPosition + 1, oldEnd, newStart: match.newPosition + 1, newEnd });
        oldEnd = match.oldPosition;
        newEnd = match.newPosition;
    }
    gaps.push({ oldStart: 0, oldEnd, newStart: 0, newEnd });
    return gaps.reverse();
}

/**
 * @param {Int32Array} items
 * @returns {Map<number, number>} in the order of the positions
 */
function positionsOfUniqueItems(items) {
    const positions = new Map();
    const repeated = new Set();
    items.forEach((item, position) => positions.has(item) ? repeated.add(item) : positions.set(item, position));
    for (const item of repeated) positions.delete(item);
    return positions;
}
