import { Access } from './access.js';
import { currentAddress, visit } from './address.js';
import { credentials } from './api.js';
import { areEqual } from './bytes.js';
import { Changes } from './changes.js';
import { look } from './cluster.js';
import { Curves } from './curves.js';
import { diagnose } from './diagnosis.js';
import { byId, element, fill, isVisible } from './dom.js';
import { Editor } from './editor.js';
import { FolderActions } from './folder.js';
import { reachOf } from './history-dialog.js';
import { KeyList } from './keys.js';
import { Search } from './search.js';
import { LeaseList } from './leases.js';
import { addMember, changeMember } from './operations.js';
import { Picture } from './picture.js';
import { readUpToDate } from './reads.js';
import { duration, whole } from './words.js';

const period = 2000;

/** While the page catches up with its URL, it must not add entries to the browser's history. */
let isFollowingURL = true;

const picture = new Picture(changeMember);
const curves = new Curves();
const keys = new KeyList({
    chosen: (key) => editor.open(key),
    listed: (prefix, index) => changes.follow(prefix, index),
    refused: () => changes.suspend(),
    moved: () => {
        folder.show(keys.prefix);
        recordAddress();
    },
});
const editor = new Editor({
    opened: (key) => {
        keys.mark(key);
        recordAddress();
    },
    written: () => keys.refresh(),
    leaseChosen: (id) => leases.reveal(id),
});
const folder = new FolderActions({
    written: () => keys.refresh(),
    historyChosen: async (key) => {
        await editor.open(key);
        if (areEqual(editor.key, key)) editor.showHistory();
    },
});
const reveal = async (key) => {
    await editor.open(key);
    byId('editor').scrollIntoView({ block: 'nearest' });
    byId('key').focus({ preventScroll: true });
};
const leases = new LeaseList(reveal);
const search = new Search(reveal);
const changes = new Changes(keys);
const access = new Access(() => {
    changes.suspend();
    // A link to a key can only be followed once there is a token.
    const linked = editor.key.length === 0 ? currentAddress()?.key : undefined;
    keys.restart();
    search.clear();
    leases.restart();
    editor.showRights();
    if (linked?.length > 0) editor.open(linked);
});

byId('add-member').addEventListener('click', addMember);
byId('new-key').addEventListener('click', () => {
    // The list may show the keys that begin with a part of a name.
    const folder = keys.prefix.slice(0, keys.prefix.lastIndexOf('/'.charCodeAt(0)) + 1);
    editor.open(undefined, folder);
});
addEventListener('hashchange', followURL);
followURL();
if (!currentAddress()) keys.list(keys.prefix);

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

async function followURL() {
    const address = currentAddress();
    isFollowingURL = address !== null;
    if (!address) return;
    keys.list(address.prefix);
    if (address.key.length === 0) {
        if (editor.key.length > 0) editor.close();
    } else if (!areEqual(address.key, editor.key)) {
        await editor.open(address.key);
    }
    if (location.hash) byId('keys').scrollIntoView();
    isFollowingURL = false;
}

function recordAddress() {
    if (!isFollowingURL) visit({ prefix: keys.prefix, key: editor.key });
}

function archiveText({ index, lag_seconds, full_backup_age_seconds }) {
    if (index === 0) return 'The archive has lost files';
    const lag = lag_seconds > 0 ? `, ${duration(lag_seconds)} behind` : '';
    const age = full_backup_age_seconds;
    const backup = age === undefined ? '' : `; its newest full backup is ${duration(age)} old`;
    return `Archived up to version ${whole(index)}${lag}${backup}`;
}

function copiesText({ summary, age_seconds }) {
    const age = age_seconds === undefined ? '' : `; last complete check ${duration(age_seconds)} ago`;
    return `Copies: ${summary}${age}`;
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
    byId('reach').textContent = status.history ? reachOf(status.history) : '';
    byId('archive').textContent = view.archive ? archiveText(view.archive) : '';
    byId('copies').textContent = view.copies ? copiesText(view.copies) : '';
    byId('served').textContent = `served by ${status.node_id ?? location.host}`;
    byId('facts').textContent = status.replication
        ? `term ${whole(status.term)}, version ${whole(status.commit_index)}` : '';
}
