// The dialogs that change a topic or its records.

import { get, post } from './api.js';
import { area, choice, dialog, field, go, h, reload, typedDialog } from './dom.js';

const POLICIES = { '': "The broker's default", delete: 'Delete old records', compact: 'Compact to the latest of each key', 'compact,delete': 'Compact and delete' };
const RETENTIONS = [['', "The broker's default"], [3_600_000, '1 hour'], [86_400_000, '1 day'], [604_800_000, '7 days'], [2_592_000_000, '30 days'], [-1, 'Forever']];
/** The plan must fit one request. */
const PLAN_LINES_MAX = 1000;

export function createTopic() {
  const number = { type: 'number', min: 1, placeholder: "The broker's default" };
  const fields = [field('Name', 'name', { required: true }),
    h('div.pair', field('Partitions', 'partitions', number), field('Replication factor', 'replicas', number)),
    h('div.pair', choice('Cleanup policy', 'policy', POLICIES), choice('Retention', 'retention', RETENTIONS)),
    area('Other settings', 'others', { placeholder: 'key=value, one a line, such as min.insync.replicas=2' })];
  dialog('Create a topic', fields, 'Create', async ({ policy, retention, others, ...values }) => {
    const lines = [policy && `cleanup.policy=${policy}`, retention && `retention.ms=${retention}`, others];
    await post('create-topic', { ...values, configs: lines.join('\n') });
    go('topic', { name: values.name });
  });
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
