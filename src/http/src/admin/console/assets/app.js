// The frame: login, routing and refreshing.
// A page is a function of the user and the URL's parameters. It returns `{title, heading, body, load(), show(data)}`.
// With `isStill()` it can hold back a refresh, and with `refreshMs()` choose its time.

import { get, post, stored } from './api.js';
import { button, currentPage, field, fill, form, h, link, notice, parameters, patch, tabs } from './dom.js';
import { acls, quotas, users } from './access.js';
import { balancer, disks, quorum, reassignments } from './cluster.js';
import { brokerConfig } from './configs.js';
import { group, groupConfig, groups, topicGroups, transactions } from './groups.js';
import { mqttClients } from './mqtt.js';
import { overview } from './overview.js';
import { records } from './records.js';
import { newSchema, schemas, subject } from './schemas.js';
import { topic, topicConfig, topics } from './topics.js';
import { connectionList, usageByClient, usageByTopic, usageByUser } from './usage.js';

/** Each page, with its entry in the navigation. */
const PAGES = new Map([
  ['', [overview, '']],
  ['topics', [topics, 'topics']],
  ['topic', [topic, 'topics']],
  ['topic-config', [topicConfig, 'topics']],
  ['topic-groups', [topicGroups, 'topics']],
  ['records', [records, 'topics']],
  ['schemas', [schemas, 'schemas']],
  ['subject', [subject, 'schemas']],
  ['new-schema', [newSchema, 'schemas']],
  ['disks', [disks, 'disks']],
  ['quorum', [quorum, 'disks']],
  ['reassignments', [reassignments, 'disks']],
  ['balancer', [balancer, 'disks']],
  ['acls', [acls, 'acls']],
  ['users', [users, 'acls']],
  ['quotas', [quotas, 'acls']],
  ['groups', [groups, 'groups']],
  ['transactions', [transactions, 'groups']],
  ['group', [group, 'groups']],
  ['group-config', [groupConfig, 'groups']],
  ['usage-users', [usageByUser, 'usage-users']],
  ['usage-clients', [usageByClient, 'usage-users']],
  ['usage-topics', [usageByTopic, 'usage-users']],
  ['connections', [connectionList, 'usage-users']],
  ['mqtt', [mqttClients, 'mqtt']],
  ['broker-config', [brokerConfig, 'broker-config']],
]);
const SECTIONS = { '': 'Overview', topics: 'Topics', groups: 'Groups', schemas: 'Schemas', mqtt: 'MQTT', 'usage-users': 'Usage', disks: 'Cluster', acls: 'Access', 'broker-config': 'Configuration' };
const REFRESH_MS = 5000;
/** Rates need a second response. */
const FIRST_REFRESH_MS = 1000;

const [main, nav, controls, status] = ['main', 'nav', '#controls', '#status'].map((it) => document.querySelector(it));
let session;
let isPaused = false;
/** The page that is shown; responses for any other are dropped. */
let current;

function report(problem, isStale = false) {
  patch(status, problem && notice(problem, 'bad'));
  document.body.classList.toggle('stale', isStale);
}

function schedule(page, delayMs, isForced) {
  clearTimeout(page.timer);
  page.timer = setTimeout(() => {
    if (page !== current) return;
    const isIdle = isPaused || document.hidden || (page.isLoaded && page.isStill?.());
    if (page.isLoading || (isIdle && !isForced)) schedule(page, 250, isForced);
    else update(page);
  }, delayMs);
}

async function update(page) {
  const began = performance.now();
  Object.assign(page, { isLoading: true, timer: null });
  const [data, error] = await page.load().then((data) => [data], (error) => [null, error]);
  page.isLoading = false;
  if (page !== current) return;
  if (error?.status === 401) return start();
  if (data) {
    report(null);
    page.show(data);
    if (!page.isLoaded) fill(page.content, page.body);
    patch(page.warnings, data.warnings?.map((text) => notice(text)));
    // Paging keeps the focus on its button.
    if (!page.isLoaded && document.activeElement === main) document.getElementById(page.focusId)?.focus();
    page.isLoaded = true;
  } else if (page.isLoaded && !(error.status < 500)) {
    report(`${error.message} What you see is out of date. Retrying…`, true);
  } else {
    report(null);
    patch(page.content, h('div', { role: 'alert' }, notice(error.message, 'bad')));
    page.isLoaded = false;
    // Each retry would be a line in the audit log.
    if (error.status === 403) return;
  }
  // A page that is expensive for the broker asks less often.
  const backoffMs = Math.min(10 * (performance.now() - began), 30_000);
  const delayMs = page.updates++ ? Math.max(REFRESH_MS, backoffMs) : FIRST_REFRESH_MS;
  if (!page.timer) schedule(page, (data && page.refreshMs?.()) ?? delayMs);
}

