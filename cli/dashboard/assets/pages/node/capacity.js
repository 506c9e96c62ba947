import { html } from '../../vendor/libraries.min.js';
import { changeOffer, drain, endDrain, inviteTenant } from '../../actions/hoster.js';
import { bytes, capital, cores, country, monthlyPrice, short, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, Card, Empty, Loaded, Meter, Notice, Page, mono, muted, titled, Stats } from '../../ui/basics.js';
import { stateBadge } from '../../ui/state.js';
import { Table } from '../../ui/table.js';

const RESOURCES = [
  ['CPU', 'cpu_millis', cores, 'cpu_core_hour_micro', 'core'],
  ['Memory', 'memory_bytes', bytes, 'memory_gib_hour_micro', 'GiB'],
  ['Disk', 'disk_bytes', bytes, 'disk_gib_hour_micro', 'GiB'],
];
const tenantOf = (app) => app.tenant_alias ?? mono(short(app.tenant_id));
const seconds = (micros) => `${(micros / 1e6).toFixed(1)} s`;
const USES = [
  ['CPU time', (used) => used.cpu_micros, seconds],
  ['Memory', (used) => used.memory_bytes, bytes],
  ['Disk', (used) => (used.volume_bytes ?? 0) + used.release_bytes + used.object_bytes, bytes],
  ['Written', (used) => used.written_bytes, bytes],
];
const total = (apps, amount) => apps.reduce((sum, app) => sum + (amount(app.used) ?? 0), 0);
// Each row is the list of one tenant's apps.
const TENANTS = [
  ['Tenant', (apps) => tenantOf(apps[0])],
  ['Apps', (apps) => apps.length, 'end'],
  ...USES.map(([name, amount, format]) => [name, (apps) => format(total(apps, amount)), 'end']),
];
const byTenant = (apps) => [...Map.groupBy(apps, (app) => app.tenant_id).values()];
const HOSTED = [
  ['App', (it) => titled(it.app, it.eviction ? `Being evicted: ${it.eviction}` : capital(it.kind))],
  ['Health', (it) => (it.health ? html`<span title=${it.health.summary}>${stateBadge(it.health.state)}</span>` : '')],
  ['Tenant', tenantOf],
  ['Replica', (it) => (it.replica ? capital(it.replica) : muted('None'))],
  ['Instance', (it) => (it.instances.length ? it.instances.map(stateBadge) : muted('None'))],
  ...RESOURCES.map(([name, field, format]) => [name, (it) => format(it.reserved[field]), 'end']),
];

function gauges(offer) {
  return RESOURCES.map(([name, field, format, price, unit]) => {
    const [used, total] = [offer[`${field}_used`], offer[field]];
    const terms = `of ${format(total)}, at ${monthlyPrice(offer[price], offer.currency)} per ${unit} a month`;
    return [`${name} reserved`, format(used), html`<${Meter} value=${used / total} />${terms}`];
  });
}

function Details({ node, status: { offer, draining_since_ms: draining, disk_fault } }) {
  const apps = useQuery({ command: 'node apps', node }, 5000);
  const text = draining
    ? 'End the drain to host apps again.'
    : 'Invite a tenant, or lower your prices to attract apps.';
  const empty = html`<${Empty} icon="boxes" title="No hosted apps" text=${text} />`;
  return html`
    ${disk_fault && html`<${Notice} tone="bad" title="The disk has failed">${disk_fault}<//>`}
    ${draining && html`<${Notice} tone="warn">Draining since ${time(draining)}. The node accepts no apps.<//>`}
    ${!offer && !draining && html`<${Notice} tone="info">This node offers nothing. Change the offer to host apps.<//>`}
    ${offer && html`<${Stats} items=${gauges(offer)} />`}
    <${Card} title="Hosted apps" hint="With the resources that each reserves here.">
      <${Loaded} query=${apps}>${(rows) => html`<${Table} columns=${HOSTED} rows=${rows} empty=${empty} />`}<//>
    <//>
    ${apps.data?.length > 0 &&
    html`<${Card} title="Use by tenant" hint="CPU time and writes start again from zero after a restart.">
      <${Table} columns=${TENANTS} rows=${byTenant(apps.data)} />
    <//>`}`;
}

export function Capacity({ node }) {
  const query = useQuery({ command: 'node status', node });
  const it = query.data;
  const actions =
    it &&
    html`
    <${ActionButton} action=${it.draining_since_ms ? endDrain(node) : drain(node)} />
    <${ActionButton} action=${inviteTenant(node)} />
    <${ActionButton} action=${changeOffer(node, it.offer)} kind="primary" />`;
  const state = query.error ? 'unreachable' : it && (it.draining_since_ms ? 'draining' : 'running');
  return html`
    <${Page} title="Node" actions=${actions} status=${state && stateBadge(state)}
      subtitle=${it && `${it.operator} · ${it.site}, ${country(it.jurisdiction)} · ${short(it.node_id)}`}>
      <${Loaded} query=${query}>${() => html`<${Details} node=${node} status=${it} />`}<//>
    <//>`;
}
