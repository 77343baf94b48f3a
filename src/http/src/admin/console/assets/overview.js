// The cluster, this node, and its charts.

import { get } from './api.js';
import { chart } from './chart.js';
import { badge, h, link, notice, parameters, patch, remember, select, tiles } from './dom.js';
import { ago, byteRate, bytes, count, duration, micros, percent, short } from './format.js';
import { Table } from './table.js';

const SPANS = { 5: '5 minutes', 15: '15 minutes', 60: 'hour' };

function problems({ health }) {
  return [
    ...health.failed_log_dirs.map((path) => `The log directory ${path} has failed. Its replicas are offline.`),
    ...health.silent_cores.map((core) => `Core ${core} does not respond.`),
    health.remote_storage?.error && `Tiered storage fails: ${health.remote_storage.error}`,
    ...health.failed_services.filter(({ service }) => service !== 'tiered_storage').map(({ service, reason }) => `The service ${service} has failed: ${reason}`),
    (health.membership ?? 'active') !== 'active' && `This node is ${health.membership.replace('_', ' ')}. Its view may be out of date.`,
  ].filter(Boolean);
}

/** Commands stand between backticks. */
const withCommands = (text) => text.split('`').map((part, index) => (index % 2 ? h('code', part) : part));

export const warning = ({ problem, message, advice }) =>
  notice([message, h('span.advice', withCommands(advice))], problem === 'other_cluster' ? 'bad' : 'warn');

function shortages({ health, log_dirs: dirs }, user) {
  const show = (text, tone) => notice([text, !user.controller && link('See what frees space.', 'disks')], tone);
  const filling = dirs.filter(({ path, shortage }) => shortage && !health.full_log_dirs.includes(path));
  return [
    ...health.full_log_dirs.map((path) => show(`The log directory ${path} is full. Writes to it are rejected. `, 'bad')),
    ...filling.map(({ path, shortage }) => show(`The log directory ${path} ${shortage}. `, 'warn')),
  ];
}

function summary(data, user) {
  const { node, brokers, offline, under_replicated: underReplicated } = data;
  const active = brokers.filter((broker) => broker.state === 'Active').length;
  let state = node && badge('Healthy', 'good');
  if (node?.health.warnings.length || data.broker_problems.length) state = badge('Needs attention', 'warn');
  if (underReplicated || active < brokers.length || node?.health.status === 'degraded') state = badge('Degraded', 'warn');
  if (offline) state = badge('Partitions offline', 'bad');
  if (node?.health.status === 'unavailable') state = badge('Unavailable', 'bad');
  const unhealthy = (number) => (number && !user.controller ? link(count(number), 'topics', { unhealthy: 1 }) : count(number));
  const controller = node?.health.active_controller == null ? '–' : `Node ${node.health.active_controller}`;
  const about = node && ` · corelog ${node.version} · up ${duration(node.uptime_ms)}`;
  return [
    h('div.bar', h('h1', 'Overview'), state, h('span.muted', `Cluster ${data.cluster_id}`, about)),
    node && problems(node).map((text) => notice(text, 'bad')),
    node && shortages(node, user),
    data.broker_problems.map(({ message, is_unknown: isUnknown }) =>
      notice([message, ' ', isUnknown ? 'Its state is unknown.' : link('See the disks.', 'disks')])),
    node?.health.warnings.map(warning),
    tiles(
      ['Active brokers', `${active} of ${brokers.length}`, active < brokers.length && 'warn'],
      ['Active controller', user.member || user.controller ? controller : 'This node'],
      ['Topics', count(data.topics)],
      ['Partitions', count(data.partitions)],
      ...(node?.health.remote_storage ? [['Waiting for upload', bytes(node.health.remote_storage.copy_lag_bytes)]] : []),
      ['Under-replicated', unhealthy(underReplicated), underReplicated && 'warn'],
      ['Offline partitions', unhealthy(offline), offline && 'bad']),
    !node && notice('Charts and disks need the DESCRIBE permission on the cluster.', 'muted'),
  ];
}

const brokerTable = (user) => new Table({ name: 'brokers', empty: 'No broker is registered.', columns: [
  ['id', 'Broker', '', (id) => (user.controller ? id : link(`Broker ${id}`, 'broker-config', { name: id }))],
  ['state', 'State', '', (state) => badge(state, state === 'Active' ? 'good' : 'warn')],
  ['endpoints', 'Listeners', 'text.wide', (endpoints) => endpoints.join(', ')],
  ['rack', 'Rack', 'wide'],
  ['leaders', 'Leaders', 'number', count],
  ['replicas', 'Replicas', 'number', count],
] });

