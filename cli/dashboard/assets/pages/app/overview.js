// An app's health, and where it runs and why.
import { html } from '../../vendor/libraries.min.js';
import { bytes, capital, distinct, time } from '../../lib/format.js';
import { Card, Empty, Notice, mono, muted, place, prose } from '../../ui/basics.js';
import { SiteMap } from '../../ui/map.js';
import { stateBadge, toneOf } from '../../ui/state.js';
import { Table } from '../../ui/table.js';
import { sitesOf, useMesh } from '../mesh.js';
import { RecentEvents } from './events.js';
import { Traffic } from './traffic.js';

const SURVIVES = {
  nothing: 'This placement survives no failure.',
  operator: 'Placed to survive the loss of any one operator.',
  site: 'Placed to survive the loss of any one operator or site.',
  jurisdiction: 'Placed to survive the loss of any one operator, site or country.',
};
const survives = (cell, failover) => {
  if (!failover) return SURVIVES[cell.grade];
  return failover.reserved
    ? `${SURVIVES[cell.grade]} Room for a failover is reserved at ${failover.place}.`
    : `${SURVIVES[failover.data_grade]} No failover is promised: ${failover.reason}.`;
};
const LEGEND = { good: 'Serves', info: 'Holds a copy', idle: 'Unused', bad: 'Down' };

const WHY = ['Why here', (it) => muted(capital(it.why)), 'wide'];
const INSTANCES = [
  ['Operator', place, 'narrow'],
  ['Instance', (it) => `${it.part}#${it.number}${it.release ? `, release ${it.release}` : ''}`, 'narrow'],
  ['State', (it) => html`${stateBadge(it.state)}<small>${it.reason}</small>`],
  WHY,
];
const SERVICES = [
  ['Service', (it) => `${it.name} #${it.instance}`],
  ['State', (it) => stateBadge(it.state)],
  ['Last exit', (it) => it.last_exit],
  ['Memory', (it) => bytes(it.memory_bytes), 'end'],
  ['Restarts', (it) => it.restarts, 'end'],
];
const JOBS = [
  ['Job', (it) => it.name],
  ['Schedule', (it) => mono(it.schedule)],
  ['Next run', (it) => it.next_ms && time(it.next_ms)],
  ['Last result', (it) => it.result],
];

function PlacementMap({ instances, replicas }) {
  const mesh = useMesh().data?.nodes ?? [];
  const isServing = (it) => ['running', 'parked'].includes(it.state);
  const marks = [
    ...instances.map((it) => ({ ...it, tone: it.state === 'unreachable' ? 'bad' : isServing(it) ? 'good' : 'info' })),
    ...replicas.map((it) => ({ ...it, tone: it.reachable === false ? 'bad' : 'info' })),
    ...mesh.map((it) => ({ ...it, tone: it.down ? 'bad' : 'idle' })),
  ];
  const sites = sitesOf(marks).map((site) => ({ ...site, tone: site.nodes[0].tone }));
  return html`<${Card} title="Where it runs"><${SiteMap} sites=${sites} legend=${LEGEND} /><//>`;
}

function Verdict({
  status: {
    app,
    cells,
    health,
    last_failure,
    rollout,
    evictions,
    billing: { suspension },
  },
}) {
  const recover = `Wait for its nodes to return, or see what is left: bocage recover ${app} --look`;
  const advice = !cells[0].leader && html`<p>${prose(recover)}</p>`;
  const isCurrent = ({ release, secrets }) => release === rollout.target.release && secrets === rollout.target.secrets;
  const revert = rollout?.reverts.find((it) => isCurrent(it.current));
  const warnings = [
    ...distinct(evictions).map((it) => `Evicted by ${it}`),
    ...(suspension ? [`Suspended from ${time(suspension.from_ms)}: ${suspension.reason}`] : []),
  ];
  return html`
    ${health?.summary && html`<${Notice} tone=${toneOf(health.state)}>${prose(health.summary)}${advice}<//>`}
    ${last_failure && html`<${Notice} tone="bad" title="The last start failed"><pre>${last_failure}</pre><//>`}
    ${revert && html`<${Notice} tone="warn" title="The last change was undone"><pre>${revert.error}</pre><//>`}
    ${warnings.map((it) => html`<${Notice} tone="warn">${it}<//>`)}`;
}

const optional = (title, columns, rows) =>
  rows.length > 0 && html`<${Card} title=${title}><${Table} columns=${columns} rows=${rows} /><//>`;

export function Overview({ status }) {
  const [cell] = status.cells;
  const replicas = [
    ['Operator', place, 'narrow'],
    ['Role', (it) => (it.node_id === cell.leader ? 'Leader' : capital(it.role)), 'narrow'],
    ['State', (it) => stateBadge(it.reachable === false ? 'unreachable' : 'up')],
    WHY,
  ];
  const none = html`<${Empty} icon="power" title="No instances" text="Use Scale to start a stopped app." />`;
  const parts = [status, ...(status.parts ?? [])];
  const ofPart = (part) => (instance) => ({ ...instance, part: parts.length > 1 ? part.app : '' });
  const instances = parts.flatMap((part) => part.instances.map(ofPart(part)));
  const ofAll = (field) => parts.flatMap((part) => part[field]);
  return html`
    <${Verdict} status=${status} />
    <div class="split">
      <${PlacementMap} instances=${instances} replicas=${cell.replicas} />
      <${RecentEvents} app=${status.app} />
    </div>
    <${Traffic} app=${status.app} />
    <${Card} title="Instances"><${Table} columns=${INSTANCES} rows=${instances} empty=${none} /><//>
    ${optional('Services', SERVICES, ofAll('services'))}
    <${Card} title="Copies of its data" hint=${survives(cell, status.failover)}>
      <${Table} columns=${replicas} rows=${cell.replicas} />
    <//>
    ${optional('Scheduled jobs', JOBS, ofAll('cron'))}`;
}
