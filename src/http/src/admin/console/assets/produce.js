// The dialogs that produce a new record, and that send a stored one again.

import { post } from './api.js';
import { area, choice, dialog, field, go, h, notice } from './dom.js';
import { bytes, hex } from './format.js';
import { asNumber, decode, isPartial, storedText } from './parts.js';

const ENCODINGS = { text: 'Text', schema: 'JSON, by the latest schema', long: '64-bit integer', int: '32-bit integer', hex: 'Hex', null: 'Null' };
const HEADER_LINES = { rows: 2, placeholder: 'name=value, one a line' };

const partitionField = (value) => field('Partition', 'partition', { type: 'number', min: 0, placeholder: 'By key', value });

async function sendRecord(values) {
  const hasKey = values.key || values.key_format === 'original';
  const written = await post('produce', { ...values, key_format: hasKey ? values.key_format : 'null' });
  go('records', { name: values.name, ...written, open: 1 });
}

export function produce(name) {
  const content = [
    h('div.pair', field('Key', 'key', { placeholder: 'None' }), choice('Key format', 'key_format', ENCODINGS)),
    area('Value', 'value', { rows: 5 }),
    h('div.pair', choice('Value format', 'value_format', ENCODINGS), partitionField()),
    area('Headers', 'headers', HEADER_LINES),
  ];
  dialog(`Produce to ${name}`, content, 'Send', (values) => sendRecord({ name, ...values }));
}

/** The text to edit, and the format that encodes it. */
function editable(part, isKey) {
  if (!part || isPartial(part.decoded ?? part)) return ['', part?.schema ? 'schema' : 'text'];
  if (part.schema) return [storedText(part.decoded), 'schema'];
  if (storedText(part) != null) return [storedText(part), 'text'];
  const [view, isNumber] = [new DataView(decode(part).buffer), asNumber(part, isKey) != null];
  if (isNumber && part.size === 4) return [String(view.getInt32(0)), 'int'];
  return isNumber && part.size === 8 ? [String(view.getBigInt64(0)), 'long'] : [hex(decode(part)), 'hex'];
}

/** The broker copies the stored bytes unless the user edits the text. */
function partEditor(label, part, rows) {
  const name = label.toLowerCase();
  const [text, encoding] = editable(part, name === 'key');
  const placeholder = part ? part.size > 0 && !text && `${bytes(part.size)}, too long to edit` : 'Null';
  const onchange = ({ target }) => { if (target.value === 'original') input.lastChild.value = text; };
  const oninput = () => { if (format.lastChild.value === 'original') format.lastChild.value = encoding; };
  const format = choice(`${label} format`, `${name}_format`, { original: 'Unchanged', ...ENCODINGS }, { onchange });
  const input = area(label, name, { rows, placeholder, oninput }, text);
  return [input, format];
}

export function sendAgain(record, { name, partition, offset }) {
  const [value, valueFormat] = partEditor('Value', record.value, 5);
  // Its producer may have had another partitioner, so an unchanged key stays in its partition.
  const target = partitionField(partition);
  const oninput = () => { if (target.lastChild.value === String(partition)) target.lastChild.value = ''; };
  const content = [
    ['aborted', 'pending'].includes(record.outcome) && notice('Its transaction is not committed, but every consumer will see the copy.'),
    h('div.pair', field('Topic', 'name', { value: name, required: true, oninput }), target),
    h('div.pair', { oninput }, partEditor('Key', record.key, 1)),
    value,
    h('div.pair', valueFormat, record.header_count > 0 && choice('Its headers', 'original_headers', { true: `Keep (${record.header_count})`, false: 'Leave out' })),
    area('More headers', 'headers', HEADER_LINES),
  ];
  const original = { original_topic: name, original_partition: String(partition), original_offset: offset };
  dialog(`Send ${partition}:${offset} again`, content, 'Send', (values) => sendRecord({ ...original, ...values }));
}