const VOTER_STATES = { leader: ['Leader', 'good'], follower: ['Follower', 'good'], silent: ['Not fetching', 'bad'], replaced: ['Disk replaced', 'bad'] };

const voterTable = () => new Table({ name: 'voters', empty: 'No active controller describes the quorum to this node.', columns: [
  ['id', 'Voter', '', (id) => `Node ${id}`],
  ['state', 'State', '', (state) => badge(...VOTER_STATES[state])],
  ['address', 'Address', 'text.wide'],
  ['directory_id', 'Directory id', 'text.wide'],
  ['lag', 'Lag', 'number', count],
  ['last_fetch_age_ms', 'Last fetch', 'number', ago],
] });

export const usedPercent = ({ free, total }) => (total ? 100 - (free / total) * 100 : null);
export const usage = (used) => [h('meter.wide', { value: used, max: 100, low: 80, high: 90, optimum: 0, 'aria-label': 'Used' }), percent(used)];

const diskTable = () => new Table({ name: 'disks', empty: 'No log directory is online.', columns: [
  ['path', 'Directory', 'text'], ['used', 'Disk used', '', usage], ['free', 'Free', 'number', bytes], ['total', 'Total', 'number.wide', bytes],
] });

const millis = (ms) => micros(ms && ms * 1000);

const stallTable = () => new Table({ name: 'stalls', sort: '-duration_ms', empty: 'No core has stalled in the last hour.', columns: [
  ['task', 'Request or task', 'text'],
  ['cause', 'Main cause', 'text'],
  ['duration_ms', 'Longest', 'number', millis],
  ['cpu_ms', 'CPU time', 'number.wide', millis],
  ['blocked_ms', 'Blocked', 'number.wide', millis],
  ['cpu_wait_ms', 'Waiting for a CPU', 'number.wide', millis],
  ['age_ms', 'When', 'number.wide', ago],
] });

export function overview(user) {
  const charts = [
    !user.controller && [
      chart('Traffic', byteRate, { bytes_in: 'in', bytes_out: 'out' }),
      chart('Per second', short, { records_in: 'records', requests: 'requests' }),
      chart('Produce time', micros, { produce_p50_us: 'p50', produce_p99_us: 'p99' }),
    ],
    chart('Connections', count, { connections: '' }),
    chart('CPU (100% is one core)', percent, { cpu_percent: '' }),
    chart('Resident memory', bytes, { memory: '' }),
  ].flat().filter(Boolean);
  let history;
  function draw() {
    // Unless chosen, the shortest span that shows all there is.
    const covering = Object.keys(SPANS).find((minutes) => !(history.time.at(-1) - history.time[0] > minutes * 60_000));
    const minutes = Object.hasOwn(SPANS, parameters().minutes) ? parameters().minutes : covering ?? 60;
    span.control.value = minutes;
    charts.forEach((chart) => chart.show(history, minutes * 60_000));
  }
  const span = select('Last', SPANS, null, (minutes) => { remember({ minutes }); draw(); });
  const [top, brokers, voters, disks] = [h('div'), brokerTable(user), voterTable(), diskTable()];
  const quorum = h('section', h('h2', 'Metadata quorum'), voters.node);
  const activity = h('section', h('div.bar', h('h2', `Node ${user.node}`), span), h('div.charts', charts.map((chart) => chart.node)));
  const storage = h('section', h('h2', 'Log directories'), disks.node);
  const [stalls, stallCount] = [stallTable(), h('span.muted')];
  const cores = h('section', h('div.bar', h('h2', 'Stalls in the last hour'), stallCount), stalls.node);
  return {
    title: 'Overview',
    body: [top, activity, h('h2', 'Brokers'), brokers.node, quorum, storage, cores],
    load: () => get('overview'),
    show(data) {
      patch(top, summary(data, user));
      const isUnknown = ({ id }) => data.broker_problems.some((it) => it.broker === id && it.is_unknown);
      brokers.show(data.brokers.map((broker) => (isUnknown(broker) ? { ...broker, state: 'Unknown' } : broker)));
      activity.hidden = storage.hidden = cores.hidden = !data.node;
      quorum.hidden = data.node?.health.voters === undefined;
      if (!data.node) return;
      voters.show(data.node.health.voters ?? []);
      disks.show(data.node.log_dirs.map((dir) => ({ ...dir, used: usedPercent(dir) })));
      stallCount.textContent = `${count(data.node.stalls.count)} of 100 ms or more since the node started`;
      stalls.show(data.node.stalls.longest);
      history = data.node.history;
      draw();
    },
  };
}
