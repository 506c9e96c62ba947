import { html } from '../../vendor/libraries.min.js';
import { deployImage, rollBack, uploadSite } from '../../actions/tenant.js';
import { short, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, Card, badge, mono, titled } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

export function Releases({ status: { app, kind, releases } }) {
  const details = useQuery({ command: 'releases', args: [app] }, 5000).data ?? [];
  const rows = releases.map((it) => ({ ...details.find(({ number }) => number === it.number), ...it }));
  const note = (it) => (it.reverted ? 'Did not start' : it.rolled_back_to && `Rollback to ${it.rolled_back_to}`);
  const deploy = { site: uploadSite, container: deployImage }[kind];
  const action = (it) =>
    it.current ? badge('good', 'current') : html`<${ActionButton} action=${rollBack(app, it)} />`;
  const columns = [
    ['Release', (it) => titled(`Release ${it.number}`, note(it))],
    ['Deployed', (it) => time(it.deployed_ms)],
    ['By', (it) => it.by],
    ['Changed', (it) => it.changes?.map(({ setting }) => setting).join(', ')],
    ['Content', (it) => mono(short(it.content.match(/[a-z\d]{52}/)?.[0] ?? it.content))],
    ['Status', action, 'end'],
  ];
  return html`
    <${Card} title="Releases" actions=${deploy && html`<${ActionButton} action=${deploy(app)} />`}>
      <${Table} columns=${columns} rows=${rows.toSorted((a, b) => b.number - a.number)} />
    <//>`;
}
