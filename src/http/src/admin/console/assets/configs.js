// The configuration of a topic, a group or a broker.

import { get, post } from './api.js';
import { badge, button, dialog, field, h, parameters, refresh, toggle } from './dom.js';
import { bytes, duration, visible } from './format.js';
import { Table } from './table.js';

/** By Kafka's `ConfigSource`. */
const SOURCES = { 1: 'Topic', 2: 'Broker', 3: 'Cluster', 4: 'Static', 5: 'Default', 8: 'Group' };

const breakAtDots = (key) => key.split(/(?=\.)/).map((part) => [part, h('wbr')]);

function showValue(value, { name, sensitive }) {
  if (sensitive) return h('i.muted', 'hidden');
  if (!value) return h('i.muted', value == null ? 'not set' : 'empty');
  const format = (name.endsWith('.ms') && duration) || (name.endsWith('.bytes') && bytes);
  return [visible(value), format && value >= 1000 && h('small', value > 9e18 ? 'unlimited' : format(Number(value)))];
}

export function configs(type, name, canChange) {
  let rows = [];
  const draw = () => table.show(rows.filter((row) => !parameters().changed || row.source !== 'Default'));

  function edit(key) {
    const row = rows.find((row) => row.name === key);
    const input = field('Value', 'value', { value: row.value, type: row.sensitive ? 'password' : 'text', required: row.sensitive });
    const reset = row.source.toLowerCase() === type && h('button', { name: 'unset', value: 1, formnovalidate: true }, 'Reset to default');
    dialog(key, input, 'Save', async ({ value, unset }) => {
      await post('alter-config', { type, name, key, value: unset ? undefined : value });
      refresh();
    }, reset);
  }

  const table = new Table({
    name: 'keys',
    empty: 'All keys have their defaults.',
    search: (row) => `${row.name}=${row.value ?? ''}`,
    controls: toggle('Hide defaults', 'changed', draw),
    columns: [
      ['name', 'Key', 'text', (key, row) => [breakAtDots(key), row.no_effect && badge('No effect', 'muted'), h('small.wide', row.documentation)]],
      ['value', 'Value', 'text', showValue],
      ['source', 'Source', 'wide', (source) => (source === 'Default' ? h('span.muted', source) : badge(source, 'series1'))],
      canChange && ['read_only', 'Change', '', (readOnly, row) =>
        !readOnly && !row.no_effect && button('Edit', () => edit(row.name), { 'aria-label': `Edit ${row.name}` })],
    ].filter(Boolean),
  });
  return {
    body: table.node,
    load: () => get('configs', { type, name }),
    show(data) {
      rows = data.configs.map((row) => ({ ...row, source: SOURCES[row.source] ?? 'Unknown' }));
      draw();
    },
  };
}

export function brokerConfig(user, { name = String(user.node) }) {
  const title = `Configuration of broker ${name}`;
  return { title, heading: h('div.bar', h('h1', title)), ...configs('broker', name, user.changes) };
}
