import { isEnforced } from './access.js';
import { json } from './api.js';
import { byId, element, fill, notify, warn } from './dom.js';
import { sentence } from './words.js';

/** Opens the dialog for adding a member. */
export function addMember() {
    open(byId('add'), (fields) => ({
        method: 'POST', path: 'cluster/members',
        body: { node_id: fields.get('node_id'), address: fields.get('address'), voter: fields.get('role') === 'voter' },
    }));
}

/** Opens the dialog with the actions available for a member. */
export function changeMember(member) {
    const choices = choicesFor(member);
    const dialog = byId('change');
    fill(dialog, { name: member.node_id });
    byId('change-title').textContent = `Change ${member.node_id}`;
    const labels = choices.map(({ text, isRemoval }, place) => {
        const label = element('label');
        const choice = element('input', '', { type: 'radio', name: 'choice', value: place });
        choice.defaultChecked = place === 0;
        label.append(choice, ` ${text}`);
        label.classList.toggle('danger', isRemoval === true);
        return label;
    });
    dialog.querySelector('fieldset').replaceChildren(dialog.querySelector('legend'), ...labels);
    const form = dialog.querySelector('form');
    const chosen = () => choices[new FormData(form).get('choice')];
    form.onchange = () => {
        const { isRemoval, button } = chosen();
        byId('confirmation').hidden = !isRemoval;
        form.querySelector('.main').textContent = button;
        form.querySelector('.main').classList.toggle('danger', isRemoval === true);
    };
    open(dialog, (fields) => {
        const choice = chosen();
        if (choice.isRemoval && fields.get('name') !== member.node_id) {
            throw new SyntaxError(`type ${member.node_id} to confirm`);
        }
        return choice;
    });
    form.onchange();
}

function choicesFor(member) {
    const path = `cluster/members/${encodeURIComponent(member.node_id)}`;
    const removal = {
        text: 'Remove it from the cluster', button: `Remove ${member.node_id}`, isRemoval: true, method: 'DELETE', path,
    };
    const transfer = { button: 'Change the leader', method: 'POST', path: 'cluster/leader' };
    if (member.leads) return [{ ...transfer, text: 'Transfer leadership to another voter' }, removal];
    if (member.role === 'voter') {
        return [{ ...transfer, text: 'Make it the leader', body: { node_id: member.node_id } }, removal];
    }
    const promotion = { method: 'POST', path: `${path}/promote` };
    return [{ ...promotion, text: 'Make it a voter', button: 'Make it a voter' }, removal];
}

/**
 * Opens a dialog whose form sends a request. The dialog closes when the request succeeds.
 *
 * @param requestOf builds the request from the form data, or throws a SyntaxError
 */
function open(dialog, requestOf) {
    const form = dialog.querySelector('form');
    const notice = dialog.querySelector('.notice');
    form.reset();
    notify(notice, '');
    dialog.querySelector('[data-close]').onclick = () => dialog.close();
    form.onsubmit = async (event) => {
        event.preventDefault();
        const button = form.querySelector('.main');
        button.disabled = true;
        try {
            const { method, path, body } = requestOf(new FormData(form));
            await json(`${path}?forward=true`, { method, body });
            dialog.close();
        } catch (failure) {
            warn(notice, sentence(failure.message) + (failure.status === 403 && !isEnforced() ? whereItWorks() : ''));
        } finally {
            button.disabled = false;
        }
    };
    dialog.showModal();
}

/** Explains how to get admin access through an SSH tunnel to the node's machine. */
function whereItWorks() {
    const port = location.port || (location.protocol === 'https:' ? 443 : 80);
    return `\nTo connect from the node's own machine, use an SSH tunnel:\n`
        + `ssh -L ${port}:localhost:${port} ${location.hostname}\nThen open ${location.protocol}//localhost:${port}/ui`;
}
