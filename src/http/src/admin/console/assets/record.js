// One record: its row in a list, and its details.

import { request } from './api.js';
import { badge, button, fill, h, link, notice, parameters, remember, select } from './dom.js';
import { bytes, hex, hexDump, indentJson, time, visible } from './format.js';

const FORMATS = { auto: 'Auto', text: 'Text', json: 'JSON', hex: 'Hex', integer: 'Integer', float: 'Float' };
const OUTCOMES = { aborted: ['Aborted', 'bad'], pending: ['Not committed yet', 'warn'] };
/** The methods of a DataView for Kafka's serializers of numbers, by size. */
const NUMBERS = { integer: { 2: 'getInt16', 4: 'getInt32', 8: 'getBigInt64' }, float: { 4: 'getFloat32', 8: 'getFloat64' } };
/** More would make the browser slow. The download has everything. */
const SHOWN_BYTES_MAX = 1 << 20;
const HEX_BYTES_MAX = 64 << 10;
const LINE_LENGTH_MAX = 512;

const decode = (part) => Uint8Array.from(atob(part.base64), (character) => character.charCodeAt(0));

/** Null for what is shown as hex. `data` is the beginning of `size` bytes, and may end inside a character. */
function asText(data, size) {
  const { format = 'auto' } = parameters();
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(data, { stream: data.length < size });
  return format === 'hex' || (!['text', 'json'].includes(format) && /[\0-\b\x0e-\x1a\ufffd]/.test(text)) ? null : text;
}

/** Null for what is not shown as a number. A key of 4 or 8 bytes that is not text is one; a value also has to be small. */
function asNumber(part, isKey) {
  if (part.size > 8) return null;
  const [data, { format = 'auto' }] = [decode(part), parameters()];
  const isLikely = format === 'auto' && part.size >= 4 && asText(data, part.size) == null && (isKey || [0, 255].includes(data[0]));
  const method = NUMBERS[isLikely ? 'integer' : format]?.[part.size];
  return method ? String(new DataView(data.buffer)[method](0)) : null;
}

/** The JSON that the broker has made of it, unless the user wants the bytes. */
const decodedPart = (part) => ['auto', 'json'].includes(parameters().format ?? 'auto') && part?.decoded;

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
  const download = withBlob(false, (blob) => {
    const href = URL.createObjectURL(blob);
    h('a', { href, download: `${Object.values(address).join('-')}-${title.toLowerCase()}.bin` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  });
  const data = decode(shown);
  const content = h('div', block(data, shown.size), data.length < shown.size && button('Show more', expand));
  const about = h('h3', `${title} `, h('small', bytes(part.size), encoding(part, key)));
  return [h('div.bar', about, button(`Download ${title.toLowerCase()}`, download)), content];
}

function details(record, address) {
  const omitted = record.header_count - record.headers.length;
  const facts = [`Timestamp ${record.timestamp}`, record.producer && ` · producer ${record.producer}`, record.transactional && ' · transactional'];
  return h('div.record',
    h('div.bar', h('span.muted.grow', facts), link('Link to this record', 'records', { ...address, open: 1, format: parameters().format })),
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
    if (node.open && node.children.length === 1) node.append(details(record, { name: source.name, partition, offset }));
  }
  const mark = OUTCOMES[outcome] && [badge(...OUTCOMES[outcome]), ' '];
  const content = marker ? [h('span'), h('span', badge(marker, 'muted'))] : [cell(key, true), h('span', mark, cell(value, false))];
  const node = h('details', { ontoggle, open: opened.has(position) }, h('summary.record-row',
    h('span', position), h('span.muted', time(record.timestamp)), content, h('span.muted.number.wide', bytes(value?.size))));
  return node;
}

export const recordTitles = (first) =>
  h('div.record-row.muted.wide', [first, 'Local time', 'Key', 'Value'].map((title) => h('span', title)), h('span.number', 'Size'));

export const formatSelect = (changed) => select('Format', FORMATS, parameters().format, (format) => {
  remember({ format });
  changed();
});

/** Rows must not move while one is being read. */
export const isBeingRead = (list) => list.querySelector('[open], :focus-visible');
