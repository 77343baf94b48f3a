// The dialogs that change a topic or its records.

import { get, post } from './api.js';
import { area, choice, dialog, field, go, h, reload, typedDialog } from './dom.js';

const ENCODINGS = { text: 'Text', schema: 'JSON, by the latest schema', long: '64-bit integer', int: '32-bit integer', hex: 'Hex', null: 'Null' };
/** The plan must fit one request. */
const PLAN_LINES_MAX = 1000;

export function createTopic() {
  const number = { type: 'number', min: 1, placeholder: "The broker's default" };
  const fields = [field('Name', 'name', { required: true }), field('Partitions', 'partitions', number), field('Replication factor', 'replicas', number)];
  dialog('Create a topic', fields, 'Create', (values) => post('create-topic', values).then(() => go('topic', { name: values.name })));
}

export function addPartitions(name) {
  const content = [h('p', 'Keys will map to other partitions than before. Partitions cannot be removed again.'),
    field('Partitions in total', 'partitions', { type: 'number', min: 2, required: true })];
  dialog(`Add partitions to ${name}`, content, 'Add', (values) => post('add-partitions', { name, ...values }).then(reload));
}

export function deleteTopic(name) {
  const content = h('p', 'All its records are deleted. This cannot be undone.');
  typedDialog(`Delete ${name}`, name, content, () => post('delete-topic', { name }).then(() => go('topics')));
}

export function deleteRecords(name) {
  const content = [h('p', 'This cannot be undone.'),
    field('Partition', 'partition', { type: 'number', min: 0, placeholder: 'All partitions' }),
    field('Before offset', 'before', { inputmode: 'numeric', pattern: '\\d{1,19}', placeholder: 'All records' })];
  typedDialog(`Delete records of ${name}`, name, content, (values) => post('delete-records', { name, ...values }).then(reload));
}

export function produce(name) {
  const content = [
    h('div.pair', field('Key', 'key', { placeholder: 'None' }), choice('Key format', 'key_format', ENCODINGS)),
    area('Value', 'value', { rows: 5 }),
    h('div.pair', choice('Value format', 'value_format', ENCODINGS), field('Partition', 'partition', { type: 'number', min: 0, placeholder: 'By key' })),
    area('Headers', 'headers', { rows: 2, placeholder: 'name=value, one a line' }),
  ];
  dialog(`Produce to ${name}`, content, 'Send', async (values) => {
    const written = await post('produce', { name, ...values, key_format: values.key ? values.key_format : 'null' });
    go('records', { name, ...written, open: 1 });
  });
}

export async function reassign(name) {
  // Without them the dialog starts empty, and its request explains what is wrong.
  const [{ partitions = [] }, { brokers = [] }] = await Promise.all([get('topic', { name }), get('overview')].map((it) => it.catch(() => ({}))));
  const active = brokers.filter(({ state }) => state === 'Active').map(({ id, rack }) => (rack ? `${id} (${rack})` : id));
  const plan = partitions.slice(0, PLAN_LINES_MAX).map(({ partition, replicas }) => `${partition}: ${replicas.join(',')}`);
  const content = [h('p', `Each line has a partition and its brokers, the preferred leader first. Active brokers: ${active.join(', ')}.`),
    area('Replicas', 'plan', { rows: 8, required: true }, plan.join('\n')),
    field('Throttle in bytes a second', 'throttle', { type: 'number', min: 1, placeholder: 'None' })];
  dialog(`Move replicas of ${name}`, content, 'Start', (values) => post('reassign', { name, ...values }).then(() => go('reassignments')));
}
