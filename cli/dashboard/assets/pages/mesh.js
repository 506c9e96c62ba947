import { html, useState } from '../vendor/libraries.min.js';
import { bytes, capital, counted, country, distinct, number, percent, short } from '../lib/format.js';
import { useQuery, useShell } from '../lib/hooks.js';
import { Card, Choice, Loaded, Meter, Notice, Page, Stats, mono, titled } from '../ui/basics.js';
import { SiteMap } from '../ui/map.js';
import { OutageControls } from '../ui/outage.js';
import { stateBadge } from '../ui/state.js';
import { Table } from '../ui/table.js';

const LEGEND = { good: 'Up', warn: 'Partly down', bad: 'Down' };
const GROUPINGS = { operators: 'Operators', owners: 'Owners', countries: 'Countries' };
const NODES = [
  ['Operator', (it) => titled(it.operator)],
  ['Site', (it) => it.site],
  ['Country', (it) => country(it.jurisdiction)],
  ['Node', (it) => it.node_id && mono(short(it.node_id))],
  ['State', (it) => stateBadge(it.down ? 'down' : 'up')],
];

/** The mesh forgets a node that stays down. A demo still knows it, so it stays on the map. */
export function useMesh() {
  const { session } = useShell();
  const query = useQuery({ command: 'mesh status' });
  if (!session.demo || !query.data) return query;
  const { nodes } = query.data;
  const forgotten = session.nodes.filter((it) => !it.running && !nodes.some((node) => node.operator === it.operator));
  return { ...query, data: { ...query.data, nodes: [...nodes, ...forgotten.map((it) => ({ ...it, down: true }))] } };
}

/** Groups anything that has an operator, a site and a jurisdiction into the map's sites. */
export function sitesOf(all) {
  return [...Map.groupBy(all, (it) => `${it.jurisdiction} ${it.site}`).values()].map((nodes) => {
    const [{ site, jurisdiction }] = nodes;
    const operators = distinct(nodes.map((it) => it.operator));
    const detail = operators.length > 2 ? counted(operators.length, 'operator') : operators.join(', ');
    return { site, jurisdiction, nodes, detail };
  });
}

function Shares({ mesh }) {
  const [grouping, setGrouping] = useState('operators');
  const cap = grouping === 'countries' ? 0 : mesh.cap_permille / 1000;
  const share = (count) => (row) => {
    const value = row.percent[count] / 100;
    const tone = cap && value > cap ? 'warn' : 'good';
    return html`<div class="share"><${Meter} value=${value} mark=${cap} tone=${tone} />${percent(value)}</div>`;
  };
  const columns = [
    ['Name', (it) => titled(grouping === 'countries' ? country(it.name) : it.name)],
    ...['votes', 'leaders', 'instances'].map((count) => [capital(count), share(count), 'narrow']),
    ['Storage', (it) => bytes(it.placed.stored_mib * 2 ** 20), 'end'],
  ];
  const scope = mesh.capped.length
    ? 'It applies to each owner within a country.'
    : 'It applies once a country has four owners with room for an app.';
  return html`
    <${Card} title="Shares" hint=${cap > 0 && `The line marks the cap of ${percent(cap)}. ${scope}`}
      actions=${html`<${Choice} label="Group by" options=${GROUPINGS} value=${grouping} onChange=${setGrouping} />`}>
      ${mesh.capped
        .filter((it) => it.over_cap.length)
        .map(
          (it) => html`
        <${Notice} tone="warn">
          ${`${it.owner} is over the cap in ${country(it.jurisdiction)}, with `}
          ${it.over_cap.map((count) => `${percent(it.percent[count] / 100)} of ${count}`).join(' and ')}.
        <//>`,
        )}
      <${Table} columns=${columns} rows=${mesh[grouping].shares} />
    <//>`;
}

function overview(mesh) {
  const { nodes } = mesh;
  const up = (members) => members.filter((it) => !it.down).length;
  const tone = (members) => (up(members) === members.length ? 'good' : up(members) ? 'warn' : 'bad');
  const sites = sitesOf(nodes).map((site) => ({ ...site, tone: tone(site.nodes) }));
  const stats = [
    ['Nodes up', `${number(up(nodes))} of ${number(nodes.length)}`],
    ['Operators', distinct(nodes.map((it) => it.operator_id ?? it.operator)).length],
    ['Sites', sites.length],
    ['Countries', distinct(nodes.map((it) => it.jurisdiction)).length],
  ];
  return html`
    <${Stats} items=${stats} />
    <${Card} title="Sites"><${SiteMap} sites=${sites} legend=${LEGEND} /><//>
    <${Shares} mesh=${mesh} />
    <${Card} title="Nodes">
      <${Table} columns=${NODES} rows=${nodes.toSorted((a, b) => a.operator.localeCompare(b.operator))} />
    <//>`;
}

export function Mesh() {
  const query = useMesh();
  return html`
    <${Page} title="Mesh" subtitle="Who hosts, where, and how much.">
      <${OutageControls} />
      <${Loaded} query=${query}>${overview}<//>
    <//>`;
}
