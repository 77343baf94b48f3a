// The registry's subjects, one subject's versions with their differences and compatibility, and registering a schema.

import { get, post } from './api.js';
import { diffLines } from './diff.js';
import { area, badge, button, choice, field, fill, form, go, h, link, notice, parameters, refresh, select, tiles } from './dom.js';
import { count, indentJson, visible } from './format.js';
import { Table } from './table.js';

const CONTEXT_LINES = 4;
const DIFF_LINES_MAX = 5000;
/** The registry's form of a problem and its remedy. */
const CONFLICT = /^\{errorType:'\w+', description:'(.*)', additionalInfo:'(.*)'\}$/s;

const canRegister = (user) => user.changes && user.registry;
const readableSchema = (text) => indentJson(text) ?? text;
const textBlock = (text) => h('pre.card', { tabindex: 0 }, visible(text));

export function schemas(user, { id }) {
  const empty = id ? `No subject that you may read has schema ${id}.` : 'No schemas to show. They appear when a client registers one.';
  const table = new Table({ name: 'subjects', empty, search: (row) => row.name, onsearch: refresh, columns: [
    ['name', 'Subject', 'text', (name, row) =>
      [link(visible(name), 'subject', { name, version: id && row.version }), row.deleted && badge('Deleted', 'muted')]],
    ['type', 'Type'],
    ['version', id ? 'Version' : 'Latest version', 'number'],
    ['id', 'Id', 'number.wide'],
    ['compatibility', 'Compatibility', 'wide'],
  ] });
  const title = id ? `Subjects with schema ${id}` : 'Schemas';
  const load = () => get('subjects', { q: parameters().q, id });
  const add = canRegister(user) && button('Register schema', () => go('new-schema'), { class: 'primary' });
  return { title, heading: h('div.bar', h('h1', title), add), body: table.node, load, show: (data) => table.show(data.subjects) };
}

function differences(before, after) {
  const lines = diffLines(readableSchema(before), readableSchema(after));
  const isNear = (at) => lines.slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1).some(([sign]) => sign !== ' ');
  const kept = lines.flatMap((line, at) => (isNear(at) && [line]) || (at > 0 && isNear(at - 1) ? [[' ', '…']] : []));
  if (!kept.length) return h('p.muted', 'The texts are the same.');
  const shown = kept.slice(0, DIFF_LINES_MAX).map(([sign, text]) => h({ '+': 'ins', '-': 'del', ' ': 'div' }[sign], `${sign} ${visible(text)}`));
  return [h('pre.card.diff', { tabindex: 0 }, shown), kept.length > DIFF_LINES_MAX && h('small', `The first ${count(DIFF_LINES_MAX)} lines.`)];
}

function verdict(reader, writer, findings) {
  const text = `Version ${reader} ${findings.length ? 'cannot' : 'can'} read the records of version ${writer}.`;
  const reasons = findings.map(({ path, problem, remedy }) => h('span.advice', path && [h('code', visible(path)), ' '], visible(problem), remedy && `. ${visible(remedy)}`));
  return notice([text, reasons], findings.length ? 'bad' : 'good');
}

/** Without a `name` it asks for the subject. Only what has been checked can be registered. */
function schemaForm(user, { name, type = 'AVRO', text, references = [] }) {
  const result = h('div', { role: 'status' });
  let edits = 0;
  async function check(fields) {
    fill(result);
    const [values, editsBefore] = [{ name, ...fields }, edits];
    const { is_compatible: isCompatible, messages = [], latest } = await post('check-schema', values);
    if (edits !== editsBefore) return;
    const reasons = messages.map((message) => h('span.advice', visible(message.replace(CONFLICT, '$1. $2'))));
    const register = () => post('register-schema', values).then(({ version }) => go('subject', { name: values.name, version }));
    const accepted = latest ? `It is compatible under the subject's level, ${latest.compatibility}.` : 'It is valid, and would be the first version of this subject.';
    fill(result, latest && [h('h2', `Changes to version ${latest.version}`), differences(latest.text, values.schema)],
      isCompatible ? notice(accepted, 'good') : notice(['The registry would refuse it.', reasons], 'bad'),
      isCompatible && canRegister(user) && form([], 'Register', register));
    result.scrollIntoView({ block: 'nearest' });
  }
  function oninput() {
    edits++;
    fill(result);
  }
  const types = choice('Type', 'type', ['AVRO', 'PROTOBUF', 'JSON']);
  types.lastChild.value = type;
  const fields = h('div', { oninput },
    h('div.pair', name == null && field('Subject', 'name', { required: true, placeholder: 'orders-value' }), types),
    area(name == null ? 'Schema text' : 'The next version', 'schema', { rows: 10, required: true }, text),
    area('References', 'references', { rows: 1, placeholder: '[{"name": "money.proto", "subject": "money", "version": 1}]' },
      references.length > 0 && JSON.stringify(references)));
  return [form(fields, 'Check', check), result];
}

export function newSchema(user) {
  const title = 'Register a schema';
  return { title, heading: h('div.bar', h('h1', title)), body: schemaForm(user, {}), load: async () => ({}), show() {}, isStill: () => true };
}

export function subject(user, { name = '', version, compare }) {
  const body = h('div');
  function show({ shown, compared, versions, references, ...data }) {
    const options = Object.fromEntries([shown, ...versions].map((it) => [it.version, `${it.version}${it.deleted ? ' (deleted)' : ''}`]));
    const picker = (label, id, choices, chosen, values) => {
      const node = select(label, choices, String(chosen), (number) => go('subject', { name, ...values(number) }));
      node.lastChild.id = id;
      return node;
    };
    const json = (title, value) => value && [h('h2', title), textBlock(JSON.stringify(value, null, 2))];
    fill(body,
      tiles(['Type', shown.type], ['Schema id', shown.id], ['Compatibility', data.compatibility], ['Mode', data.mode]),
      h('div.bar', picker('Version', 'version', options, shown.version, (number) => ({ version: number })),
        versions.length > 1 && picker('Compare with', 'compare', compared ? options : { ...options, '': 'None' }, compared?.version ?? '',
          (number) => ({ version: shown.version, compare: number })),
        h('span.muted.wide', `GUID ${data.guid}`)),
      textBlock(readableSchema(data.text)),
      references.length > 0 && [h('h2', 'References'), h('ul', references.map((it) =>
        h('li', `${visible(it.name)}: `, link(`${visible(it.subject)}, version ${it.version}`, 'subject', { name: it.subject, version: it.version }))))],
      json('Metadata', data.metadata), json('Rule set', data.rule_set),
      compared && [h('h2', `Differences from version ${compared.version}`), differences(compared.text, data.text),
        verdict(shown.version, compared.version, compared.backward), verdict(compared.version, shown.version, compared.forward)],
      h('h2', canRegister(user) ? 'Register a new version' : 'Check a schema'),
      schemaForm(user, { name, type: shown.type, text: readableSchema(data.text), references }));
  }
  const title = visible(name);
  // A refresh would replace what the user is typing.
  return { title, heading: h('div.bar', h('h1', title)), body, load: () => get('subject', { name, version, compare }), show, isStill: () => true };
}
