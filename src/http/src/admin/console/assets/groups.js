// Groups, their lag and their members.

import { get } from './api.js';
import { chart } from './chart.js';
import { configs } from './configs.js';
import { badge, button, h, link, notice, parameters, patch, refresh, tabs, tiles } from './dom.js';
import { big, count, duration, short, visible } from './format.js';
import { deleteGroup, resetOffsets } from './group_changes.js';
import { warning } from './overview.js';
import { Table } from './table.js';
import { topicHeading } from './topics.js';

const TOPICS_NAMED_MAX = 3;
const tone = (state) => ({ Stable: 'good', Empty: 'muted', Dead: 'muted' })[state] ?? 'warn';
const label = (name) => visible(name) || '(empty id)';
const topicLink = (name) => link(name, 'topic', { name });

const topicLinks = (names) => [
  names.slice(0, TOPICS_NAMED_MAX).map((name, index) => [index > 0 && ', ', topicLink(name)]),
  names.length > TOPICS_NAMED_MAX && ` and ${names.length - TOPICS_NAMED_MAX} more`,
];

const unknownLag = (least) => [h('span.warn', 'Unknown'), least > 0 && h('small', `at least ${count(least)}`)];
const totalLag = (lag, group) => (typeof lag === 'bigint' ? count(lag) : unknownLag(group.lag_min));

function partitionLag(lag) {
  if (typeof lag !== 'bigint') return unknownLag();
  return lag < 0 ? [h('span.warn', count(lag)), h('small', 'committed after the end')] : count(lag);
}

/** An unknown lag sorts as the largest where records may be waiting, so that it is not on the last page. */
const sortableLag = (lag, mayHaveRecords) => big(lag) ?? (mayHaveRecords ? Infinity : null);

/** With a `topic`, those that have offsets or assigned partitions in it. */
function groupList(topic, empty) {
  const table = new Table({ name: 'groups', sort: '-lag', empty, search: (row) => row.name, onsearch: refresh, columns: [
    ['name', 'Group', 'text', (name) => link(label(name), 'group', { name })],
    ['state', 'State', '', (state) => badge(state, tone(state))],
    ['type', 'Type', 'wide'],
    !topic && ['topics', 'Topics', 'text.wide', topicLinks],
    ['coordinator', 'Coordinator', 'number.wide'],
    ['lag', topic ? 'Lag in this topic' : 'Lag', 'number', totalLag],
  ].filter(Boolean) });
  return {
    body: table.node,
    load: () => get('groups', { q: parameters().q, topic }),
    show: (data) => table.show(data.groups.map((group) => ({ ...group, lag: sortableLag(group.lag, group.topics.length > 0) }))),
  };
}

const groupsHeading = (page) =>
  [h('div.bar', h('h1', 'Groups')), h('nav', { 'aria-label': 'Groups' }, tabs({ groups: 'All groups', transactions: 'Open transactions' }, page))];

export function transactions() {
  const table = new Table({ name: 'transactions', sort: '-age_ms', empty: 'No transaction is open.', search: (row) => row.id, onsearch: refresh, columns: [
    ['id', 'Transactional id', 'text', visible],
    ['producer', 'Producer id', 'number.wide'],
    ['state', 'State', 'wide'],
    ['topics', 'Topics', 'text', topicLinks],
    ['coordinator', 'Coordinator', 'number.wide'],
    ['age_ms', 'Open for', 'number', (ms) => (ms == null ? '–' : duration(ms))],
    ['timeout_ms', 'Timeout', 'number.wide', duration],
  ] });
  const load = () => get('transactions', { q: parameters().q });
  return { title: 'Open transactions', heading: groupsHeading('transactions'), body: table.node, load, show: (data) => table.show(data.transactions) };
}

export const groups = () => ({
  title: 'Groups',
  heading: groupsHeading('groups'),
  ...groupList(null, 'No groups to show. A group appears when a consumer joins it or commits an offset.'),
});

export const topicGroups = (user, { name = '' }) =>
  ({ title: name, heading: topicHeading(user, name, 'topic-groups'), ...groupList(name, 'No group has offsets or assigned partitions in this topic.') });

const heading = (user, name, page) => [
  h('div.bar', h('h1', label(name)),
    user.changes && [button('Reset offsets', () => resetOffsets(name)), button('Delete group', () => deleteGroup(name), { class: 'bad' })]),
  h('nav', { 'aria-label': 'Group' }, tabs({ group: 'Lag and members', 'group-config': 'Configuration' }, page, { name })),
];

export function group(user, { name = '' }) {
  const [top, lagChart] = [h('div'), chart('Lag while this page is open', short, { lag: '' })];
  const offsets = new Table({ name: 'offsets', sort: '-lag', empty: 'No committed offsets or assigned partitions to show.', columns: [
    ['topic', 'Topic', 'text', topicLink],
    ['partition', 'Partition', 'number'],
    ['owner', 'Consumer', 'text.wide'],
    ['offset', 'Committed offset', 'number.wide', (offset, { topic, partition }) =>
      (offset == null ? '–' : link(`${offset}`, 'records', { name: topic, partition, offset }))],
    ['end', 'End offset', 'number.wide'],
    ['lag', 'Lag', 'number', partitionLag],
  ] });
  const members = new Table({ name: 'members', empty: 'No members to show.', columns: [
    ['client', 'Client id', 'text', visible],
    ['host', 'Host', 'wide'],
    ['id', 'Member id', 'text.wide', visible],
    ['assignment', 'Assignment', 'text', (topics) => topics.map(([topic, partitions]) => h('div', `${visible(topic)}: ${partitions.join(', ')}`))],
  ] });
  return {
    title: label(name),
    heading: heading(user, name, 'group'),
    body: [top, offsets.node, h('h2', 'Members'), members.node, h('h2', 'History'), lagChart.node],
    load: () => get('group', { name }),
    show(data) {
      const { state, lag, type, coordinator } = data.group;
      const uncommitted = data.offsets.filter((row) => row.offset == null && row.end !== '0').length;
      const { findings, lag_ms: lagMs, has_only_markers: hasOnlyMarkers, history } = data.diagnosis;
      lagChart.show(history, Math.min(Math.max(history.time.at(-1) - history.time[0], 300_000), 3_600_000));
      patch(top, findings.map((finding) => warning({ ...finding, message: visible(finding.message) })),
        hasOnlyMarkers && notice('The lag consists only of transaction markers. The group has read all records.', 'muted'),
        tiles(['State', state, findings.length ? 'warn' : tone(state)], ['Lag', totalLag(big(lag), data.group)],
          lagMs != null && ['Oldest unread record', duration(lagMs)], ['Members', count(data.members?.length)], ['Type', type],
          ['Coordinator', `Broker ${coordinator}`]),
      uncommitted > 0 && notice(`Records may be waiting in ${count(uncommitted)} of ${count(data.offsets.length)} partitions, where no offset is committed.`));
      const owners = new Map(data.members?.flatMap(({ client, host, assignment, partitions: inputs }) =>
        (inputs ?? assignment).flatMap(([topic, partitions]) => partitions.map((index) => [`${topic}-${index}`, `${visible(client)} on ${host}`]))));
      offsets.show(data.offsets.map((row) =>
        ({ ...row, offset: big(row.offset), end: big(row.end), lag: sortableLag(row.lag, row.end !== '0'), owner: owners.get(`${row.topic}-${row.partition}`) })));
      members.show(data.members ?? []);
    },
  };
}

export const groupConfig = (user, { name = '' }) =>
  ({ title: label(name), heading: heading(user, name, 'group-config'), ...configs('group', name, user.changes) });
