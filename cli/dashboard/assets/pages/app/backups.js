// The schedule comes from the app's status, so it shows even when the target cannot be listed.
import { html } from '../../vendor/libraries.min.js';
import { backUp, restoreArchive, restoreBackup, verifyBackups } from '../../actions/restore.js';
import { bytes, period, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import {
  ActionButton,
  ActionButtons,
  Card,
  Empty,
  Facts,
  Loaded,
  Notice,
  badge,
  mono,
  prose,
  titled,
} from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

// Listing makes requests that the storage provider may charge for.
const LIST_EVERY_MS = 300_000;
const TONES = { ok: 'good', failed: 'bad', overdue: 'warn' };

function Schedule({ app, backups: { state, problem, target, every_seconds, keep_seconds, last, next_ms } }) {
  const facts = {
    State: badge(TONES[state] ?? 'info', state === 'ok' ? 'up to date' : state),
    Target: mono(target),
    Interval: period(every_seconds),
    'Kept for': period(keep_seconds),
    'Last backup': last ? time(last.time_ms) : 'None yet',
    'Next backup': next_ms > Date.now() ? time(next_ms) : 'Due now',
  };
  return html`
    ${problem && html`<${Notice} tone=${state === 'failed' ? 'bad' : 'warn'}><p>${prose(problem)}</p><//>`}
    <${Card} title="Schedule" hint="Only your key or your recovery keys decrypt the backups. Keep a copy elsewhere."
      actions=${html`<${ActionButton} action=${backUp(app)} />`}>
      <${Facts} items=${facts} />
    <//>`;
}

const Archive = ({ app, range }) => html`
  <${Card} title="Point in time" hint="Within the restore window, the volumes can be restored to any second."
    actions=${html`<${ActionButtons} actions=${restoreArchive(app, range)} />`}>
    <${Facts} items=${{ 'Archived until': time(range.until_ms) }} />
  <//>`;

const Damaged = ({ problems }) => html`
  <${Notice} tone="bad" title="Some backups are damaged">${problems.map((it) => html`<p>${prose(it)}</p>`)}<//>`;

function Stored({ app, archivedUntil }) {
  const query = useQuery({ command: 'backups list', args: [app] }, LIST_EVERY_MS);
  const hasVolumes = useQuery({ command: 'volumes list', args: [app] }, LIST_EVERY_MS).data?.volumes.length > 0;
  const columns = [
    ['Backup', (it) => titled(time(it.time_ms), it.id)],
    ['Release', (it) => it.release],
    ['Size', (it) => bytes(it.size_bytes), 'end'],
    ['Sent', (it) => bytes(it.sent_bytes), 'end'],
    ['Action', (it) => html`<${ActionButtons} actions=${restoreBackup(app, it, hasVolumes)} />`, 'end wide'],
  ];
  const list = ({ backups, damaged, archived_until_ms }) => {
    const range = { until_ms: archivedUntil ?? archived_until_ms };
    return html`
      ${damaged.length > 0 && html`<${Damaged} problems=${damaged} />`}
      ${backups.length > 0 && range.until_ms && html`<${Archive} app=${app} range=${range} />`}
      <${Card} title="Stored backups" actions=${html`<${ActionButton} action=${verifyBackups(app)} />`}>
        <${Table} columns=${columns} rows=${backups.toReversed()}
          empty=${html`<${Empty} icon="clock" title="No backups yet" text="Only complete backups are listed." />`} />
      <//>`;
  };
  return html`<${Loaded} query=${query}>${list}<//>`;
}

export function Backups({ status: { app, backups } }) {
  if (!backups) {
    const text = 'To keep encrypted copies outside the mesh, set the `AWS_*` variables of any S3 service and run this.';
    const command = `bocage backups set ${app} s3://BUCKET/${app}`;
    return html`<div class="card"><${Empty} icon="archive" title="No backups" text=${text} command=${command} /></div>`;
  }
  return html`
    <${Schedule} app=${app} backups=${backups} />
    <${Stored} key="${backups.target} ${backups.last?.id}" app=${app} archivedUntil=${backups.archived_until_ms} />`;
}
