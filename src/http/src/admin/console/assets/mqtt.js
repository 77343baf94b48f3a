// The MQTT clients of this broker.

import { get } from './api.js';
import { badge, h, parameters, patch, refresh, tiles } from './dom.js';
import { count, duration, time, visible } from './format.js';
import { Table } from './table.js';

const subscriptionList = (total, { subscriptions }) => [
  subscriptions.map(([filter, qos]) => h('div', visible(filter), h('span.muted', ` QoS ${qos}`))),
  total > subscriptions.length && h('div.muted', `and ${count(total - subscriptions.length)} more`),
];

export function mqttClients() {
  const top = h('div');
  // The broker has filtered, also by the subscriptions that a row leaves out.
  const table = new Table({ name: 'clients', empty: 'No MQTT client is connected to this broker.', search: () => parameters().q, onsearch: refresh, columns: [
    ['id', 'Client id', 'text', visible],
    ['principal', 'User', 'text.wide', visible],
    ['address', 'Address', 'wide'],
    ['version', 'Version', 'wide'],
    ['connected', 'Connected', 'wide', time],
    ['expiry_seconds', 'Session kept', 'wide', (seconds) => (seconds ? duration(seconds * 1000) : 'no')],
    ['subscription_count', 'Subscriptions', 'text', subscriptionList],
    ['in_flight', 'In flight', 'number.wide', count],
    ['queued', 'Queued', 'number', (queued, { behind }) => [behind && [badge('behind', 'warn'), ' '], count(queued)]],
  ] });
  return {
    title: 'MQTT',
    heading: h('div.bar', h('h1', 'MQTT')),
    body: [top, table.node],
    load: () => get('mqtt', { q: parameters().q }),
    show(data) {
      patch(top, tiles(['Clients here', count(data.connections)], ['Their subscriptions', count(data.subscriptions)],
        ['Sessions in the cluster', count(data.sessions)], ['Retained messages', count(data.retained)]));
      table.show(data.clients);
    },
  };
}
