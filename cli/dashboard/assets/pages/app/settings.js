// The tabs that list a part of an app's status: releases, domains and secrets.
import { html } from '../../vendor/libraries.min.js';
import { deployImage, rollBack, setSecret, uploadSite } from '../../actions/tenant.js';
import { date, short, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, Card, Command, Empty, badge, mono, muted, titled } from '../../ui/basics.js';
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

function ownership({ taken, custom, proven }) {
  if (taken) return badge('bad', 'used by another app');
  if (!custom) return badge('good', 'built in');
  return proven ? badge('good', 'verified') : badge('warn', 'not verified');
}

function certificate({ certificate: it, automatic }) {
  if (!it) return muted(automatic ? 'Pending' : 'None');
  return it.expires_ms < Date.now() ? badge('bad', 'expired') : titled(`Valid until ${date(it.expires_ms)}`, it.issuer);
}

const DOMAINS = [
  ['Hostname', (it) => html`${mono(it.name)}<small>${it.problem}</small>`],
  ['DNS', ownership],
  ['Certificate', certificate],
];

export const Domains = ({ status }) => html`
  <${Card} title="Domains">
    <${Table} columns=${DOMAINS} rows=${status.domains} />
    <footer>
      To use your own domain, add it. The command prints the DNS records to create.
      <${Command} text="bocage domains add ${status.app} www.example.org" />
    </footer>
  <//>`;

export function Secrets({ status: { app, secrets } }) {
  const columns = [
    ['Name', mono],
    ['Value', (name) => html`<${ActionButton} action=${setSecret(app, name)} />`, 'end'],
  ];
  const empty = html`<${Empty} icon="key-round" title="No secrets" text="Set one to give the app a password." />`;
  return html`
    <${Card} title="Secrets" hint="The app receives them as environment variables. Values are never shown."
      actions=${html`<${ActionButton} action=${setSecret(app)} />`}>
      <${Table} columns=${columns} rows=${secrets} empty=${empty} />
    <//>`;
}
