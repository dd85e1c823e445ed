// @ts-check
import { escaped, unescaped } from './bytes.js';
import { element, required } from './dom.js';

const slash = '/'.charCodeAt(0);
const empty = new Uint8Array();

/** @typedef {{ prefix: Uint8Array, key: Uint8Array }} Address a listed prefix, and the open key unless it is empty */

/** @param {Address} address */
function fragmentOf({ prefix, key }) {
    const encoded = (/** @type {Uint8Array} */ bytes) => encodeURIComponent(escaped(bytes)).replaceAll('%2F', '/');
    return `#keys?prefix=${encoded(prefix)}${key.length > 0 ? `&key=${encoded(key)}` : ''}`;
}

/** @returns {Address | null} null if the URL points to a section, or is malformed */
export function currentAddress() {
    if (location.hash !== '' && !location.hash.startsWith('#keys?')) return null;
    const parameters = new URLSearchParams(location.hash.slice('#keys?'.length));
    try {
        return { prefix: unescaped(parameters.get('prefix') ?? ''), key: unescaped(parameters.get('key') ?? '') };
    } catch {
        return null;
    }
}

/**
 * Adds an entry to the browser's history, unless the URL has this address already.
 *
 * @param {Address} address
 */
export function visit(address) {
    const fragment = fragmentOf(address);
    const current = currentAddress() ?? { prefix: empty, key: empty };
    if (fragment !== fragmentOf(current)) history.pushState(null, '', fragment);
}

/**
 * The folder directly below `prefix` that holds `key`; null if the key is not in one.
 *
 * @param {Uint8Array} key
 * @param {Uint8Array} prefix
 */
export function folderOf(key, prefix) {
    const end = key.indexOf(slash, prefix.length);
    return end < 0 ? null : key.subarray(0, end + 1);
}

/** @param {Uint8Array} prefix */
export function showBreadcrumbs(prefix) {
    const links = [element('a', 'All keys', { href: fragmentOf({ prefix: empty, key: empty }) })];
    for (let start = 0; start < prefix.length;) {
        const folder = folderOf(prefix, prefix.subarray(0, start)) ?? prefix;
        links.push(element('a', escaped(folder.subarray(start)), { href: fragmentOf({ prefix: folder, key: empty }) }));
        start = folder.length;
    }
    links[links.length - 1].setAttribute('aria-current', 'location');
    const place = required('breadcrumbs');
    const hadFocus = place.contains(document.activeElement);
    place.replaceChildren(...links);
    if (hadFocus) links[links.length - 1].focus({ preventScroll: true });
}
