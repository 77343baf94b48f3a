// The dialogs that reset a group's offsets and delete it.

import { get, post } from './api.js';
import { choice, dialog, field, go, h, notice, refresh, typedDialog } from './dom.js';
import { big, count, visible } from './format.js';
import { Table } from './table.js';

const TARGETS = { earliest: 'The earliest offset', latest: 'The latest offset', time: 'A time', offset: 'An offset', shift: 'The current offset, shifted' };

export function deleteGroup(name) {
  const content = h('p', 'Its committed offsets are deleted. This cannot be undone.');
  typedDialog(`Delete ${visible(name)}`, name, content, () => post('delete-group', { name }).then(() => go('groups')));
}

export function resetOffsets(name) {
  const inputs = {
    time: field('Local time', 'value', { type: 'datetime-local', step: 1, required: true }),
    offset: field('Offset', 'value', { inputmode: 'numeric', pattern: '\\d{1,19}', required: true }),
    shift: field('Shift, negative to read again', 'value', { type: 'number', required: true }),
  };
  const choose = (chosen) => Object.entries(inputs).forEach(([key, label]) => { label.hidden = label.lastChild.disabled = key !== chosen; });
  choose(null);
  const content = [choice('Reset to', 'to', TARGETS, { onchange: (event) => choose(event.target.value) }), Object.values(inputs),
    h('div.pair', field('Topic', 'topic', { placeholder: 'All with offsets' }), field('Partition', 'partition', { type: 'number', min: 0, placeholder: 'All' }))];
  dialog(`Reset the offsets of ${visible(name)}`, content, 'Preview', async ({ to, value, topic, partition }) => {
    const target = { to, value: to === 'time' ? new Date(value).getTime() : value };
    const preview = await get('reset-preview', { name, ...target, topic: topic || null, partition: partition || null });
    if (!preview.offsets.length) throw new Error('The group has no offsets there. Name a topic, and do not shift.');
    // After this dialog has closed, so that the focus returns to the page in the end.
    setTimeout(() => confirmReset(name, preview));
  });
}

function confirmReset(name, { state, offsets }) {
  const table = new Table({ name: 'preview', columns: [
    ['topic', 'Topic', 'text'], ['partition', 'Partition', 'number'], ['current', 'Now', 'number'], ['offset', 'New offset', 'number'], ['lag', 'New lag', 'number.wide', count],
  ] });
  table.show(offsets.map((row) => ({ ...row, current: big(row.current), offset: big(row.offset), lag: big(row.lag) })));
  const byTopic = Object.create(null);
  for (const { topic, partition, offset } of offsets) (byTopic[topic] ??= {})[partition] = offset;
  const content = [state !== 'Empty' && notice(`The group is ${state}. Stop its consumers first.`), table.node];
  dialog(`New offsets of ${visible(name)}`, content, 'Commit', () => post('reset-offsets', { name, offsets: JSON.stringify(byTopic) }).then(refresh));
}
