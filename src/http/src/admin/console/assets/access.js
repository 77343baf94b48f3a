// ACLs, SCRAM users and quotas.

import { get, post } from './api.js';
import { badge, button, choice, dialog, field, h, parameters, refresh, tabs } from './dom.js';
import { byteRate, count, visible } from './format.js';
import { Table } from './table.js';

const ACCESS_TABS = { acls: 'ACLs', users: 'Users', quotas: 'Quotas' };
const RESOURCE_TYPES = ['TOPIC', 'GROUP', 'CLUSTER', 'TRANSACTIONAL_ID', 'DELEGATION_TOKEN', 'USER'];
const OPERATIONS = ['READ', 'WRITE', 'DESCRIBE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'CLUSTER_ACTION',
  'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS', 'TWO_PHASE_COMMIT', 'ALL'];
const QUOTA_KEYS = ['producer_byte_rate', 'consumer_byte_rate', 'request_percentage', 'controller_mutation_rate', 'connection_creation_rate'];
const ENTITY_TYPES = { user: 'User', 'client-id': 'Client id', ip: 'IP address' };
const DEFAULT_ENTITY = '<default>';

/** The endpoint, the table and the response's member all have the name `page`. `actions` is the column of buttons. */
function accessPage(user, page, { add, actions, columns, toRow = (row) => row, ...options }) {
  const table = new Table({ name: page, onsearch: refresh, columns: user.changes ? [...columns, ['change', 'Change', '', actions]] : columns, ...options });
  const addButton = user.changes && button(...add, { class: 'primary' });
  return {
    title: ACCESS_TABS[page],
    heading: [h('div.bar', h('h1', 'Access'), addButton), h('nav', { 'aria-label': 'Access' }, tabs(ACCESS_TABS, page))],
    body: table.node,
    load: () => get(page, { q: parameters().q }),
    show(data) {
      if (data.disabled) table.empty = 'This cluster has no authorizer, so every client may do everything.';
      table.show(data[page].map(toRow));
    },
  };
}

/** A table keeps a button for as long as its label stays the same, so `what` must tell all that `onclick` uses. */
const rowButton = (text, what, onclick) => button(text, onclick, { 'aria-label': `${text} ${what}` });
const postAndRefresh = (endpoint, fields) => post(endpoint, fields).then(refresh);

function createAcl() {
  const onchange = ({ target }) => { if (target.value === 'CLUSTER') target.form.elements.name.value = 'kafka-cluster'; };
  const content = [
    h('div.pair', field('Principal', 'principal', { required: true, placeholder: 'User:alice' }), field('Host', 'host', { required: true, value: '*' })),
    h('div.pair', choice('Permission', 'permission', ['ALLOW', 'DENY']), choice('Operation', 'operation', OPERATIONS)),
    h('div.pair', choice('Resource type', 'type', RESOURCE_TYPES, { onchange }), choice('Pattern', 'pattern', ['LITERAL', 'PREFIXED'])),
    field('Resource name', 'name', { required: true, placeholder: '* for all' }),
  ];
  dialog('Add an ACL', content, 'Add', (fields) => postAndRefresh('create-acl', fields));
}

function aclActions(_, acl) {
  const text = `${acl.permission} ${acl.principal} from ${acl.host} to ${acl.operation} ${acl.type} ${acl.name} (${acl.pattern})`;
  return rowButton('Delete', text, () => dialog('Delete this ACL', h('p', visible(text)), 'Delete', () => postAndRefresh('delete-acl', acl)));
}

export const acls = (user) => accessPage(user, 'acls', {
  add: ['Add ACL', createAcl],
  actions: aclActions,
  empty: 'There are no ACLs.',
  search: (acl) => `${acl.principal} ${acl.name}`,
  columns: [
    ['principal', 'Principal', 'text', visible],
    ['permission', 'Permission', '', (permission) => badge(permission, permission === 'DENY' ? 'bad' : 'good')],
    ['operation', 'Operation'],
    ['type', 'Resource type'],
    ['name', 'Resource', 'text', (name, { pattern }) => [visible(name), ' ', pattern === 'PREFIXED' && badge('Prefix', 'muted')]],
    ['host', 'Host', '', visible],
  ],
});

function setPassword(credential) {
  const who = !credential && [field('User name', 'name', { required: true }), choice('Mechanism', 'mechanism', ['SCRAM-SHA-512', 'SCRAM-SHA-256'])];
  const content = [who, field('Password', 'password', { type: 'password', required: true, autocomplete: 'new-password' })];
  const title = credential ? `New password of ${visible(credential.name)}` : 'Add a user';
  dialog(title, content, 'Save', (fields) => postAndRefresh('set-password', { ...credential, ...fields }));
}

function userActions(_, { name, mechanism }) {
  const remove = () => dialog(`Delete ${visible(name)}`, h('p', `The user can no longer log in with ${mechanism}. ACLs and quotas stay.`),
    'Delete', () => postAndRefresh('delete-password', { name, mechanism }));
  const what = `${name} ${mechanism}`;
  return [rowButton('Set password', what, () => setPassword({ name, mechanism })), ' ', rowButton('Delete', what, remove)];
}

export const users = (user) => accessPage(user, 'users', {
  add: ['Add user', () => setPassword()],
  actions: userActions,
  empty: 'There are no SCRAM users. Those of other mechanisms are not kept in the cluster.',
  search: (row) => row.name,
  columns: [['name', 'User', 'text', visible], ['mechanism', 'Mechanism'], ['iterations', 'Iterations', 'number.wide', count]],
});

const quotaInput = (value) => field('Limit', 'value', { type: 'number', min: 0, step: 'any', required: true, value });

function addQuota() {
  const content = [h('p', `For a user, a client id, both, or an IP address. ${DEFAULT_ENTITY} stands for each that has no quota of its own.`),
    Object.entries(ENTITY_TYPES).map(([type, label]) => field(label, type)), choice('Quota', 'key', QUOTA_KEYS), quotaInput()];
  dialog('Add a quota', content, 'Save', ({ key, value, ...names }) => {
    const entity = Object.entries(names).filter(([, name]) => name).map(([type, name]) => [type, name === DEFAULT_ENTITY ? null : name]);
    return postAndRefresh('alter-quota', { entity: JSON.stringify(Object.fromEntries(entity)), key, value });
  });
}

function quotaActions(_, { who, entity, key, value }) {
  const remove = h('button', { name: 'remove', value: 1, formnovalidate: true }, 'Remove');
  const save = (fields) => postAndRefresh('alter-quota', { entity: JSON.stringify(entity), key, value: fields.remove ? '' : fields.value });
  return rowButton('Edit', `${key} of ${who}, now ${value}`, () => dialog(`${key} of ${who}`, quotaInput(value), 'Save', save, remove));
}

const entityText = (entity) =>
  Object.entries(entity).map(([type, name]) => (name == null ? `default ${type}` : `${type} "${visible(name)}"`)).reverse().join(', ');

export const quotas = (user) => accessPage(user, 'quotas', {
  add: ['Add quota', addQuota],
  actions: quotaActions,
  empty: 'There are no quotas.',
  search: (row) => Object.values(row.entity).join(' '),
  toRow: (row) => ({ ...row, who: entityText(row.entity) }),
  columns: [['who', 'For', 'text'], ['key', 'Quota'], ['value', 'Limit', 'number', (value, { key }) => (key.endsWith('byte_rate') ? byteRate(value) : value)]],
});
