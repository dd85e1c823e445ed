import { fromBase64, fromHex, textOf, toBase64, toHex, utf8 } from './bytes.js';

/**
 * The formats in which a text field can show a value. `show` returns null for bytes that the format cannot represent;
 * `read` may throw a SyntaxError.
 */
export const formats = {
    text: { show: textOf, read: utf8 },
    json: {
        show: (bytes) => {
            const text = textOf(bytes);
            return text !== null && isJSON(text) ? indented(text) : null;
        },
        // Compact JSON stays compact, although it is displayed indented.
        read: (text, before) => utf8(isJSON(text) && isCompact(before) ? compact(text) : text),
    },
    hex: { show: toHex, read: fromHex },
    base64: { show: (bytes) => toBase64(bytes).replace(/.{76}(?=.)/g, '$&\n'), read: fromBase64 },
};

/** The most readable format for these bytes. */
export function bestFormat(bytes) {
    const text = textOf(bytes);
    if (text === null || /[\0-\x08\x0e-\x1f]/.test(text)) return 'hex';
    return /^\s*[[{]/.test(text) && isJSON(text) ? 'json' : 'text';
}

export function isJSON(text) {
    try {
        JSON.parse(text);
        return true;
    } catch {
        return false;
    }
}

// JSON.stringify would round long numbers and drop duplicate names, so only the whitespace is changed.
const tokens = (text) => text.match(/"(?:[^"\\]|\\.)*"|[[\]{},:]|[^\s[\]{},:"]+/g);

const compact = (text) => tokens(text).join('');

function isCompact(bytes) {
    const text = textOf(bytes);
    return text !== null && isJSON(text) && compact(text) === text;
}

function indented(text) {
    let depth = 0;
    let result = '';
    let last = '';
    const newLine = () => `\n${'  '.repeat(depth)}`;
    for (const token of tokens(text)) {
        const closes = token === '}' || token === ']';
        if (closes) depth -= 1;
        if (closes ? !'{['.includes(last) : last !== '' && '{[,'.includes(last)) result += newLine();
        result += token === ':' ? ': ' : token;
        if (token === '{' || token === '[') depth += 1;
        last = token;
    }
    return result;
}
