// The records of all partitions in one list, newest first, and searching them.
// The broker searches only during a request, so a search stops when this page stops asking.

import { get } from './api.js';
import { button, field, fill, go, h, link, notice, parameters, patch, refresh, toggle } from './dom.js';
import { bytes, count, time, visible } from './format.js';
import { columnsButton, formatSelect, isBeingRead, recordRow, recordTitles } from './record.js';
import { saveRecords } from './save.js';
import { topicHeading } from './topics.js';

/** `only` is a partition. */
const CONDITIONS = ['text', 'key', 'header', 'field', 'from', 'until', 'only'];
const MATCHES_PER_PAGE = 50;
const LIST_ROWS_MAX = 1000;
const FOLLOW_MS = 1000;
const GONE = 410;

function searchForm(name, query) {
  const input = (label, key, placeholder, more) => field(label, key, { placeholder, value: query[key], autocapitalize: 'none', ...more });
  const moment = (label, key) => input(label, key, null, { type: 'datetime-local', step: 1, value: query[key] && time(query[key]).slice(0, 19) });
  function onsubmit(event) {
    event.preventDefault();
    const [values, { format, follow, columns }] = [Object.fromEntries(new FormData(event.target)), parameters()];
    const ms = (text, extra) => text && new Date(text).getTime() + extra;
    go('records', { name, ...values, from: ms(values.from, 0), until: ms(values.until, 999), format, follow, columns });
  }
  const text = { type: 'search', id: 'text', name: 'text', value: query.text, 'aria-label': 'Text', placeholder: 'Text in key, value or headers ( / )' };
  return h('form', { onsubmit, role: 'search' },
    h('div.bar', h('input', text), h('button.primary', { id: 'search' }, 'Search'),
      h('label.grow', h('input', { type: 'checkbox', name: 'ignore_case', value: 'true', checked: query.ignore_case === 'true' }), 'Ignore case'),
      link('Read a partition by offset', 'records', { name, partition: query.only ?? 0 })),
    h('details.conditions', { open: CONDITIONS.slice(1).some((key) => query[key]) }, h('summary', 'More conditions'), h('div',
      input('JSON fields', 'field', 'customer.id = 42 and (total > 100 or city contains "York") and not coupon exists'),
      input('Key', 'key', 'The whole key'), input('Header', 'header', 'name=value'),
      moment('From', 'from'), moment('Until', 'until'), input('Partition', 'only', 'All', { type: 'number', min: 0 }))));
}

/** Grows at both ends without moving the focus, and drops rows at the other end. */
class RecordList {
  #rows = h('div');
  #records = new WeakMap();
  #opened = new Set();
  #width = 9;
  /** New records come newest first, possibly in several responses, and go before this row. */
  #insertBefore = null;
  empty = h('p.empty');
  node = h('div.card');

  constructor(source) {
    this.source = source;
  }

