// A table that sorts, filters and pages. Only one page of rows is in the document.

import { button, h, parameters, patch, remember } from './dom.js';
import { count, plain } from './format.js';

const PAGE_ROWS = 50;
let collator;

function compare(a, b) {
  if (a == null || b == null) return (a != null) - (b != null);
  if (typeof a !== 'string') return (a > b) - (a < b);
  collator ??= new Intl.Collator('en', { numeric: true });
  return collator.compare(a, b);
}

export class Table {
  #rows = [];
  #page = 0;
  #body = h('tbody');
  #empty = h('p.empty', 'Loading…');
  #position = h('span.muted.grow');
  #previous = button('Previous', () => this.#turn(-1));
  #next = button('Next', () => this.#turn(1));
  #pager = h('div.bar', { hidden: true }, this.#position, this.#previous, this.#next);

  /**
   * A column is `[key, title, classes, show(value, row)]`; a phone leaves out those of the class `wide`.
   * `sort` is a key, after a minus for descending order. With `search(row)`, which gives its text, there is a filter.
   */
  constructor({ name, columns, sort = columns[0][0], empty, search, onsearch, controls }) {
    Object.assign(this, { name, columns, empty, search, sort: parameters()[name] ?? sort });
    this.headers = columns.map(([key, title, classes = '']) =>
      h(`th.${classes}`, { scope: 'col' }, button(title, () => this.#sortBy(key, classes.includes('number')))));
    const oninput = (event) => {
      remember({ q: event.target.value });
      this.#page = 0;
      this.show(this.#rows);
      onsearch?.();
    };
    const label = `Filter ${name}`;
    const filter = h('input', { type: 'search', 'aria-label': label, placeholder: `${label} ( / )`, value: parameters().q, oninput });
    const table = h('table', { 'aria-label': name }, h('thead', h('tr', this.headers)), this.#body);
    this.node = h('section', search && h('div.bar', filter, controls), h('div.card.scroll', table, this.#empty), this.#pager);
  }

  show(rows) {
    this.#rows = rows;
    const filter = this.search && parameters().q?.toLowerCase();
    const [key, sign] = this.sort.startsWith('-') ? [this.sort.slice(1), -1] : [this.sort, 1];
    const matching = rows.filter((row) => !filter || this.search(row).toLowerCase().includes(filter));
    const first = this.columns[0][0];
    matching.sort((a, b) => sign * compare(a[key], b[key]) || compare(a[first], b[first]));
    this.headers.forEach((header, index) => {
      header.ariaSort = this.columns[index][0] === key ? (sign > 0 ? 'ascending' : 'descending') : null;
    });

    const lastPage = Math.max(0, Math.ceil(matching.length / PAGE_ROWS) - 1);
    this.#page = Math.min(this.#page, lastPage);
    const start = this.#page * PAGE_ROWS;
    const shown = matching.slice(start, start + PAGE_ROWS);
    const cells = (row) => this.columns.map(([key, , classes = '', show = plain]) => h(`td.${classes}`, show(row[key], row)));
    patch(this.#body, shown.map((row) => h('tr', cells(row))));
    this.#empty.hidden = shown.length > 0;
    this.#empty.textContent = filter ? `No ${this.name} match the filter.` : this.empty;
    this.#pager.hidden = lastPage === 0;
    this.#position.textContent = `${count(start + 1)}–${count(start + shown.length)} of ${count(matching.length)}`;
    this.#previous.disabled = this.#page === 0;
    this.#next.disabled = this.#page === lastPage;
  }

  #sortBy(key, largestFirst) {
    const [first, second] = largestFirst ? [`-${key}`, key] : [key, `-${key}`];
    this.sort = this.sort === first ? second : first;
    this.#page = 0;
    remember({ [this.name]: this.sort });
    this.show(this.#rows);
  }

  #turn(pages) {
    this.#page += pages;
    this.show(this.#rows);
  }
}
