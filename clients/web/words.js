const numbers = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const digits = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });

/** A whole number, with commas. */
export const whole = (number) => numbers.format(number);

/** A per-second rate, which may be fractional. */
export const rate = (number) => number < 10 ? digits.format(number) : whole(number);

/** `1 entry`, `2 entries`. */
export const count = (number, one, many = `${one}s`) => `${whole(number)} ${number === 1 ? one : many}`;

/** A key's `created` and `writes`, which some watch events lack. */
export const history = ({ created, writes }) => writes ? `${count(writes, 'write')} since version ${created}` : '';

/** A duration in a suitable unit, to three significant digits. */
export function duration(seconds) {
    if (seconds < 0.001) return `${digits.format(seconds * 1e6)} µs`;
    if (seconds < 1) return `${digits.format(seconds * 1e3)} ms`;
    return seconds < 120 ? `${digits.format(seconds)} s` : `${whole(seconds / 60)} min`;
}

/** A size in a suitable unit, to three significant digits. */
export function size(bytes) {
    const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'];
    let unit = 0;
    while (bytes >= 1024 && unit < units.length - 1) {
        bytes /= 1024;
        unit += 1;
    }
    return unit === 0 ? count(bytes, 'byte') : `${digits.format(bytes)} ${units[unit]}`;
}

/** Turns a node's error message into a sentence. */
export const sentence = (cause) => `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.`;

/** `a`, `a and b`, `a, b and c`. */
export const list = (words) => new Intl.ListFormat('en-GB').format(words);
