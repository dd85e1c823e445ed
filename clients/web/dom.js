/** The element with this id. */
export const byId = (id) => document.getElementById(id);

/** The same for an element that the page is known to have. */
export const required = (id) => /** @type {HTMLElement} */ (byId(id));

/** A new element with text and attributes; text never becomes markup. */
export function element(name, text = '', attributes = {}) {
    const made = document.createElement(name);
    made.textContent = text;
    for (const [attribute, value] of Object.entries(attributes)) made.setAttribute(attribute, value);
    return made;
}

/** A copy of the only element in a template. */
export const fromTemplate = (id) => byId(id).content.firstElementChild.cloneNode(true);

/**
 * Sets the text of elements by their `data-field`. Unchanged text is left alone, so that screen readers announce only
 * changes. A null text hides its element, along with its `dt` if it has one.
 */
export function fill(parent, texts) {
    for (const [field, text] of Object.entries(texts)) {
        const target = parent.querySelector(`[data-field="${field}"]`);
        if (target.textContent !== (text ?? '')) target.textContent = text ?? '';
        (target.closest('dl > div') ?? target).hidden = text === null;
    }
}

/** Replaces the children of `parent` with `children`, in order, preserving focus. */
export function arrange(parent, children) {
    const focused = document.activeElement;
    children.forEach((child, place) => {
        if (parent.children[place] !== child) parent.insertBefore(child, parent.children[place] ?? null);
    });
    while (parent.children.length > children.length) parent.lastElementChild.remove();
    if (focused !== document.activeElement && parent.contains(focused)) focused.focus();
}

/** Shows a notice, or hides it if `text` is empty. */
export function notify(place, text) {
    place.hidden = text === '';
    place.removeAttribute('data-kind');
    place.replaceChildren(element('p', text));
}

/** Shows a warning with buttons; `actions` lists their labels and handlers. */
export function warn(place, text, actions = []) {
    place.hidden = false;
    place.dataset.kind = 'poor';
    place.replaceChildren(element('p', text));
    for (const [label, run] of actions) {
        const button = element('button', label, { type: 'button' });
        button.addEventListener('click', run);
        place.append(button);
    }
}

/** Resolves once the page is visible. */
export function isVisible() {
    return new Promise((resolve) => {
        if (!document.hidden) resolve();
        else document.addEventListener('visibilitychange', () => resolve(), { once: true });
    });
}
