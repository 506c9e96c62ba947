// Routing, the theme and the open dialog.
import { html, render, useErrorBoundary, useLayoutEffect, useRef, useState } from './vendor/libraries.min.js';
import { request } from './lib/api.js';
import { Shell, useEventValue, usePolling } from './lib/hooks.js';
import { App } from './pages/app/index.js';
import { Apps } from './pages/apps.js';
import { Bill, Earnings } from './pages/billing.js';
import { Buckets } from './pages/buckets.js';
import { Catalog } from './pages/catalog.js';
import { Mesh } from './pages/mesh.js';
import { Capacity } from './pages/node/capacity.js';
import { Diagnostics } from './pages/node/diagnostics.js';
import { Governance } from './pages/node/governance.js';
import { Empty, Failure, Page } from './ui/basics.js';
import { ActionDialog, LateResult } from './ui/dialog.js';
import { Sidebar } from './ui/sidebar.js';

const PAGES = [
  { group: 'Tenant', path: 'apps', name: 'Apps', icon: 'boxes', view: Apps, detail: App },
  { group: 'Tenant', path: 'catalog', name: 'Catalogue', icon: 'plus', view: Catalog },
  { group: 'Tenant', path: 'buckets', name: 'Buckets', icon: 'archive', view: Buckets },
  { group: 'Tenant', path: 'bill', name: 'Bill', icon: 'receipt', view: Bill },
  { group: 'Hoster', path: 'node', name: 'Node', icon: 'server', view: Capacity },
  { group: 'Hoster', path: 'earnings', name: 'Earnings', icon: 'wallet', view: Earnings },
  { group: 'Hoster', path: 'diagnostics', name: 'Diagnostics', icon: 'stethoscope', view: Diagnostics },
  { group: 'Hoster', path: 'governance', name: 'Governance', icon: 'vote', view: Governance },
  { group: 'Everyone', path: 'mesh', name: 'Mesh', icon: 'globe', view: Mesh },
];

function parseRoute(hash) {
  try {
    return (hash.slice(2) || 'apps').split('/').map(decodeURIComponent);
  } catch {
    return [];
  }
}

function useTheme() {
  const [system] = useState(() => matchMedia('(prefers-color-scheme: dark)'));
  const preferred = () => localStorage.getItem('bocage-theme') ?? (system.matches ? 'dark' : 'light');
  const [theme, setTheme] = useState(preferred);
  useLayoutEffect(() => {
    system.onchange = () => setTheme(preferred);
    document.documentElement.style.colorScheme = theme;
  }, [theme]);
  const choose = (choice) => {
    localStorage.setItem('bocage-theme', choice);
    setTheme(choice);
  };
  return [theme, choose];
}

const placeholder = (title, empty) =>
  html`<${Page} title=${title}><div class="card"><${Empty} ...${empty} /></div><//>`;

function Content({ route: [path, name, tab], session, node }) {
  const [crash] = useErrorBoundary((error) => console.error(error));
  const page = PAGES.find((it) => it.path === path);
  if (!page)
    return placeholder('Not found', { icon: 'info', title: 'No such page', text: 'Choose one from the menu.' });
  if (crash) {
    const text = `${crash.message}. Reload it, or use the CLI.`;
    return placeholder(page.name, { icon: 'circle-x', title: 'This page cannot be shown', text });
  }
  if (page.group === 'Hoster' && !session.nodes.length) {
    return placeholder(page.name, {
      icon: 'server',
      title: 'You run no node on this machine',
      text: 'Name your node with `bocage dashboard --dir DIR`, or become a hoster with an operator’s invite.',
      command: 'bocage node join INVITE',
    });
  }
  if (page.group === 'Hoster' && session.demo && !session.nodes[node].running) {
    const { operator, site } = session.nodes[node];
    const text = 'Restore its site, or choose another operator in the menu.';
    const command = `bocage demo start-site ${site}`;
    return placeholder(page.name, { icon: 'power', title: `The node of ${operator} is stopped`, text, command });
  }
  return html`<${(name && page.detail) || page.view} name=${name} tab=${tab} node=${node} />`;
}

const loadSession = async (signal) => ({ data: await (await request('session', { signal })).json() });

function Dashboard() {
  const { data: session, error } = usePolling('session', loadSession, 3000);
  const hash = useEventValue('hashchange', () => location.hash);
  const [theme, setTheme] = useTheme();
  const [node, setNode] = useState(0);
  const [action, act] = useState();
  const [late, setLate] = useState([]);
  const main = useRef();
  const route = parseRoute(hash);
  const subject = route.slice(0, 2).join('/');
  const focusContent = () => main.current?.focus({ preventScroll: true });
  useLayoutEffect(() => act(null), [hash]);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    focusContent();
  }, [subject]);
  if (!session) return error && html`<${Failure} error=${error} />`;
  return html`
    <${Shell.Provider} value=${{ session, theme, setTheme, act }}>
      <${Sidebar} pages=${PAGES} current=${route[0]} node=${node} onNode=${setNode} onSkip=${focusContent} />
      <main ref=${main} tabindex="-1">
        ${
          error
            ? html`<${Page} title="Dashboard"><${Failure} error=${error} /><//>`
            : html`<${Content} key=${subject} route=${route} session=${session} node=${node} />`
        }
        <div class="toasts">
          ${late.map(
            (outcome, index) => html`
            <${LateResult} outcome=${outcome} onClose=${() => setLate(late.toSpliced(index, 1))} />`,
          )}
        </div>
      </main>
      ${
        action &&
        html`
        <${ActionDialog} key=${action} action=${action} onClose=${() => act((it) => (it === action ? null : it))}
          onLateResult=${(outcome) => setLate((before) => [...before, outcome])} />`
      }
    <//>`;
}

render(html`<${Dashboard} />`, document.getElementById('root'));
