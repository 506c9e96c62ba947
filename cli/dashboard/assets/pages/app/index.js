// One app: its heading and its tabs.
import { html } from '../../vendor/libraries.min.js';
import { restart, scale } from '../../actions/tenant.js';
import { appLink, capital, counted } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, Icon, Loaded, Page } from '../../ui/basics.js';
import { OutageControls } from '../../ui/outage.js';
import { stateBadge } from '../../ui/state.js';
import { AppCost } from '../billing.js';
import { Secrets, Tokens } from './access.js';
import { Backups } from './backups.js';
import { Domains } from './domains.js';
import { Events } from './events.js';
import { Logs } from './logs.js';
import { Overview } from './overview.js';
import { Releases } from './releases.js';
import { Settings } from './settings.js';
import { Volumes } from './volumes.js';

const TABS = new Map(
  Object.entries({
    overview: Overview,
    events: Events,
    logs: Logs,
    releases: Releases,
    domains: Domains,
    volumes: Volumes,
    backups: Backups,
    secrets: Secrets,
    tokens: Tokens,
    cost: AppCost,
    settings: Settings,
  }),
);

function Actions({ status }) {
  const url = useQuery({ command: 'open --no-browser', args: [status.app] }, 10_000).data?.url;
  return html`
    <${ActionButton} action=${restart(status.app)} />
    <${ActionButton} action=${scale(status)} />
    <a class="button primary" href=${/^https?:/.test(url) && url} target="_blank" rel="noreferrer">
      <${Icon} name="external-link" />Open app
    </a>`;
}

function describe({ kind, releases, scale_min, scale_max }) {
  const range = `${scale_min === scale_max ? '' : `${scale_min} to `}${counted(scale_max, 'instance')}`;
  return `${capital(kind)} · release ${releases.find((it) => it.current)?.number} · ${range}`;
}

export function App({ name, tab }) {
  const query = useQuery({ command: 'status', args: [name], options: { 'allow-stale': true } }, 2000);
  // A shadowed app is addressed by its cell. Its own name would make actions change the newer app.
  const status = query.data && { ...query.data, app: name, health: query.error ? null : query.data.health };
  const current = TABS.has(tab) ? tab : 'overview';
  const link = (it) => html`<a href=${appLink(name, it)} aria-current=${it === current && 'page'}>${capital(it)}</a>`;
  return html`
    <${Page} title=${name} parent=${{ name: 'Apps', href: '#/apps' }} subtitle=${status && describe(status)}
      status=${status && stateBadge(status.health?.state || 'unknown')}
      actions=${status && status.kind !== 'bucket' && html`<${Actions} status=${status} />`}>
      <nav class="tabs" aria-label="App">${[...TABS.keys()].map(link)}</nav>
      ${current === 'overview' && query.error?.code !== 'not-found' && html`<${OutageControls} />`}
      <${Loaded} query=${query}>${() => html`<${TABS.get(current)} status=${status} />`}<//>
    <//>`;
}
