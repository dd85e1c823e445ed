// @ts-check

/** @type {Record<string, number>} */
const secondsPerUnit = { s: 1, m: 60, h: 3600, d: 86_400, w: 604_800 };

/**
 * Converts an age to an RFC 3339 time. Any other text is left for the node to read or reject.
 *
 * @param {string} text a version, a time, Unix seconds such as `@1767000000`, or an age such as `1h30m`
 */
export function pointOf(text) {
    if (!/^(\d+ ?[smhdw] ?)+$/.test(text)) return text;
    let age = 0;
    for (const [, number, unit] of text.matchAll(/(\d+) ?(\w)/g)) age += Number(number) * secondsPerUnit[unit];
    // A node rejects a fraction if the keys changed within that second, and the user has not asked for one.
    const seconds = Math.max(0, Math.floor(Date.now() / 1000) - age);
    return new Date(seconds * 1000).toISOString();
}

/** @param {string} point */
export const isVersion = (point) => /^\d+$/.test(point);
