const encoder = new TextEncoder();
// A byte order mark is part of the value.
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export const utf8 = (text) => encoder.encode(text);

/** Decodes UTF-8; returns null if the bytes are invalid. */
export function textOf(bytes) {
    try {
        return decoder.decode(bytes);
    } catch {
        return null;
    }
}

export function areEqual(one, other) {
    return one.length === other.length && one.every((byte, place) => byte === other[place]);
}

/** Whether `one` sorts before `other` in the store's key order. */
export function comesBefore(one, other) {
    const place = one.findIndex((byte, place) => byte !== other[place]);
    return place < 0 ? one.length < other.length : one[place] < other[place];
}

export function toBase64(bytes) {
    let characters = '';
    // More arguments than this overflow the stack of some browsers.
    for (let start = 0; start < bytes.length; start += 8192) {
        characters += String.fromCharCode(...bytes.subarray(start, start + 8192));
    }
    return btoa(characters);
}

/** URL-safe Base64, for a path or a query. */
export const toPath = (bytes) => toBase64(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/** @throws {SyntaxError} */
export function fromBase64(text) {
    try {
        return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
    } catch {
        throw new SyntaxError('This is not valid Base64.');
    }
}

const hexOf = (byte) => byte.toString(16).padStart(2, '0');

/** Hex digits, sixteen bytes per line. */
export function toHex(bytes) {
    const lines = [];
    for (let start = 0; start < bytes.length; start += 16) {
        lines.push(Array.from(bytes.subarray(start, start + 16), hexOf).join(' '));
    }
    return lines.join('\n');
}

/** @throws {SyntaxError} */
export function fromHex(text) {
    const digits = text.replace(/\s/g, '');
    if (digits.length % 2 > 0 || /[^0-9a-f]/i.test(digits)) {
        throw new SyntaxError('This is not valid hex: use two digits per byte, 0 to 9 and a to f.');
    }
    return Uint8Array.from(digits.match(/../g) ?? [], (byte) => parseInt(byte, 16));
}

/**
 * Matches a UTF-8 sequence or a single byte, in a string with one character per byte. Skips the characters that never
 * need escaping, which is most of ASCII.
 */
const sequences = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -[\]-~]/g;

/** Invisible or misleading characters: controls, directional marks, and whitespace other than a plain space. */
const unseen = /[\p{C}\p{Zl}\p{Zp}]|(?! )\p{Zs}/u;

/** Formats bytes as one line of text, with non-text bytes written like `\xFF`. ``unescaped`` is the inverse. */
export function escaped(bytes) {
    return String.fromCharCode(...bytes).replace(sequences, (sequence) => {
        const own = Uint8Array.from(sequence, (byte) => byte.charCodeAt(0));
        // Decoding a lone non-ASCII byte is slow, because the decoder throws.
        const character = own.length > 1 || own[0] < 0x80 ? textOf(own) : null;
        if (character === '\\') return '\\\\';
        if (character !== null && !unseen.test(character)) return character;
        return Array.from(own, (byte) => `\\x${hexOf(byte).toUpperCase()}`).join('');
    }).replace(/^ | $/g, '\\x20');
}

/** The first 120 bytes of a Base64 value, as one line of text. */
export const preview = (value) => escaped(fromBase64(value.slice(0, 160)));

/** @throws {SyntaxError} */
export function unescaped(text) {
    const bytes = [];
    for (const [piece, byte] of text.matchAll(/\\x([0-9a-f]{2})|\\\\|[^\\]+|\\/gi)) {
        if (piece === '\\') {
            throw new SyntaxError('A backslash must be followed by x and two hex digits, or by another backslash.');
        }
        if (byte) bytes.push(parseInt(byte, 16));
        else for (const one of utf8(piece === '\\\\' ? '\\' : piece)) bytes.push(one);
    }
    return Uint8Array.from(bytes);
}
