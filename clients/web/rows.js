import { areEqual, comesBefore, escaped, toPath } from './bytes.js';
import { byId, element } from './dom.js';
import { Expiry, keepCurrent } from './expiry.js';
import { history } from './words.js';

const list = byId('list');

/** The listed keys, one per row, in key order. The list is a single tab stop; the arrow keys move within it. */
export class Rows {
    #keys = [];
    #marked;
    /** @type {WeakMap<Element, Expiry>} by row */
    #expiries = new WeakMap();

    /** @param chosen is called with the key that the user chooses, and whether it is a folder */
    constructor(chosen) {
        this.chosen = chosen;
        list.addEventListener('keydown', moveFocus);
        list.addEventListener('focusin', ({ target }) => this.#letTabReach(target));
        keepCurrent(list, () => Array.from(list.children, (row) => this.#expiries.get(row)));
    }

    get count() {
        return this.#keys.length;
    }

    /** Replaces all rows with these keys and their value previews. */
    replace(items) {
        const focused = list.contains(document.activeElement) && document.activeElement.dataset.key;
        this.#keys = items.map(({ key }) => key);
        list.replaceChildren(...items.map((item) => this.#row(item)));
        this.#letTabReach(list.querySelector('[aria-current]') ?? list.querySelector('button'));
        if (focused) keepFocus(list.querySelector(`[data-key="${focused}"]`) ?? list.querySelector('button'));
    }

    /** Appends keys that sort after those already listed. */
    append(items) {
        this.#keys.push(...items.map(({ key }) => key));
        const rows = items.map((item) => this.#row(item));
        list.append(...rows);
        rows[0]?.firstElementChild.focus();
    }

    /** Shows that a key has a new value. */
    put(item) {
        const place = this.#placeOf(item.key);
        const row = list.children[place];
        if (this.#isAt(place, item.key)) {
            if (item.isFolder) return;
            row.querySelector('span + span').textContent = item.text;
            row.firstElementChild.title = history(item.state);
            this.#expiries.get(row).show(item.key, {});
            return;
        }
        this.#keys.splice(place, 0, item.key);
        list.insertBefore(this.#row(item), row ?? null);
        if (this.count === 1) this.#letTabReach(list.querySelector('button'));
    }

    delete(key) {
        const place = this.#placeOf(key);
        if (!this.#isAt(place, key)) return;
        const row = list.children[place];
        const button = row.firstElementChild;
        const neighbour = (row.nextElementSibling ?? row.previousElementSibling)?.firstElementChild;
        if (button.tabIndex === 0) this.#letTabReach(neighbour);
        if (button === document.activeElement) keepFocus(neighbour);
        this.#keys.splice(place, 1);
        row.remove();
    }

    /** Marks the key that is open. */
    mark(key) {
        this.#marked = key && toPath(key);
        for (const { firstElementChild: button } of list.children) this.#showMark(button);
    }

    #showMark(button) {
        if (button.dataset.key === this.#marked) button.setAttribute('aria-current', 'true');
        else button.removeAttribute('aria-current');
    }

    #letTabReach(chosen) {
        for (const { firstElementChild: button } of list.children) button.tabIndex = button === chosen ? 0 : -1;
    }

    /** The position of a key, or its insertion point. */
    #placeOf(key) {
        let [first, end] = [0, this.count];
        while (first < end) {
            const middle = Math.floor((first + end) / 2);
            if (comesBefore(this.#keys[middle], key)) first = middle + 1;
            else end = middle;
        }
        return first;
    }

    #isAt(place, key) {
        return place < this.count && areEqual(this.#keys[place], key);
    }

    #row({ key, text, isFolder = false, state = isFolder ? { version: null } : {} }) {
        const expiry = new Expiry(element('small'));
        expiry.show(key, state);
        const button = element('button', '', { 'type': 'button', 'data-key': toPath(key), 'tabindex': -1 });
        button.title = history(state);
        button.append(nameOf(key), element('span', text), expiry.element);
        button.addEventListener('click', () => this.chosen(key, isFolder));
        button.classList.toggle('folder', isFolder);
        this.#showMark(button);
        const row = element('li');
        row.append(button);
        this.#expiries.set(row, expiry);
        return row;
    }
}

/** The page explains escapes only while it shows a name that has one. */
export function nameOf(key) {
    const name = element('span', escaped(key));
    name.classList.toggle('escaped', name.textContent.includes('\\'));
    return name;
}

/** Moves the focus after rows change, without scrolling, since the user may be looking elsewhere. */
const keepFocus = (button) => button?.focus({ preventScroll: true });

function moveFocus(event) {
    const row = event.target.closest('li');
    const target = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key];
    if (!target) return;
    event.preventDefault();
    target.firstElementChild.focus();
}
