// An app's hostnames, and the DNS records that they still need.
import { html } from '../../vendor/libraries.min.js';
import { addDomain, removeDomain } from '../../actions/configure.js';
import { date, distinct } from '../../lib/format.js';
import { refreshAll, useQuery } from '../../lib/hooks.js';
import { ActionButton, Card, Command, Empty, Loaded, badge, mono, muted, titled } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

function ownership({ taken, custom, proven }) {
  if (taken) return badge('bad', 'used by another app');
  if (!custom) return badge('good', 'built in');
  return proven ? badge('good', 'verified') : badge('warn', 'not verified');
}

function certificate({ certificate: it, automatic }) {
  if (!it) return muted(automatic ? 'Pending' : 'None');
  return it.expires_ms < Date.now() ? badge('bad', 'expired') : titled(`Valid until ${date(it.expires_ms)}`, it.issuer);
}

const RECORDS = [
  ['Type', (it) => html`<span class="nowrap">${it.type}</span>`],
  ['Name', (it) => html`<${Command} text=${it.name} label="Copy ${it.type} name" />`, 'wide'],
  ['Value', (it) => html`<${Command} text=${it.value} label="Copy ${it.type} value" />`],
];

function records({ records, edges }) {
  if (!records.length) return html`<${Empty} icon="check" title="All records exist" text="Keep them in place." />`;
  const note = `A CNAME record is enough by itself. An apex domain cannot have one: it needs the TXT record, and an
    ALIAS record or address records for ${distinct(edges).join(', ') || 'the mesh’s public edges'}.`;
  return html`<${Table} columns=${RECORDS} rows=${records} /><footer>${note}</footer>`;
}

function Records({ app }) {
  const query = useQuery({ command: 'domains check', args: [app] }, 60_000);
  return html`
    <${Card} title="DNS records" hint="Create these at your DNS provider. They are checked every minute."
      actions=${html`<button onClick=${refreshAll}>Check now</button>`}>
      <${Loaded} query=${query}>${records}<//>
    <//>`;
}

export function Domains({ status: { app, domains } }) {
  const columns = [
    ['Hostname', (it) => html`${mono(it.name)}<small>${it.problem}</small>`],
    ['DNS', ownership],
    ['Certificate', certificate],
    ['Action', (it) => it.custom && html`<${ActionButton} action=${removeDomain(app, it.name)} />`, 'end'],
  ];
  return html`
    <${Card} title="Domains" actions=${html`<${ActionButton} action=${addDomain(app)} />`}>
      <${Table} columns=${columns} rows=${domains} />
    <//>
    ${domains.some((it) => it.custom) && html`<${Records} app=${app} />`}`;
}