  get records() {
    return [...this.#rows.children].flatMap((row) => this.#records.get(row) ?? []);
  }

  clear(columns) {
    fill(this.node, recordTitles(this.node, 'Position', columns), this.#rows, this.empty);
    fill(this.#rows);
    this.#add([], () => {});
  }

  addOlder(records) {
    this.#add(records, (rows) => this.#rows.append(...rows));
    this.#trim('firstChild', 'Newer rows were dropped from this list.');
  }

  addNewer({ records, skipped }, continues) {
    if (!continues || !this.#insertBefore?.parentNode) this.#insertBefore = this.#rows.firstChild;
    const gap = skipped ? [notice('Records arrive faster than they are shown. Some are left out here.', 'muted')] : [];
    this.#add(records, (rows) => [...rows, ...gap].forEach((row) => this.#rows.insertBefore(row, this.#insertBefore)));
    this.#trim('lastChild', 'Older rows were dropped from this list.');
  }

  redraw() {
    for (const row of [...this.#rows.children]) if (this.#records.has(row)) row.replaceWith(this.#row(this.#records.get(row)));
  }

  #row(record) {
    const row = recordRow(record, this.source, this.#opened);
    this.#records.set(row, record);
    this.#width = Math.max(this.#width, `${record.partition}:${record.offset} `.length);
    return row;
  }

  #add(records, insert) {
    insert(records.map((record) => this.#row(record)));
    this.node.style.setProperty('--offset-width', `${this.#width}ch`);
    this.empty.hidden = this.#rows.hasChildNodes();
  }

  #trim(end, text) {
    if (this.#rows.childNodes.length <= LIST_ROWS_MAX) return;
    while (this.#rows.childNodes.length > LIST_ROWS_MAX) this.#rows[end].remove();
    this.#rows[end].replaceWith(notice(text, 'muted'));
  }
}

const searchWarnings = ({ warnings, undecoded }) =>
  (undecoded ? [...warnings, `Some records could not be decoded, so matches may be missing. One is ${visible(undecoded)}.`] : warnings);

/** The responses of a search of its own, to the end. */
async function* searchPages(name, firstRequest) {
  for (let page = await get('search', { name, ...firstRequest }); ; page = await get('search', { name, id: page.id })) {
    yield { records: page.records, warnings: searchWarnings(page) };
    if (page.done && !page.later) return;
    await new Promise((resolve) => setTimeout(resolve, Math.min(page.wait_ms, FOLLOW_MS)));
  }
}

export function search(user, { name, ...rest }) {
  const query = Object.fromEntries([...CONDITIONS, 'ignore_case', 'columns'].map((key) => [key, rest[key] || null]));
  const firstRequest = { ...query, only: null, partition: query.only };
  const isFiltered = CONDITIONS.some((key) => key !== 'only' && query[key]);
  const [list, messages, progress] = [new RecordList({ name, canSend: user.changes }), h('div'), h('span.muted.grow', { role: 'status' })];
  const stop = button('Stop', () => (wanted > found ? findUpTo(0) : findUpTo(found + MATCHES_PER_PAGE)));
  const more = button('Older', () => findUpTo(found + MATCHES_PER_PAGE));
  /** The latest responses about older and about newer records. */
  let [older, newer] = [null, null];
  let [id, found, wanted, isAsking, failure, queue] = [null, 0, 0, false, null, Promise.resolve()];
  const warnings = () => [...new Set([older, newer].filter(Boolean).flatMap(searchWarnings))];
  const save = () => saveRecords(name, { records: list.records, warnings: warnings(), columns: older.columns }, () => searchPages(name, firstRequest));

  /** One at a time, because the broker takes a search out of its table while it works on it. */
  function ask(values) {
    const response = queue.then(() => get('search', { name, ...values }));
    queue = response.catch((error) => { if (error.status === GONE) id = null; });
    return response;
  }

  async function findUpTo(total) {
    if (!id) return refresh();
    [wanted, failure] = [total, null];
    draw();
    if (isAsking) return;
    isAsking = true;
    try {
      while (found < wanted) {
        await new Promise((resolve) => setTimeout(resolve, Math.min(older.wait_ms, FOLLOW_MS)));
        if (found >= wanted || !id || !list.node.isConnected) break;
        addOlder(await ask({ id }));
      }
    } catch (error) {
      // The broker may have gone on without this page, so the search must begin again.
      [failure, id] = [error.message, null];
    }
    [isAsking, wanted] = [false, 0];
    draw();
  }

  function addOlder(response) {
    older = response;
    found += older.records.length;
    if (older.done) wanted = 0;
    list.addOlder(older.records);
    draw();
  }

  function draw() {
    const [isRunning, { offsets, remaining, done, later }] = [found < wanted, older];
    const state = isRunning ? 'Searching' : (done && 'Finished') || (found < MATCHES_PER_PAGE && 'Stopped') || 'Paused';
    const searched = `${state}: ${count(found)} found in ${count(offsets - remaining)} of ${count(offsets)} offsets, ${bytes(older.bytes)} read`;
    const bar = isRunning && h('progress', { value: offsets - remaining, max: offsets, 'aria-label': 'Searched' });
    patch(progress, bar, isFiltered || isRunning ? searched : `Newest first, of ${count(offsets)} offsets`);
    stop.hidden = done || !(isFiltered || isRunning);
    stop.textContent = isRunning ? 'Stop' : 'Continue';
    more.hidden = done ? !later : found < MATCHES_PER_PAGE;
    more.textContent = done ? `Search ${count(later)} later offsets for records that are out of order` : 'Older';
    if (!id) stop.textContent = more.textContent = 'Search again';
    list.empty.textContent = (!done && 'Nothing found so far.') || (isFiltered ? 'No record matches.' : 'There are no records.');
    patch(messages, failure && notice(failure, 'bad'), warnings().map((text) => notice(text)));
  }

  return {
    title: name,
    heading: [topicHeading(user, name, 'records'), searchForm(name, query)],
    body: [messages, h('div.bar', progress, stop, toggle('Follow', 'follow', refresh), formatSelect(() => list.redraw()), columnsButton(), button('Save', save)),
      list.node, h('div.bar', more)],
    load: async () => (id ? { arrived: await ask({ id, newer: true }) } : { first: await ask(firstRequest) }),
    isStill: () => !parameters().follow || isBeingRead(list.node),
    refreshMs: () => (newer && !newer.done ? newer.wait_ms : FOLLOW_MS),
    show({ first, arrived }) {
      if (arrived) {
        list.addNewer(arrived, newer && !newer.done);
        newer = arrived;
        return draw();
      }
      [id, found, newer, failure] = [first.id, 0, null, null];
      list.clear(first.columns);
      addOlder(first);
      if (!first.done) findUpTo(MATCHES_PER_PAGE);
    },
  };
}
