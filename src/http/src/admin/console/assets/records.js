// The records of one partition.

import { get, request } from './api.js';
import { badge, button, field, fill, go, h, link, notice, parameters, refresh, remember, select, toggle } from './dom.js';
import { bytes, hex, hexDump, indentJson, time, visible } from './format.js';
import { topicHeading } from './topics.js';

const FORMATS = { auto: 'Auto', text: 'Text', json: 'JSON', hex: 'Hex' };
const POSITIONS = { newest: 'Newest', oldest: 'Oldest', offset: 'From offset', time: 'From time' };
/** More would make the browser slow. The download has everything. */
const SHOWN_BYTES_MAX = 1 << 20;
const HEX_BYTES_MAX = 64 << 10;
const LINE_LENGTH_MAX = 512;

const decode = (part) => Uint8Array.from(atob(part.base64), (character) => character.charCodeAt(0));

/** Null for what is shown as hex. `data` is the beginning of `size` bytes, and may end inside a character. */
function asText(data, size) {
  const { format = 'auto' } = parameters();
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(data, { stream: data.length < size });
  return format === 'hex' || (format === 'auto' && /[\0-\b\x0e-\x1a\ufffd]/.test(text)) ? null : text;
}

function line(part) {
  if (!part?.size) return h('i.muted', part ? 'empty' : 'null');
  const data = decode(part).subarray(0, LINE_LENGTH_MAX);
  const text = asText(data, part.size);
  return h(text == null ? 'span.series1' : 'span', text == null ? hex(data) : visible(text), data.length < part.size && '…');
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

/** The key or the value of the record at `address`. */
function section(title, part, address) {
  if (!part?.size) return h('div.bar', h('h3', `${title} `, line(part)));
  const withBlob = (use) => () => request('record', { ...address, key: title === 'Key' })
    .then((response) => response.blob()).then(use).catch((error) => content.append(notice(error.message, 'bad')));
  const expand = withBlob(async (blob) => {
    fill(content, block(new Uint8Array(await blob.slice(0, SHOWN_BYTES_MAX).arrayBuffer()), part.size));
    content.firstChild.focus();
  });
  const download = withBlob((blob) => {
    const href = URL.createObjectURL(blob);
    h('a', { href, download: `${Object.values(address).join('-')}-${title.toLowerCase()}.bin` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  });
  const data = decode(part);
  const content = h('div', block(data, part.size), data.length < part.size && button('Show more', expand));
  return [h('div.bar', h('h3', `${title} `, h('small', bytes(part.size))), button(`Download ${title.toLowerCase()}`, download)), content];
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

/** `opened` holds the offsets of the rows that are open. */
function row(record, source, opened) {
  const { offset, key, value, marker } = record;
  if (record.error) return notice(`Offset ${offset}: ${record.error}`, 'bad');
  function ontoggle() {
    opened[node.open ? 'add' : 'delete'](offset);
    if (node.open && node.children.length === 1) node.append(details(record, { ...source, offset }));
  }
  const content = marker ? [h('span'), h('span', badge(marker, 'muted'))] : [line(key), line(value)];
  const node = h('details', { ontoggle, open: opened.has(offset) }, h('summary.record-row',
    h('span', offset), h('span.muted', time(record.timestamp)), content, h('span.muted.number.wide', bytes(value?.size))));
  return node;
}

function seekForm(source, position, seek) {
  const inputs = {
    offset: h('input', { name: 'offset', 'aria-label': 'Offset', inputmode: 'numeric', pattern: '\\d{1,19}', value: position.offset }),
    time: h('input', { name: 'time', 'aria-label': 'Local time', type: 'datetime-local', step: 1,
      value: time(position.time ?? Date.now() - 3_600_000).slice(0, 19) }),
  };
  let kind = Object.keys(inputs).find((name) => name in position) ?? 'newest';
  function choose(chosen) {
    kind = chosen;
    for (const [name, input] of Object.entries(inputs)) Object.assign(input, { hidden: name !== kind, disabled: name !== kind, required: true });
  }
  function onsubmit(event) {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    seek({ ...values, time: values.time && new Date(values.time).getTime(), offset: kind === 'oldest' ? 0 : values.offset });
  }
  choose(kind);
  return h('form.bar.grow', { onsubmit }, field('Partition', 'partition', { id: 'partition', type: 'number', min: 0, required: true, value: source.partition }),
    select('Show', POSITIONS, kind, choose), Object.values(inputs), h('button.primary', { id: 'read' }, 'Read'));
}

/** Partition 0 if all are empty. Errors are left to the request for the records, which explains them. */
async function firstWithRecords(name) {
  const { partitions } = await get('topic', { name }).catch(() => ({ partitions: [] }));
  return partitions.find(({ start, end }) => start !== end)?.partition ?? 0;
}

export function records(user, { name = '', partition, ...rest }) {
  const source = { name, partition: partition ?? 0 };
  const position = Object.fromEntries(['offset', 'time', 'before'].filter((key) => key in rest).map((key) => [key, rest[key]]));
  const isNewest = Object.keys(position).length === 0;
  const newestFirst = isNewest || rest.order === 'newest';
  const opened = new Set(rest.open ? [rest.offset] : []);
  const seek = (values) => go('records', { ...source, ...values, format: parameters().format });
  const turn = (values) => seek({ ...values, order: newestFirst ? 'newest' : null });
  const [list, range] = [h('div.card'), h('span.muted.grow')];
  const older = button('Older', () => turn({ before: page.from }), { id: 'older' });
  const newer = button('Newer', () => turn({ offset: page.next }), { id: 'newer' });
  const form = seekForm(source, position, seek);
  let isChosen = partition != null || !isNewest;
  let page;

  async function load() {
    if (!isChosen) {
      source.partition = await firstWithRecords(name);
      isChosen = true;
      // The default value leaves alone what the user has typed meanwhile.
      form.elements.partition.defaultValue = source.partition;
      if (form.isConnected) {
        remember({ partition: source.partition });
        document.title = `${name}-${source.partition} · corelog`;
      }
    }
    return get('records', { ...source, ...position });
  }

  function draw() {
    const isEmpty = page.start === page.end;
    const rows = page.records.map((record) => row(record, source, opened));
    const header = h('div.record-row.muted.wide', ['Offset', 'Local time', 'Key', 'Value'].map((title) => h('span', title)), h('span.number', 'Size'));
    let nothing = page.from === page.end ? 'There are no records from this position on.' : 'No records are left at these offsets.';
    if (isEmpty) nothing = 'This partition is empty.';
    list.style.setProperty('--offset-width', `${Math.max(6, page.end.length) + 1}ch`);
    fill(list, rows.length ? [header, newestFirst ? rows.reverse() : rows] : h('p.empty', nothing));
    const isGone = rest.open && page.records[0]?.offset !== rest.offset;
    fill(range, !isEmpty && `The partition holds offsets ${page.start} to ${BigInt(page.end) - 1n}. `,
      isGone && h('span.warn', `There is no record at offset ${rest.offset}.`));
    older.disabled = page.from === page.start;
    newer.disabled = page.next === page.end;
  }

  const format = select('Format', FORMATS, rest.format, (format) => { remember({ format }); draw(); });
  return {
    title: `${name}-${source.partition}`,
    heading: [topicHeading(user, name, 'records'), form],
    body: [h('div.bar', range, isNewest && toggle('Follow', 'follow', refresh), format, h('span', older, ' ', newer)), list],
    load,
    // Rows must not move while one is being read.
    isStill: () => !parameters().follow || list.querySelector('[open], :focus-visible'),
    show(data) {
      page = data;
      draw();
    },
  };
}
