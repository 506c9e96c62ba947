import { html, useState } from '../vendor/libraries.min.js';
import { deployImage, uploadSite } from '../actions/tenant.js';
import { appLink, capital, distinct, number, sum } from '../lib/format.js';
import { useQuery } from '../lib/hooks.js';
import { ActionButton, Card, Empty, Loaded, Page, Search, Stats } from '../ui/basics.js';
import { OutageControls } from '../ui/outage.js';
import { stateBadge } from '../ui/state.js';
import { Table } from '../ui/table.js';
import { DeletedApps } from './deleted.js';

const TROUBLE = ['unknown', 'degraded', 'down'];
const stateOf = (app) => app.summary?.health.state ?? 'unknown';
const urgency = (app) => TROUBLE.indexOf(stateOf(app)) + 1;

function subtitle({ shadowed, part_of, hosts }) {
  if (shadowed) return 'Shadowed by a newer app with this name';
  return part_of ? `Part of ${part_of}` : hosts[0];
}

const name = (it) => html`
  <a href=${appLink(it.shadowed ? it.cell : (it.part_of ?? it.app))}><strong>${it.app}</strong></a>
  <small class="clipped">${subtitle(it)}</small>`;

const health = (it) => html`
  ${stateBadge(stateOf(it))}
  ${urgency(it) > 0 && html`<small>${it.summary?.health.summary ?? 'None of its nodes answers.'}</small>`}`;

const COLUMNS = [
  ['App', name, 'wide'],
  ['Health', health],
  ['Kind', (it) => capital(it.summary?.kind ?? '')],
  ['Countries', (it) => it.summary?.jurisdictions.join(', ')],
  ['Instances', (it) => it.summary?.instances, 'end'],
  ['Release', (it) => it.summary?.release, 'end'],
];

function AppList({ apps }) {
  const [filter, setFilter] = useState('');
  if (!apps.length) {
    return html`
      <div class="card">
        <${Empty} icon="boxes" title="No apps yet" command="bocage deploy"
          text="Choose one from the catalogue, deploy an image, upload a site, or run this in your project." />
      </div>`;
  }
  const matches = (it) => `${it.app} ${stateOf(it)} ${it.summary?.kind}`.includes(filter.trim().toLowerCase());
  const rows = apps.filter(matches).sort((a, b) => urgency(b) - urgency(a));
  const stats = [
    ['Apps', number(apps.filter((it) => !it.part_of).length)],
    ['Need attention', number(apps.filter(urgency).length)],
    ['Running instances', number(sum(apps, (it) => it.summary?.instances ?? 0))],
    ['Countries', distinct(apps.flatMap((it) => it.summary?.jurisdictions ?? [])).length],
  ];
  return html`
    <${Stats} items=${stats} />
    <${Card} title="All apps" actions=${html`<${Search} label="Filter apps" value=${filter} onChange=${setFilter} />`}>
      <${Table} key=${filter} columns=${COLUMNS} rows=${rows}
        empty=${html`<${Empty} icon="boxes" title="No app matches" text="Filter by name, health or kind." />`} />
    <//>`;
}

export function Apps() {
  const query = useQuery({ command: 'apps' }, 5000);
  // A token reads one app, and can neither create another nor list deleted ones.
  const isToken = Boolean(useQuery({ command: 'whoami' }, 30_000).data?.token);
  const actions = html`
    <${ActionButton} action=${uploadSite()} /><${ActionButton} action=${deployImage()} kind="primary" />`;
  return html`
    <${Page} title="Apps" subtitle="Everything that you run in this mesh." actions=${!isToken && actions}>
      <${Loaded} query=${query}>${(apps) => html`<${AppList} apps=${apps} />`}<//>
      ${query.data && !query.error && !isToken && html`<${DeletedApps} />`}
      <${OutageControls} />
    <//>`;
}
