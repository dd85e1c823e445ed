// @ts-check

/** @type {Record<string, number>} */
const secondsPerUnit = { s: 1, m: 60, h: 3600, d: 86_400, w: 604_800 };

/**
 * Converts a point to a version or an RFC 3339 time, which are all that a node accepts. Any other text is left for the
 * node to reject.
 *
 * @param {string} text a version, a time, Unix seconds such as `@1767000000`, or an age such as `1h30m`
 */
export function pointOf(text) {
    if (/^@\d{1,11}$/.test(text)) return timeAt(Number(text.slice(1)));
    if (/^(\d+ ?[smhdw] ?)+$/.test(text)) {
        let age = 0;
        for (const [, number, unit] of text.matchAll(/(\d+) ?(\w)/g)) age += Number(number) * secondsPerUnit[unit];
        return timeAt(Math.max(0, Date.now() / 1000 - age));
    }
    return text.replace(/(:\d\d(?:\.\d+)?) ?([+-]\d\d):?(\d\d)$/, '$1$2:$3');
}

/** @param {string} point */
export const isVersion = (point) => /^\d+$/.test(point);

/** @param {number} unixSeconds */
const timeAt = (unixSeconds) => new Date(unixSeconds * 1000).toISOString();
