import { html, useState } from '../vendor/libraries.min.js';
import { short } from '../lib/format.js';
import { useQuery, useShell } from '../lib/hooks.js';
import { Icon, badge, titled } from './basics.js';

export function Sidebar({ pages, current, node, onNode, onSkip }) {
  const { session, theme, setTheme } = useShell();
  const { data: me, error } = useQuery({ command: 'whoami' }, 30_000);
  const [open, setOpen] = useState(false);
  const otherTheme = theme === 'dark' ? 'light' : 'dark';
  const link = ({ path, name, icon }) => html`
    <a href="#/${path}" aria-current=${path === current && 'page'} onClick=${() => setOpen(false)}>
      <${Icon} name=${icon} />${name}
    </a>`;
  const operators = html`
    <select aria-label="Act as operator" value=${node} onChange=${(event) => onNode(Number(event.target.value))}>
      ${session.nodes.map((it, index) => html`<option value=${index}>${it.operator}</option>`)}
    </select>`;
  return html`
    <header class="sidebar ${open ? 'open' : ''}">
      <button class="skip" onClick=${onSkip}>Skip to content</button>
      <div class="brand">
        <img src="assets/logo.svg" alt="" width="28" height="28" />Bocage${session.demo && badge('info', 'demo')}
        <button class="quiet menu" aria-label="Menu" aria-expanded=${open} onClick=${() => setOpen(!open)}>
          <${Icon} name=${open ? 'x' : 'menu'} />
        </button>
      </div>
      <nav aria-label="Main">
        ${[...Map.groupBy(pages, (it) => it.group)].map(
          ([group, members]) => html`
          <div class="group">${group}${group === 'Hoster' && session.nodes.length > 1 && operators}</div>
          ${members.map(link)}`,
        )}
      </nav>
      <div class="identity">
        <div>
          ${me && titled(`${me.name} · ${short(me.tenant)}`, me.node ?? 'No node')}
          ${error?.code === 'no-key' && 'No tenant key'}
        </div>
        <button class="quiet" aria-label="Use the ${otherTheme} theme" onClick=${() => setTheme(otherTheme)}>
          <${Icon} name=${theme === 'dark' ? 'sun' : 'moon'} />
        </button>
      </div>
    </header>`;
}
