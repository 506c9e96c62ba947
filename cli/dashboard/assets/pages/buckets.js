import { html } from '../vendor/libraries.min.js';
import { appLink, bytes, capital, number, sum } from '../lib/format.js';
import { useQuery } from '../lib/hooks.js';
import { Card, Command, Empty, Loaded, Meter, Page, Stats, badge } from '../ui/basics.js';
import { Table } from '../ui/table.js';

const name = (it) => html`
  <a href=${appLink(it.app)}><strong>${it.bucket}</strong></a>
  <small>${it.public ? 'Public' : 'Private'}, versioning ${it.versioning}${it.object_lock && ', object lock'}</small>`;

function copies({ replicas }) {
  const others = replicas.filter((it) => it.state !== 'complete');
  const complete = replicas.length - others.length;
  return html`
    ${badge(complete && !others.length ? 'good' : 'warn', `${complete} of ${replicas.length} complete`)}
    ${others.map((it) => html`<small>${capital(it.state)} at ${it.operator}</small>`)}`;
}

const size = ({ bytes: used, size_limit_bytes: limit }) =>
  limit ? html`${bytes(used)} of ${bytes(limit)}<${Meter} value=${used / limit} />` : bytes(used);

const COLUMNS = [
  ['Bucket', name],
  ['Endpoint', (it) => html`<${Command} text=${it.endpoint} label="Copy the endpoint of ${it.bucket}" />`, 'wide'],
  ['Copies', copies],
  ['Objects', (it) => number(it.objects), 'end'],
  ['Size', size, 'end'],
];

function list(buckets) {
  const stats = [
    ['Buckets', number(buckets.length)],
    ['Objects', number(sum(buckets, (it) => it.objects))],
    ['Stored', bytes(sum(buckets, (it) => it.bytes))],
  ];
  const empty = html`
    <${Empty} icon="archive" title="No buckets yet" command="bocage bucket create photos"
      text="Create one to get an endpoint and an access key for any S3 client." />`;
  return html`
    ${buckets.length > 0 && html`<${Stats} items=${stats} />`}
    <${Card} title="All buckets"><${Table} columns=${COLUMNS} rows=${buckets} empty=${empty} /><//>`;
}

export function Buckets() {
  const query = useQuery({ command: 'bucket list' }, 15_000);
  return html`
    <${Page} title="Buckets" subtitle="S3-compatible storage, replicated across operators.">
      <${Loaded} query=${query}>${list}<//>
    <//>`;
}
