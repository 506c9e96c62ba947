import { html } from '../../vendor/libraries.min.js';
import { restoreVolumes, undeleteVolume } from '../../actions/restore.js';
import { restoreSnapshot, takeSnapshot } from '../../actions/tenant.js';
import { bytes, capital, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import {
  ActionButton,
  ActionButtons,
  Card,
  Empty,
  Facts,
  Loaded,
  Meter,
  badge,
  prose,
  titled,
} from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

const usage = ({ used_bytes: used, size_bytes: size }) => html`
  ${bytes(used)} of ${bytes(size)}<${Meter} value=${used / size} />`;

const VOLUMES = [
  ['Volume', (it) => titled(it.name, it.mounted ? 'Mounted' : 'Not mounted')],
  ['Used', usage],
];
const REPLICAS = [
  ['Operator', (it) => it.operator ?? 'Leaving'],
  ['Role', (it) => capital(it.role)],
  ['State', (it) => (it.current ? badge('good', 'up to date') : badge('warn', 'behind'))],
];

function History({ app, history }) {
  const hint = prose('`[restore] window` in the manifest sets how far back the volumes can be restored.');
  const actions = history && html`<${ActionButtons} actions=${restoreVolumes(app, history)} />`;
  const range = history ? { From: time(history.from_ms), Until: time(history.until_ms) } : { History: 'None' };
  return html`<${Card} title="Point in time" hint=${hint} actions=${actions}><${Facts} items=${range} /><//>`;
}

function Deleted({ app, volumes }) {
  const columns = [
    ['Volume', (it) => titled(it.name, bytes(it.used_bytes))],
    ['Deleted', (it) => time(it.deleted_ms)],
    ['Kept until', (it) => time(it.kept_until_ms)],
    ['Action', (it) => html`<${ActionButton} action=${undeleteVolume(app, it.name)} />`, 'end'],
  ];
  return html`<${Card} title="Deleted volumes"><${Table} columns=${columns} rows=${volumes} /><//>`;
}

function details(app, { volumes, replicas, snapshots, history, deleted }) {
  const columns = [
    ['Snapshot', (it) => titled(`Snapshot ${it.id}`, it.automatic ? 'Automatic' : 'Manual')],
    ['Taken', (it) => time(it.taken_ms)],
    ['Size', (it) => bytes(it.size_bytes), 'end'],
    ['Action', (it) => html`<${ActionButton} action=${restoreSnapshot(app, it)} />`, 'end'],
  ];
  return html`
    <div class="split">
      <${Card} title="Volumes"><${Table} columns=${VOLUMES} rows=${volumes} /><//>
      <${Card} title="Replicas"><${Table} columns=${REPLICAS} rows=${replicas} /><//>
    </div>
    ${deleted?.length > 0 && html`<${Deleted} app=${app} volumes=${deleted} />`}
    <${History} app=${app} history=${history} />
    <${Card} title="Snapshots" actions=${html`<${ActionButton} action=${takeSnapshot(app)} />`}>
      <${Table} columns=${columns} rows=${snapshots.toReversed()}
        empty=${html`<${Empty} icon="clock" title="No snapshots" text="Take one before a risky change." />`} />
    <//>`;
}

export function Volumes({ status: { app } }) {
  const query = useQuery({ command: 'volumes list', args: [app] }, 5000);
  if (query.error?.code === 'no-volumes') {
    const text = 'To keep a container’s files, add `[volumes.NAME]` with a path to its manifest and deploy it again.';
    return html`<div class="card"><${Empty} icon="database" title="No volumes" text=${text} /></div>`;
  }
  return html`<${Loaded} query=${query}>${(data) => details(app, data)}<//>`;
}
