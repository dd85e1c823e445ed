import { fromBase64, fromHex, textOf, toBase64, toHex, utf8 } from './bytes.js';
import { indented, isRegularLine, onOneLineLike, withLineEndingsOf, withLineFeeds } from './layout.js';

/**
 * The formats in which a text field can show a value. `show` returns null for bytes that the format cannot represent;
 * `read` also gets the bytes and the text from before the edit, and may throw a SyntaxError.
 */
export const formats = {
    text: { show: textOf, read: (text, bytes) => utf8(withLineEndingsOf(text, textOf(bytes))) },
    json: {
        show: (bytes) => {
            const text = textOf(bytes);
            if (text === null || !isJSON(text)) return null;
            return isRegularLine(text) ? indented(text) : text;
        },
        read: (text, bytes, shown) => {
            const original = textOf(bytes);
            const wasIndented = shown !== withLineFeeds(original);
            const edited = wasIndented && isJSON(text) ? onOneLineLike(text, original) : text;
            return utf8(withLineEndingsOf(edited, original));
        },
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
