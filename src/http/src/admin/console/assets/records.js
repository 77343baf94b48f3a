// The records of one partition, by offset.

import { get } from './api.js';
import { button, field, fill, go, h, link, parameters, refresh, select, toggle } from './dom.js';
import { time } from './format.js';
import { columnsButton, formatSelect, isBeingRead, recordRow, recordTitles } from './record.js';
import { saveRecords } from './save.js';
import { search } from './search.js';
import { topicHeading } from './topics.js';

const POSITIONS = { newest: 'Newest', oldest: 'Oldest', offset: 'From offset', time: 'From time' };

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
    select('Show', POSITIONS, kind, choose), Object.values(inputs), h('button.primary', { id: 'read' }, 'Read'),
    link('All partitions', 'records', { name: source.name }));
}

export function records(user, { name = '', partition, ...rest }) {
  const source = { name, partition: partition ?? 0 };
  const position = Object.fromEntries(['offset', 'time', 'before'].filter((key) => key in rest).map((key) => [key, rest[key]]));
  const isNewest = Object.keys(position).length === 0;
  if (isNewest && partition == null) return search(user, { name, ...rest });
  const newestFirst = isNewest || rest.order === 'newest';
  const opened = new Set(rest.open ? [rest.offset] : []);
  const seek = (values) => go('records', { ...source, ...values, format: parameters().format, columns: rest.columns });
  const turn = (values) => seek({ ...values, order: newestFirst ? 'newest' : null });
  const [list, range] = [h('div.card'), h('span.muted.grow')];
  const older = button('Older', () => turn({ before: page.from }), { id: 'older' });
  const newer = button('Newer', () => turn({ offset: page.next }), { id: 'newer' });
  const form = seekForm(source, position, seek);
  let page;

  function save() {
    const listed = page.records.map((record) => ({ ...record, partition: Number(source.partition) }));
    saveRecords(name, { ...page, records: newestFirst ? listed.reverse() : listed });
  }

  function draw() {
    const isEmpty = page.start === page.end;
    const rows = page.records.map((record) => recordRow(record, { ...source, canSend: user.changes }, opened));
    let nothing = page.from === page.end ? 'There are no records from this position on.' : 'No records are left at these offsets.';
    if (isEmpty) nothing = 'This partition is empty.';
    list.style.setProperty('--offset-width', `${Math.max(6, page.end.length) + 1}ch`);
    fill(list, rows.length ? [recordTitles(list, 'Offset', page.columns), newestFirst ? rows.reverse() : rows] : h('p.empty', nothing));
    const isGone = rest.open && page.records[0]?.offset !== rest.offset;
    fill(range, !isEmpty && `The partition holds offsets ${page.start} to ${BigInt(page.end) - 1n}. `,
      isGone && h('span.warn', `There is no record at offset ${rest.offset}.`));
    older.disabled = page.from === page.start;
    newer.disabled = page.next === page.end;
  }

  return {
    title: `${name}-${source.partition}`,
    heading: [topicHeading(user, name, 'records'), form],
    body: [h('div.bar', range, isNewest && toggle('Follow', 'follow', refresh), formatSelect(draw), columnsButton(), button('Save', save),
      h('span', older, ' ', newer)), list],
    load: () => get('records', { ...source, ...position, columns: rest.columns }),
    isStill: () => !parameters().follow || isBeingRead(list),
    show(data) {
      page = data;
      draw();
    },
  };
}
