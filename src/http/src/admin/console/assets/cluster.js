// Every broker's disks, the metadata quorum, reassignments and the balancer.

import { get, post } from './api.js';
import { badge, button, dialog, h, link, notice, patch, refresh, tabs, tiles } from './dom.js';
import { ago, big, bytes, count, percent } from './format.js';
import { usage, usedPercent, warning } from './overview.js';
import { Table } from './table.js';

const CLUSTER_TABS = { disks: 'Disks', quorum: 'Quorum', reassignments: 'Reassignments', balancer: 'Balancer' };
const DISK_TONES = { Online: 'good', Cordoned: 'warn', 'Low on space': 'warn', Full: 'bad', Offline: 'bad' };

const clusterPage = (page) =>
  ({ title: CLUSTER_TABS[page], heading: [h('div.bar', h('h1', 'Cluster')), h('nav', { 'aria-label': 'Cluster' }, tabs(CLUSTER_TABS, page))] });

export function disks() {
  const table = new Table({ name: 'disks', empty: 'No broker has described its log directories.', columns: [
    ['broker', 'Broker', '', (id) => link(`Broker ${id}`, 'broker-config', { name: id })],
    ['path', 'Directory', 'text'],
    ['state', 'State', '', (state) => badge(state, DISK_TONES[state])],
    ['replicas', 'Replicas', 'number.wide', count],
    ['size', 'Logs', 'number.wide', bytes],
    ['used', 'Disk used', '', (used) => (used == null ? '–' : usage(used))],
    ['free', 'Free', 'number', bytes],
    ['total', 'Total', 'number.wide', bytes],
  ] });
  const top = h('div');
  function show(data) {
    patch(top, data.disks.filter((dir) => dir.shortage).map(({ broker, path, shortage, advice }) =>
      warning({ message: `The log directory ${path} of broker ${broker} ${shortage}.`, advice })));
    table.show(data.disks.map((dir) => ({ ...dir, used: usedPercent(dir) })));
  }
  return { ...clusterPage('disks'), body: [top, table.node], load: () => get('disks'), show };
}

export function quorum() {
  const top = h('div');
  const table = new Table({ name: 'nodes', sort: '-role', columns: [
    ['id', 'Node', '', (id) => `Node ${id}`],
    ['role', 'Role', '', (role) => badge(role, role === 'Observer' ? 'muted' : 'good')],
    ['endpoints', 'Listeners', 'text.wide', (endpoints) => endpoints.join(', ')],
    ['directory_id', 'Directory id', 'text.wide'],
    ['end', 'End offset', 'number.wide'],
    ['lag', 'Lag', 'number', count],
    ['last_fetch_age_ms', 'Last fetch', 'number', ago],
    ['caught_up_age_ms', 'Caught up', 'number.wide', ago],
  ] });
  function show({ leader, epoch, high_watermark: highWatermark, nodes }) {
    const observers = nodes.filter(({ role }) => role === 'Observer').length;
    patch(top, tiles(['Leader', `Node ${leader}`], ['Epoch', count(epoch)], ['High watermark', count(highWatermark)],
      ['Voters', count(nodes.length - observers)], ['Observers', count(observers)]));
    table.show(nodes.map((node) => ({ ...node, end: big(node.end) })));
  }
  return { ...clusterPage('quorum'), body: [top, table.node], load: () => get('quorum'), show };
}

function cancelReassignment({ topic, partition }) {
  dialog(`Cancel the reassignment of ${topic}-${partition}`, h('p', 'The partition keeps its replicas, and what was copied is deleted.'),
    'Stop moving', () => post('cancel-reassignment', { name: topic, partition: String(partition) }).then(refresh));
}

function removeThrottles() {
  dialog('Remove the throttles', h('p', 'This removes the replication throttles of all topics and brokers.'),
    'Remove', () => post('remove-throttles', {}).then(refresh));
}

export function reassignments(user) {
  const top = h('div');
  const copied = (share) => (share == null ? '–' : [h('progress.wide', { value: share, max: 100, 'aria-label': 'Copied' }), percent(share)]);
  const table = new Table({ name: 'reassignments', empty: "No partition is being reassigned. A topic's page can start that.", columns: [
    ['name', 'Partition', 'text', (name, { topic }) => link(name, 'topic', { name: topic })],
    ['from', 'From', '', (ids) => ids.join(', ')],
    ['to', 'To', '', (ids) => ids.join(', ')],
    ['size', 'Size', 'number.wide', bytes],
    ['share', 'Copied', '', copied],
    user.changes && ['change', 'Change', '', (_, row) => button('Cancel', () => cancelReassignment(row), { 'aria-label': `Cancel ${row.name}` })],
  ].filter(Boolean) });
  function show({ reassignments: rows, throttled }) {
    const text = rows.length ? 'Replication is throttled. ' : 'Replication is still throttled, which slows replicas that fall behind. ';
    patch(top, throttled && notice([text, user.changes && button('Remove throttles', removeThrottles)], rows.length ? 'muted' : 'warn'));
    const share = ({ size, copied }) => (size == null || copied == null ? null : Math.min(100, size ? (copied / size) * 100 : 100));
    table.show(rows.map((row) => ({ ...row, name: `${row.topic}-${row.partition}`, share: share(row) })));
  }
  return { ...clusterPage('reassignments'), body: [top, table.node], load: () => get('reassignments'), show };
}

export function balancer() {
  const top = h('div');
  const table = new Table({ name: 'moves', sort: '-state', empty: 'Nothing has to move.', columns: [
    ['name', 'Partition', 'text', (name, { topic }) => link(name, 'topic', { name: topic })],
    ['reason', 'Reason', '', (reason) => reason.replace('_', ' ')],
    ['from', 'From', 'number'],
    ['to', 'To', 'number'],
    ['left', 'Left', 'number', bytes],
    ['state', 'State', 'wide', (state) => badge(state, state === 'Running' ? 'good' : 'muted')],
  ] });
  function show({ mode, state, total, bytes_left: left, seconds_left: seconds, draining, drained, moves, obstacles }) {
    const summary = state
      ? tiles(['Mode', mode], ['State', state], ['Moves', count(total)], ['To copy', bytes(left)], ['Minutes left', seconds ? count(Math.ceil(seconds / 60)) : '–'])
      : notice("Only corelog's controllers in a cluster have a balancer.", 'muted');
    patch(top, summary,
      ...draining.map((id) => notice(`Broker ${id} is draining.`, 'muted')),
      ...drained.map((id) => notice(`Broker ${id} is drained, and gets no new replicas.`, 'muted')),
      ...obstacles.map((text) => notice(text)));
    const waiting = state === 'proposing' ? 'Proposed' : 'Planned';
    table.show(moves.map((row) => ({ ...row, name: `${row.topic}-${row.partition}`, state: row.running ? 'Running' : waiting })));
  }
  return { ...clusterPage('balancer'), body: [top, table.node], load: () => get('balancer'), show };
}
