// The cluster, this node, and its charts.

import { get } from './api.js';
import { chart } from './chart.js';
import { badge, h, link, notice, parameters, patch, remember, select, tiles } from './dom.js';
import { ago, byteRate, bytes, count, duration, micros, percent, short, visible } from './format.js';
import { Table } from './table.js';

const SPANS = { 5: '5 minutes', 15: '15 minutes', 60: 'hour' };

/** Commands stand between backticks. */
const withCommands = (text) => text.split('`').map((part, index) => (index % 2 ? h('code', part) : part));

const TONES = { critical: 'bad', warning: 'warn', note: 'muted' };

export const warning = ({ severity = 'warning', message, advice }) =>
  notice([message, h('span.advice', withCommands(advice))], TONES[severity]);

const finding = (found) => warning({
  ...found,
  message: [found.group != null && ['Group ', link(visible(found.group) || '(empty id)', 'group', { name: found.group }), ': '], visible(found.message)],
});

/** Returns a function that adds to nodes their rates since its previous call. */
function nodeRateMeter() {
  let previous = new Map();
  return (nodes) => {
    const rows = nodes.map((node) => {
      const [now, before] = [node.counters, previous.get(node.id)];
      const rate = (key) => (now?.uptime_ms > before?.uptime_ms && now[key] >= before[key]
        ? ((now[key] - before[key]) * 1000) / (now.uptime_ms - before.uptime_ms) : null);
      return { ...node, records: rate('records_in'), in: rate('bytes_in'), out: rate('bytes_out') };
    });
    previous = new Map(nodes.map((node) => [node.id, node.counters]));
    return rows;
  };
}

function clusterState({ node, offline, under_replicated: underReplicated, brokers, diagnosis: { nodes, findings } }) {
  const has = (severity) => findings.some((it) => it.severity === severity);
  if (node?.health.status === 'unavailable') return badge('Unavailable', 'bad');
  if (offline) return badge('Partitions offline', 'bad');
  if (underReplicated || has('critical') || node?.health.status === 'degraded' || brokers.some((it) => it.state !== 'Active')) return badge('Degraded', 'warn');
  if (has('warning')) return badge('Needs attention', 'warn');
  return node && (nodes.some((it) => it.state === 'unknown') ? badge('Brokers not checked', 'muted') : badge('Healthy', 'good'));
}

function summary(data, nodes, user) {
  const { node, brokers, offline, under_replicated: underReplicated } = data;
  const active = brokers.filter((broker) => broker.state === 'Active').length;
  const unhealthy = (number) => (number && !user.controller ? link(count(number), 'topics', { unhealthy: 1 }) : count(number));
  const controller = node?.health.active_controller == null ? '–' : `Node ${node.health.active_controller}`;
  const about = node && ` · corelog ${node.version} · up ${duration(node.uptime_ms)}`;
  const total = (key, format) => {
    const [all, known] = [nodes.filter((it) => it.is_broker), nodes.filter((it) => it.is_broker && it[key] != null)];
    if (!known.length) return '–';
    return [format(known.reduce((sum, it) => sum + it[key], 0)), known.length < all.length && h('small', `of ${known.length} in ${all.length} brokers`)];
  };
  return [
    h('div.bar', h('h1', 'Overview'), clusterState(data), h('span.muted', `Cluster ${data.cluster_id}`, about)),
    data.diagnosis.findings.filter((it) => it.severity !== 'note').map(finding),
    tiles(
      ['Active brokers', `${active} of ${brokers.length}`, active < brokers.length && 'warn'],
      ['Active controller', user.member || user.controller ? controller : 'This node'],
      ['Topics', count(data.topics)],
      ['Partitions', count(data.partitions)],
      ...(node && !user.controller ? [['Records/s', total('records', short)], ['In', total('in', byteRate)], ['Out', total('out', byteRate)]] : []),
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
  ['in', 'In', 'number.wide', byteRate],
  ['out', 'Out', 'number.wide', byteRate],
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
  ['node', 'Node'], ['path', 'Directory', 'text'], ['used', 'Disk used', '', usage], ['free', 'Free', 'number', bytes], ['total', 'Total', 'number.wide', bytes],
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
  const [notes, withRates] = [h('section'), nodeRateMeter()];
  const quorum = h('section', h('h2', 'Metadata quorum'), voters.node);
  const activity = h('section', h('div.bar', h('h2', `Node ${user.node}`), span), h('div.charts', charts.map((chart) => chart.node)));
  const storage = h('section', h('h2', 'Log directories'), disks.node);
  const [stalls, stallCount] = [stallTable(), h('span.muted')];
  const cores = h('section', h('div.bar', h('h2', 'Stalls in the last hour'), stallCount), stalls.node);
  return {
    title: 'Overview',
    body: [top, h('h2', 'Brokers'), brokers.node, storage, notes, activity, quorum, cores],
    load: () => get('overview'),
    show(data) {
      const nodes = withRates(data.diagnosis.nodes);
      patch(top, summary(data, nodes, user));
      const noted = data.diagnosis.findings.filter((it) => it.severity === 'note');
      patch(notes, noted.length > 0 && [h('h2', 'Notes'), noted.map(finding)]);
      brokers.show(data.brokers.map((broker) => {
        const node = nodes.find((it) => it.id === broker.id);
        const checked = broker.state === 'Active' && { unknown: 'Unknown', degraded: 'Degraded' }[node?.state];
        return { ...broker, in: node?.in, out: node?.out, state: checked || broker.state };
      }));
      activity.hidden = storage.hidden = cores.hidden = !data.node;
      quorum.hidden = data.node?.health.voters === undefined;
      if (!data.node) return;
      voters.show(data.node.health.voters ?? []);
      const dirs = user.controller ? data.node.log_dirs.map((dir) => ({ ...dir, node: user.node }))
        : nodes.flatMap((node) => node.disks.filter((dir) => dir.total).map((dir) => ({ ...dir, node: node.id })));
      disks.show(dirs.map((dir) => ({ ...dir, used: usedPercent(dir) })));
      stallCount.textContent = `${count(data.node.stalls.count)} of 100 ms or more since the node started`;
      stalls.show(data.node.stalls.longest);
      history = data.node.history;
      draw();
    },
  };
}
