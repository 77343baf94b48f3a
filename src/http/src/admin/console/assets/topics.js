// The list of topics, and the partitions of one.

import { get } from './api.js';
import { configs } from './configs.js';
import { badge, button, fill, h, link, parameters, patch, tabs, tiles, toggle } from './dom.js';
import { big, byteRate, bytes, count, duration, short } from './format.js';
import { produce } from './produce.js';
import { Table } from './table.js';
import { addPartitions, createTopic, deleteRecords, deleteTopic, reassign } from './topic_changes.js';

/** Returns a function that adds to topics their rates since its previous call. */
function rateMeter() {
  let [previous, previousAt] = [new Map(), 0];
  return (topics, at) => {
    const rate = (topic, counter) => {
      const [now, before] = [big(topic[counter]), big(previous.get(topic.name)?.[counter])];
      return now == null || before == null || now < before || at <= previousAt ? null : (Number(now - before) * 1000) / (at - previousAt);
    };
    const rows = topics.map((topic) =>
      ({ ...topic, records: big(topic.records), lag: big(topic.lag), rate: rate(topic, 'end'), in: rate(topic, 'bytes_in'), out: rate(topic, 'bytes_out') }));
    [previous, previousAt] = [new Map(topics.map((topic) => [topic.name, topic])), at];
    return rows;
  };
}

const here = (user) => (user.member ? ` (node ${user.node})` : '');
const dimmed = (format) => (value) => (value ? format(value) : h('span.muted', format(value)));

const TOPIC_TABS = { topic: 'Partitions', records: 'Records', 'topic-groups': 'Groups', 'topic-config': 'Configuration' };

function topicActions(user, name, page, isInternal) {
  const action = (text, open, attributes) => button(text, () => open(name), attributes);
  const move = page === 'topic' && user.member && action('Move replicas', reassign);
  if (isInternal) return move;
  if (page === 'records') return [action('Produce', produce), action('Delete records', deleteRecords, { class: 'bad' })];
  return [move, action('Add partitions', addPartitions), action('Delete topic', deleteTopic, { class: 'bad' })];
}

export function topicHeading(user, name, page) {
  const bar = h('div.bar', h('h1', name));
  const draw = ({ internal }) => fill(bar, h('h1', name), internal && badge('Internal', 'muted'), user.changes && topicActions(user, name, page, internal));
  // The broker knows its own topics, which all begin like this. It refuses to change them whatever the page offers.
  if (name.startsWith('_')) get('topic-kind', { name }).catch(() => ({})).then(draw);
  else draw({});
  return [bar, h('nav', { 'aria-label': 'Topic' }, tabs(TOPIC_TABS, page, { name }))];
}

function replication(offline, underReplicated) {
  if (offline) return badge('Offline', 'bad');
  return underReplicated ? badge('Under-replicated', 'warn') : null;
}

function retention(ms, { retention_bytes: size }) {
  if (ms == null) return '–';
  return [ms >= 0 && duration(ms), size >= 0 && bytes(size)].filter(Boolean).join(' or ') || 'Unlimited';
}

export function topics(user) {
  const withRates = rateMeter();
  const incomplete = h('p.muted', { hidden: true }, 'Not all groups are read, so their number and their lag may be higher.');
  let rows = [];
  function draw() {
    const { internal, unhealthy } = parameters();
    table.empty = unhealthy ? 'All partitions are online and in sync.' : 'No topics to show. Create one with: corelog topics --create';
    table.show(rows.filter((row) => (unhealthy ? row.offline || row.under_replicated : internal || !row.internal)));
  }
  const controls = [toggle('Internal topics', 'internal', draw), toggle('Only unhealthy', 'unhealthy', draw)];
  const table = new Table({ name: 'topics', search: (row) => row.name, controls, columns: [
    ['name', 'Topic', 'text', (name, row) => [link(name, 'topic', { name }), replication(row.offline, row.under_replicated)]],
    ['partitions', 'Partitions', 'number.wide', count],
    ['replicas', 'Replicas', 'number.wide'],
    ['policy', 'Policy', 'wide'],
    ['retention_ms', 'Retention', 'number.wide', retention],
    ['groups', 'Groups', 'number.wide', (groups, { name }) => (groups ? link(count(groups), 'topic-groups', { name }) : dimmed(count)(groups))],
    ['lag', 'Largest lag', 'number.wide', (lag, { groups }) => (groups && lag == null ? h('span.warn', 'Unknown') : dimmed(count)(lag))],
    ['records', 'Records', 'number.wide', dimmed(count)],
    ['size', 'Size', 'number', dimmed(bytes)],
    ['rate', 'Records/s', 'number', dimmed(short)],
    ['in', `In${here(user)}`, 'number.wide', dimmed(byteRate)],
    ['out', `Out${here(user)}`, 'number.wide', dimmed(byteRate)],
  ] });
  return {
    title: 'Topics',
    heading: h('div.bar', h('h1', 'Topics'), user.changes && button('Create topic', createTopic, { class: 'primary' })),
    body: [table.node, incomplete],
    load: () => get('topics'),
    show(data) {
      incomplete.hidden = data.has_all_groups;
      rows = withRates(data.topics, data.at);
      draw();
    },
  };
}

export function topic(user, { name = '' }) {
  const [withRates, top] = [rateMeter(), h('div')];
  const table = new Table({ name: 'partitions', columns: [
    ['partition', 'Partition', '', (partition, row) =>
      [link(`Partition ${partition}`, 'records', { name, partition }), replication(row.leader < 0, row.isr.length < row.replicas.length)]],
    ['leader', 'Leader', '', (leader) => (leader < 0 ? 'none' : leader)],
    ['replicas', 'Replicas', 'wide', (ids) => ids.join(', ')],
    ['isr', 'In sync', 'wide', (ids) => ids.join(', ')],
    ['start', 'Start offset', 'number.wide'],
    ['end', 'End offset', 'number'],
    ['size', 'Size', 'number', bytes],
  ] });
  return {
    title: name,
    heading: topicHeading(user, name, 'topic'),
    body: [top, table.node],
    load: () => get('topic', { name }),
    show(data) {
      const [row] = withRates([data.topic], data.at);
      patch(top, tiles(['Partitions', count(row.partitions)], ['Records', count(row.records)], ['Size', bytes(row.size)],
        ['Records/s', short(row.rate)], [`In${here(user)}`, byteRate(row.in)], [`Out${here(user)}`, byteRate(row.out)]));
      table.show(data.partitions.map((partition) => ({ ...partition, start: big(partition.start), end: big(partition.end) })));
    },
  };
}

export const topicConfig = (user, { name = '' }) =>
  ({ title: name, heading: topicHeading(user, name, 'topic-config'), ...configs('topic', name, user.changes) });
