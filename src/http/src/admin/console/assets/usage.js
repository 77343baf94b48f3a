// Who uses the cluster: rates by user, client id and topic, and the connections behind them.

import { get } from './api.js';
import { h, link, tabs } from './dom.js';
import { byteRate, bytes, count, duration, short, visible } from './format.js';
import { Table } from './table.js';

const USAGE_TABS = { 'usage-users': 'Users', 'usage-clients': 'Clients', 'usage-topics': 'Topics', connections: 'Connections' };
const USAGE_RATES = [['in_rate', 'In', 'number', byteRate], ['out_rate', 'Out', 'number', byteRate]];
const REQUEST_RATE = ['request_rate', 'Requests/s', 'number.wide', short];
const CONNECTION_COUNT = ['connections', 'Connections', 'number.wide', count];

const toConnections = (filter) => (name) => (name ? link(visible(name), 'connections', { [filter]: name }) : '–');

function usagePage(page, by, columns, filters = {}) {
  const name = USAGE_TABS[page].toLowerCase();
  const search = (row) => [row.user, row.client_id, row.topic, row.peer].join(' ');
  const table = new Table({ name, sort: '-in_rate', empty: `No ${name}.`, search, columns });
  const chosen = Object.entries(filters).filter(([, value]) => value).map(([filter, value]) => `${filter} ${visible(value)}`);
  return {
    title: USAGE_TABS[page],
    heading: [h('div.bar', h('h1', 'Usage')), h('nav', { 'aria-label': 'Usage' }, tabs(USAGE_TABS, page))],
    body: [chosen.length > 0 && h('p.muted', `Only those of ${chosen.join(' and ')}. `, link('Show all.', page)), table.node],
    load: () => get('usage', { by, ...filters }),
    show: (data) => table.show(data[by]),
  };
}

export const usageByUser = () =>
  usagePage('usage-users', 'user', [['user', 'User', 'text', toConnections('user')], CONNECTION_COUNT, REQUEST_RATE, ...USAGE_RATES]);

export const usageByClient = () => usagePage('usage-clients', 'client', [
  ['client_id', 'Client id', 'text', toConnections('client')],
  ['user', 'User', 'text.wide', toConnections('user')],
  ['topic', 'Main topic', 'text.wide', toConnections('topic')],
  CONNECTION_COUNT, REQUEST_RATE, ...USAGE_RATES,
]);

export const usageByTopic = () =>
  usagePage('usage-topics', 'topic', [['topic', 'Topic', 'text', toConnections('topic')], ['disk_bytes', 'Disk', 'number.wide', bytes], ...USAGE_RATES]);

export const connectionList = (_, { user, client, topic }) => usagePage('connections', 'connection', [
  ['user', 'User', 'text', visible],
  ['client_id', 'Client id', 'text', visible],
  ['peer', 'Address', 'wide'],
  ['broker', 'Broker', 'number.wide'],
  ['topic', 'Main topic', 'text.wide'],
  ['age_ms', 'Age', 'number.wide', duration],
  REQUEST_RATE, ...USAGE_RATES,
], { user, client, topic });
