// The tabs for secrets and deploy tokens.
import { html } from '../../vendor/libraries.min.js';
import { createToken, deleteSecret, revokeToken, setSecret, showSecret } from '../../actions/access.js';
import { time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, ActionButtons, Card, Empty, Loaded, mono, titled } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

export function Secrets({ status: { app, secrets } }) {
  const actions = (name) => [showSecret, setSecret, deleteSecret].map((action) => action(app, name));
  const columns = [
    ['Name', mono],
    ['Value', (name) => html`<${ActionButtons} actions=${actions(name)} />`, 'end'],
  ];
  const empty = html`<${Empty} icon="key-round" title="No secrets" text="Set one to give the app a password." />`;
  return html`
    <${Card} title="Secrets" hint="Only you and the app’s nodes can decrypt them."
      actions=${html`<${ActionButton} action=${setSecret(app)} />`}>
      <${Table} columns=${columns} rows=${secrets} empty=${empty} />
    <//>`;
}

export function Tokens({ status: { app } }) {
  const query = useQuery({ command: 'tokens list', args: [app] }, 10_000);
  const columns = [
    ['Token', (it) => titled(it.name, it.id)],
    ['Expires', (it) => time(it.expires_ms)],
    ['Action', (it) => html`<${ActionButton} action=${revokeToken(app, it)} />`, 'end'],
  ];
  const empty = html`<${Empty} icon="key-round" title="No tokens" text="Create one to deploy this app from CI." />`;
  return html`
    <${Card} title="Deploy tokens" actions=${html`<${ActionButton} action=${createToken(app)} />`}>
      <${Loaded} query=${query}>${(rows) => html`<${Table} columns=${columns} rows=${rows} empty=${empty} />`}<//>
    <//>`;
}
