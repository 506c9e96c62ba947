// The part of the app list that shows deleted apps, if there are any.
import { html } from '../vendor/libraries.min.js';
import { undeleteApp } from '../actions/restore.js';
import { capital, time } from '../lib/format.js';
import { useQuery } from '../lib/hooks.js';
import { ActionButton, Card, Loaded, badge, prose, titled } from '../ui/basics.js';
import { Table } from '../ui/table.js';

function data({ state, kept_until_ms, erased_ms }) {
  if (state === 'kept')
    return html`${badge('info', state)}<small>${kept_until_ms && `Until ${time(kept_until_ms)}`}</small>`;
  if (state === 'erased') return html`${badge('idle', state)}<small>${erased_ms && time(erased_ms)}</small>`;
  return badge('warn', state);
}

const COLUMNS = [
  ['App', (it) => titled(it.app, capital(it.kind ?? '')), 'wide'],
  ['Deleted', (it) => it.deleted_ms && time(it.deleted_ms)],
  ['Data', data],
  ['Action', (it) => it.state === 'kept' && html`<${ActionButton} action=${undeleteApp(it)} />`, 'end'],
];

export function DeletedApps() {
  const query = useQuery({ command: 'apps', options: { deleted: true } }, 15_000);
  if (!query.data?.length && !query.error) return null;
  const hint = prose('Deleted apps and buckets are kept for seven days. `bocage rm --purge` erases one at once.');
  return html`
    <${Loaded} query=${query}>
      ${(apps) => html`<${Card} title="Deleted apps" hint=${hint}><${Table} columns=${COLUMNS} rows=${apps} /><//>`}
    <//>`;
}
