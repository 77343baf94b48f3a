// Building blocks. Strings only ever become text nodes.

const present = (children) => children.flat(Infinity).filter((child) => child || child === 0);

/** `h('a.brand', {href}, 'text')`. The attributes are optional; `onclick` and the like add listeners. */
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const isSvg = tag === 'svg' || tag === 'path';
  const node = isSvg ? document.createElementNS('http://www.w3.org/2000/svg', tag) : document.createElement(tag);
  node.classList.add(...classes.filter(Boolean));
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) node.addEventListener(name.slice(2), value);
    else if (value != null && value !== false) node.setAttribute(name, value === true ? '' : value);
  }
  node.append(...present(children));
  return node;
}

export const fill = (parent, ...children) => parent.replaceChildren(...present(children));

/** As `fill`, but keeps what has not changed, so that focus and selected text survive a refresh. */
export function patch(parent, ...children) {
  const wanted = [...h('div', children).childNodes];
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
  wanted.forEach((node, index) => {
    const old = parent.childNodes[index];
    if (!old) parent.append(node);
    else if (old.isEqualNode(node)) return;
    else if (old.cloneNode().isEqualNode(node.cloneNode())) patch(old, ...node.childNodes);
    else old.replaceWith(node);
  });
}

// All state of a page is in the URL's fragment, so that a link shows the same to someone else.
export const currentPage = () => location.hash.slice(2).split('?')[0];
export const parameters = () => Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, '')));

export function href(page, values = {}) {
  const query = new URLSearchParams(Object.entries(values).filter(([, value]) => value != null && value !== ''));
  return `#/${page}${query.size ? '?' : ''}${query}`;
}

export const remember = (values) => history.replaceState(null, '', href(currentPage(), { ...parameters(), ...values }));
export const reload = () => dispatchEvent(new Event('hashchange'));
export const refresh = () => dispatchEvent(new Event('refresh'));

export function go(page, values) {
  history.pushState(null, '', href(page, values));
  reload();
}

export const link = (text, page, values) => h('a', { href: href(page, values) }, text);
export const button = (text, onclick, attributes) => h('button', { type: 'button', onclick, ...attributes }, text);
export const badge = (text, tone) => h(`span.badge.${tone}`, text);
export const notice = (text, tone = 'warn') => h(`p.notice.${tone}`, text);
export const field = (label, name, attributes) => h('label', label, h('input', { name, autocomplete: 'off', ...attributes }));

export const area = (label, name, attributes, text) => h('label', label, h('textarea', { name, rows: 3, spellcheck: 'false', ...attributes }, text));

/** A field of a form. `options` has the texts by value, or is a list of values or of `[value, text]`. */
export function choice(label, name, options, attributes) {
  const entries = Array.isArray(options) ? options.map((it) => (Array.isArray(it) ? it : [it, it])) : Object.entries(options);
  return h('label', label, h('select', { name, ...attributes }, entries.map(([value, text]) => h('option', { value }, text))));
}

export const tiles = (...items) =>
  h('dl.tiles', items.filter(Boolean).map(([label, value, tone]) => h('div.card', h('dt', label), h(`dd.${tone || ''}`, value))));

export const tabs = (pages, current, values) => Object.entries(pages).map(([page, label]) =>
  h('a', { href: href(page, values), 'aria-current': page === current && 'page' }, label));

export function select(label, options, chosen, onchange) {
  const items = Object.entries(options).map(([value, text]) => h('option', { value, selected: value === chosen }, text));
  return h('label', label, h('select', { onchange: (event) => onchange(event.target.value) }, items));
}

/** A checkbox whose state is the URL parameter `name`. */
export function toggle(label, name, changed) {
  const onchange = (event) => {
    remember({ [name]: event.target.checked ? 1 : null });
    changed();
  };
  return h('label', h('input', { type: 'checkbox', name, checked: name in parameters(), onchange }), label);
}

/** A form that shows what `submit(fields)` throws. */
export function form(content, action, submit, ...buttons) {
  const error = h('div', { role: 'alert' });
  let isBusy = false;
  async function onsubmit(event) {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    fill(error);
    await submit(Object.fromEntries(new FormData(event.target, event.submitter)))
      .catch((failure) => fill(error, notice(failure.message, 'bad')));
    isBusy = false;
  }
  return h('form.stacked', { onsubmit }, content, error, h('div.bar', h('button.primary', action), buttons));
}

export function dialog(title, content, action, submit, ...buttons) {
  const close = () => node.close();
  const node = h('dialog.card', { 'aria-label': title, onclose: () => node.remove() }, h('h2', title),
    form(content, action, (fields) => submit(fields).then(close), buttons, button('Cancel', close)));
  document.querySelector('main').append(node);
  node.showModal();
}

export function saveFile(name, blob) {
  const url = URL.createObjectURL(blob);
  h('a', { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** For what cannot be undone. */
export function typedDialog(title, name, content, submit) {
  dialog(title, [content, field('Type its name to confirm', 'typed')], 'Delete', async ({ typed, ...fields }) => {
    if (typed !== name) throw new Error('The name does not match.');
    await submit(fields);
  });
}
