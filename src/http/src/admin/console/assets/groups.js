// Groups, their lag and their members.

import { get } from './api.js';
import { configs } from './configs.js';
import { badge, button, h, link, parameters, patch, refresh, tabs, tiles } from './dom.js';
import { big, count, visible } from './format.js';
import { deleteGroup, resetOffsets } from './group_changes.js';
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

/** With a `topic`, those that have offsets in it. */
function groupList(topic, empty) {
  const table = new Table({ name: 'groups', sort: '-lag', empty, search: (row) => row.name, onsearch: refresh, columns: [
    ['name', 'Group', 'text', (name) => link(label(name), 'group', { name })],
    ['state', 'State', '', (state) => badge(state, tone(state))],
    ['type', 'Type', 'wide'],
    !topic && ['topics', 'Topics', 'text.wide', topicLinks],
    ['coordinator', 'Coordinator', 'number.wide'],
    ['lag', topic ? 'Lag in this topic' : 'Lag', 'number', count],
  ].filter(Boolean) });
  return {
    body: table.node,
    load: () => get('groups', { q: parameters().q, topic }),
    show: (data) => table.show(data.groups.map((group) => ({ ...group, lag: big(group.lag) }))),
  };
}

export const groups = () => ({
  title: 'Groups',
  heading: h('div.bar', h('h1', 'Groups')),
  ...groupList(null, 'No groups to show. A group appears when a consumer joins it or commits an offset.'),
});

export const topicGroups = (user, { name = '' }) =>
  ({ title: name, heading: topicHeading(user, name, 'topic-groups'), ...groupList(name, 'No group has committed offsets in this topic.') });

const heading = (user, name, page) => [
  h('div.bar', h('h1', label(name)),
    user.changes && [button('Reset offsets', () => resetOffsets(name)), button('Delete group', () => deleteGroup(name), { class: 'bad' })]),
  h('nav', { 'aria-label': 'Group' }, tabs({ group: 'Lag and members', 'group-config': 'Configuration' }, page, { name })),
];

export function group(user, { name = '' }) {
  const top = h('div');
  const offsets = new Table({ name: 'offsets', sort: '-lag', empty: 'No committed offsets to show.', columns: [
    ['topic', 'Topic', 'text', topicLink],
    ['partition', 'Partition', 'number'],
    ['owner', 'Consumer', 'text.wide'],
    ['offset', 'Committed offset', 'number.wide', (offset, { topic, partition }) => link(`${offset}`, 'records', { name: topic, partition, offset })],
    ['end', 'End offset', 'number.wide'],
    ['lag', 'Lag', 'number', count],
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
    body: [top, offsets.node, h('h2', 'Members'), members.node],
    load: () => get('group', { name }),
    show(data) {
      const { state, lag, type, coordinator } = data.group;
      patch(top, tiles(['State', state, tone(state)], ['Lag', count(lag)], ['Members', count(data.members?.length)], ['Type', type],
        ['Coordinator', `Broker ${coordinator}`]));
      const owners = new Map(data.members?.flatMap(({ client, host, assignment }) =>
        assignment.flatMap(([topic, partitions]) => partitions.map((index) => [`${topic}-${index}`, `${visible(client)} on ${host}`]))));
      offsets.show(data.offsets.map((row) =>
        ({ ...row, offset: big(row.offset), end: big(row.end), lag: big(row.lag), owner: owners.get(`${row.topic}-${row.partition}`) })));
      members.show(data.members ?? []);
    },
  };
}

export const groupConfig = (user, { name = '' }) =>
  ({ title: label(name), heading: heading(user, name, 'group-config'), ...configs('group', name, user.changes) });
