// One record: its row in a list, and its details.

import { get, request } from './api.js';
import { badge, button, dialog, field, fill, go, h, link, notice, parameters, remember, saveFile, select } from './dom.js';
import { bytes, hex, hexDump, indentJson, time, visible } from './format.js';
import { asNumber, asText, decode, decodedPart, fieldText, isPartial } from './parts.js';
import { sendAgain } from './produce.js';

const FORMATS = { auto: 'Auto', text: 'Text', json: 'JSON', hex: 'Hex', integer: 'Integer', float: 'Float' };
const OUTCOMES = { aborted: ['Aborted', 'bad'], pending: ['Not committed yet', 'warn'] };
/** More would make the browser slow. The download has everything. */
const SHOWN_BYTES_MAX = 1 << 20;
const HEX_BYTES_MAX = 64 << 10;
const LINE_LENGTH_MAX = 512;

function line(part) {
  if (!part?.size) return h('i.muted', part ? 'empty' : 'null');
  const data = decode(part).subarray(0, LINE_LENGTH_MAX);
  const text = asText(data, part.size);
  return h(text == null ? 'span.series1' : 'span', text == null ? hex(data) : visible(text), data.length < part.size && '…');
}

function cell(part, isKey) {
  const number = part && !decodedPart(part) ? asNumber(part, isKey) : null;
  return number == null ? line(decodedPart(part) || part) : h('span.series1', { title: 'Binary, shown as a number' }, number);
}

const fieldCell = (part) => (part ? h('span', visible(fieldText(part)), isPartial(part) && '…') : h('span.muted', { title: 'No such field' }, '–'));

function block(loaded, size) {
  const text = asText(loaded, size);
  const data = text == null ? loaded.subarray(0, HEX_BYTES_MAX) : loaded;
  const [{ format }, isCut] = [parameters(), data.length < size];
  const json = text != null && format !== 'text' ? indentJson(text) : null;
  return [
    text == null ? h('pre.hex', { tabindex: 0 }, hexDump(data)) : h('pre', { tabindex: 0 }, visible(json ?? text)),
    isCut && h('small', `The first ${bytes(data.length)} of ${bytes(size)}. `),
    !isCut && format === 'json' && json == null && h('small', 'Not valid JSON; shown as text.'),
  ];
}

function encoding(part, isKey) {
  if (part.decoded) return [` · ${part.format}`, part.schema != null && [' · ', link(`schema ${part.schema}`, 'schemas', { id: part.schema })]];
  const number = asNumber(part, isKey);
  return number == null ? part.problem && ` · not decoded: ${visible(part.problem)}` : ` · as a ${part.size * 8}-bit number: ${number}`;
}

/** The key or the value of the record at `address`. */
function section(title, part, address) {
  if (!part?.size) return h('div.bar', h('h3', `${title} `, line(part)));
  const [key, shown] = [title === 'Key', decodedPart(part) || part];
  const withBlob = (decoded, use) => () => request('record', { ...address, key, decoded })
    .then((response) => response.blob()).then(use).catch((error) => content.append(notice(error.message, 'bad')));
  const expand = withBlob(shown !== part, async (blob) => {
    fill(content, block(new Uint8Array(await blob.slice(0, SHOWN_BYTES_MAX).arrayBuffer()), blob.size));
    content.firstChild.focus();
  });
  const download = withBlob(false, (blob) => saveFile(`${Object.values(address).join('-')}-${title.toLowerCase()}.bin`, blob));
  const data = decode(shown);
  const content = h('div', block(data, shown.size), data.length < shown.size && button('Show more', expand));
  const about = h('h3', `${title} `, h('small', bytes(part.size), encoding(part, key)));
  return [h('div.bar', about, button(`Download ${title.toLowerCase()}`, download)), content];
}

function details(record, address, canSend) {
  const omitted = record.header_count - record.headers.length;
  const facts = [`Timestamp ${record.timestamp}`, record.producer && ` · producer ${record.producer}`, record.transactional && ' · transactional'];
  return h('div.record',
    h('div.bar', h('span.muted.grow', facts), link('Link to this record', 'records', { ...address, open: 1, format: parameters().format }),
      canSend && !record.marker && button('Send again', () => sendAgain(record, address))),
    section('Key', record.key, address),
    section('Value', record.value, address),
    record.header_count > 0 && [
      h('div.bar', h('h3', 'Headers')),
      h('pre', record.headers.map(([key, value]) => [line(key), ': ', line(value), '\n']), omitted > 0 && `and ${omitted} more`),
    ]);
}

/** A record with a `partition` is one of a list of several. `opened` holds the positions of the rows that are open. */
export function recordRow(record, source, opened) {
  const { partition = source.partition, offset, key, value, marker, outcome } = record;
  const position = 'partition' in record ? `${partition}:${offset}` : offset;
  if (record.error) return notice(`Offset ${position}: ${record.error}`, 'bad');
  function ontoggle() {
    opened[node.open ? 'add' : 'delete'](position);
    if (node.open && node.children.length === 1) node.append(details(record, { name: source.name, partition, offset }, source.canSend));
  }
  const mark = OUTCOMES[outcome] && [badge(...OUTCOMES[outcome]), ' '];
  const [first, ...others] = record.fields.length ? record.fields.map(fieldCell) : [cell(value, false)];
  const content = marker ? [h('span'), h('span', badge(marker, 'muted')), others] : [cell(key, true), h('span', mark, first), others];
  const node = h('details', { ontoggle, open: opened.has(position) }, h('summary.record-row',
    h('span', position), h('span.muted', time(record.timestamp)), content, h('span.muted.number.wide', bytes(value?.size))));
  return node;
}

/** Also lays out the rows of `list` for the `columns`, which take the place of the value. */
export function recordTitles(list, first, columns) {
  list.style.setProperty('--value-columns', columns.length ? `repeat(${columns.length}, minmax(0, 1.5fr))` : 'minmax(0, 4fr)');
  const titles = [first, 'Local time', 'Key', ...(columns.length ? columns : ['Value'])];
  return h('div.record-row.muted.wide', titles.map((title) => h('span', { title }, title)), h('span.number', 'Size'));
}

export const columnsButton = () => button('Columns', () => {
  const content = [h('p', 'Fields of the JSON value, with commas between them. Without any, the list shows the whole value.'),
    field('Fields', 'columns', { value: parameters().columns, placeholder: 'customer.id, total, items[0].sku', autocapitalize: 'none' })];
  dialog('Fields as columns', content, 'Show', async ({ columns }) => {
    await get('columns', { columns });
    go('records', { ...parameters(), columns });
  });
});

export const formatSelect = (changed) => select('Format', FORMATS, parameters().format, (format) => {
  remember({ format });
  changed();
});

/** Rows must not move while one is being read. */
export const isBeingRead = (list) => list.querySelector('[open], :focus-visible');
