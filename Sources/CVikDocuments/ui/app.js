import { Access } from './access.js';
import { credentials } from './api.js';
import { Changes } from './changes.js';
import { look } from './cluster.js';
import { Curves } from './curves.js';
import { diagnose } from './diagnosis.js';
import { byId, element, fill, isVisible } from './dom.js';
import { Editor } from './editor.js';
import { KeyList } from './keys.js';
import { LeaseList } from './leases.js';
import { addMember, changeMember } from './operations.js';
import { Picture } from './picture.js';
import { readUpToDate } from './reads.js';
import { whole } from './words.js';

const period = 2000;

const picture = new Picture(changeMember);
const curves = new Curves();
const keys = new KeyList({
    chosen: (key) => editor.open(key),
    listed: (prefix, index) => changes.follow(prefix, index),
    refused: () => changes.suspend(),
});
const editor = new Editor({
    opened: (key) => keys.mark(key),
    written: () => keys.refresh(),
    leaseChosen: (id) => leases.reveal(id),
});
const leases = new LeaseList(async (key) => {
    await editor.open(key);
    byId('editor').scrollIntoView({ block: 'nearest' });
    byId('key').focus({ preventScroll: true });
});
const changes = new Changes(keys);
const access = new Access(() => {
    changes.suspend();
    keys.restart();
    leases.restart();
    editor.showRights();
});

byId('add-member').addEventListener('click', addMember);
byId('new-key').addEventListener('click', () => editor.open());
keys.refresh();

let view = {};
for (;;) {
    const began = Date.now();
    const [seen] = await Promise.all([look(view), access.refresh()]);
    // A rejected request says nothing about the cluster's health.
    if (!credentials.isRejected && seen.failure?.code !== 'unauthorized') {
        view = seen;
        show(view);
    }
    await new Promise((resolve) => setTimeout(resolve, period - (Date.now() - began)));
    await access.isGranted();
    await isVisible();
}

function show(view) {
    const { kind, level, title, problems, works } = diagnose(view);
    byId('verdict').hidden = false;
    byId('verdict').dataset.kind = kind;
    fill(byId('verdict'), { level, title, works });
    const list = byId('verdict').querySelector('ul');
    if (list.textContent !== problems.join('')) list.replaceChildren(...problems.map((text) => element('li', text)));
    document.title = `${kind === 'good' ? '' : `${level}: `}${view.status?.node_id ?? location.host} – VikDB`;

    picture.show(view);
    if (view.failure) return;
    curves.add(view);
    if (view.leader || !view.status.replication) {
        readUpToDate();
        keys.recover();
    }
    const { status } = view;
    byId('add-member').hidden = !status.members?.length;
    byId('served').textContent = `served by ${status.node_id ?? location.host}`;
    byId('facts').textContent = status.replication
        ? `term ${whole(status.term)}, ${whole(status.commit_index)} entries committed` : '';
}