function route() {
  if (!session?.user) return;
  const [create, section] = PAGES.get(currentPage()) ?? [];
  const offered = Object.entries(SECTIONS).filter(([name]) => name !== 'mqtt' || session.user.mqtt);
  fill(nav, !session.user.controller && tabs(Object.fromEntries(offered), section));
  report(null);
  const frame = { warnings: h('div'), content: h('div', h('p.empty', 'Loading…')), focusId: document.activeElement.id, updates: 0 };
  current = create && { ...create(session.user, parameters()), ...frame };
  if (!current) return fill(main, h('p.empty', 'There is no such page. ', link('Go to the overview.', '')));
  document.title = `${current.title} · corelog`;
  fill(main, current.heading, current.warnings, current.content);
  update(current);
}

function loginPage({ login, password, token }) {
  const submit = async (fields) => {
    stored.session = (await post('login', fields)).session;
    await start();
  };
  const secret = (label, autocomplete) => field(label, 'secret', { type: 'password', required: true, autocomplete });
  const user = field('User name', 'user', { required: true, autocomplete: 'username', autocapitalize: 'none' });
  let hint = login === 'admin' ? 'Use the credentials of the admin listener.' : 'Use your Kafka credentials.';
  if (!password && !token) hint = 'This cluster has access control, but no login that a browser can use. An operator can choose one with corelog.console.login.';
  if (login === 'certificate') hint = 'Your browser presented no client certificate. Install one, and open this page again.';
  return h('div.card.login', h('h1', 'Log in'), h('p.muted', hint),
    !isSecureContext && notice('This connection is not encrypted. Others on the network can read what you enter.'),
    password && form([user, secret('Password', 'current-password')], 'Log in', submit),
    token && form(secret(login === 'admin' ? 'Token' : 'OAuth access token', 'off'), 'Log in with token', submit));
}

function switchTheme() {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const chosen = (stored.theme || system) === 'dark' ? 'light' : 'dark';
  document.documentElement.style.colorScheme = stored.theme = chosen === system ? '' : chosen;
}

function pause(event) {
  isPaused = !isPaused;
  event.target.textContent = isPaused ? 'Resume' : 'Pause';
}

async function logOut() {
  // If the broker is down, forgetting the token is enough.
  await post('logout', {}).catch(() => {});
  delete stored.session;
  start();
}

async function start() {
  [current, session, isPaused] = [null, null, false];
  [main, nav, controls].forEach((node) => fill(node));
  try {
    session = await get('session');
  } catch (error) {
    report(`${error.message} Retrying…`);
    return setTimeout(start, FIRST_REFRESH_MS);
  }
  const { user, login } = session;
  fill(controls,
    user && h('span.muted', `Node ${user.node}`, !user.changes && ' · read-only', login !== 'none' && ` · ${user.principal}`),
    user && button('Pause', pause, { title: 'Pause or resume the automatic refresh' }),
    button('Theme', switchTheme, { title: 'Switch between light and dark' }),
    user && ['sasl', 'admin'].includes(login) && button('Log out', logOut));
  if (user) return route();
  report(null);
  document.title = 'Log in · corelog';
  fill(main, loginPage(session));
  main.querySelector('input')?.focus();
}

addEventListener('hashchange', () => {
  route();
  if (session?.user) main.focus({ preventScroll: true });
});
addEventListener('refresh', () => current && schedule(current, 200, true));
addEventListener('storage', (event) => event.key === 'session' && start());
addEventListener('keydown', (event) => {
  const filter = main.querySelector('[type=search]');
  if (event.key !== '/' || !filter || event.target.matches('input:not([type=checkbox]), textarea')) return;
  event.preventDefault();
  filter.focus();
});
document.documentElement.style.colorScheme = stored.theme ?? '';
start();
