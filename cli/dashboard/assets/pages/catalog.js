import { html, useState } from '../vendor/libraries.min.js';
import { deployFromCatalog } from '../actions/tenant.js';
import { useQuery } from '../lib/hooks.js';
import { ActionButton, Card, Empty, Loaded, Page, Search, badge, titled } from '../ui/basics.js';
import { Table } from '../ui/table.js';

export function Catalog() {
  const query = useQuery({ command: 'catalog' }, 600_000);
  const deployed = useQuery({ command: 'apps' }, 10_000);
  const taken = deployed.data?.map((it) => it.app) ?? (deployed.error && []);
  const [filter, setFilter] = useState('');
  const matches = (it) =>
    `${it.name} ${it.title} ${it.description}`.toLowerCase().includes(filter.trim().toLowerCase());
  const columns = [
    ['App', (it) => titled(it.title, it.description), 'wide'],
    ['Version', (it) => it.version],
    ['Tested', (it) => html`${it.ran ? badge('good', 'run') : badge('idle', 'not run')}<small>${it.tested}</small>`],
    ['Action', (it) => taken && html`<${ActionButton} action=${deployFromCatalog(it, taken)} />`, 'end'],
  ];
  const empty = html`<${Empty} icon="boxes" title="No app matches" text="Any other app deploys from its image." />`;
  const list = ({ apps }) => html`
    <${Card} title="Apps" actions=${html`<${Search} label="Filter apps" value=${filter} onChange=${setFilter} />`}>
      <${Table} columns=${columns} rows=${apps.filter(matches)} empty=${empty} />
      <footer>“Run” means that a build of the app was run on Bocage, which need not be its published image.</footer>
    <//>`;
  return html`
    <${Page} title="Catalogue" subtitle="Ready-made apps with pinned versions and generated passwords.">
      <${Loaded} query=${query}>${list}<//>
    <//>`;
}
