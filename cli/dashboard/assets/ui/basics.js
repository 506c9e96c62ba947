// The parts that every page is made of. A tone is good, warn, bad, info or idle.
import { h, html, icons, useEffect, useState } from '../vendor/libraries.min.js';
import { capital, country } from '../lib/format.js';
import { useShell } from '../lib/hooks.js';

const TONE_ICONS = { good: 'circle-check', bad: 'circle-x' };
const ERROR_TITLES = {
  'no-node': 'The node is unreachable',
  'no-key': 'You are not logged in',
  'not-found': 'Not found',
  disconnected: 'Disconnected',
};

export const Icon = ({ name }) => html`
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">${icons[name].map(([tag, it]) => h(tag, it))}</svg>`;

export const badge = (tone, text) => html`<span class="badge ${tone}">${capital(text)}</span>`;
export const muted = (text) => html`<span class="muted">${text}</span>`;
export const mono = (text) => html`<code>${text}</code>`;
export const titled = (title, detail) => html`<strong>${title}</strong><small>${detail}</small>`;
export const place = (it) => titled(it.operator, `${it.site}, ${country(it.jurisdiction)}`);

/** Sets the commands in one of the CLI's messages as code. */
export const prose = (text) =>
  capital(text)
    .replace(/: (bocage [^`\n]*)$/, ': `$1`')
    .split(/`([^`]*)`/)
    .map((part, index) => (index % 2 ? mono(part) : part));

export function Page({ title, parent, subtitle, status, actions, children }) {
  useEffect(() => {
    document.title = `${title} · Bocage`;
  }, [title]);
  return html`
    <header class="page-head">
      <div>
        <div class="row">
          ${parent && html`<a class="crumb" href=${parent.href}>${parent.name}</a>`}
          <h1>${title}</h1>
          ${status}
        </div>
        <p class="muted">${subtitle}</p>
      </div>
      <div class="row">${actions}</div>
    </header>
    ${children}`;
}

export const Card = ({ title, hint, actions, children }) => html`
  <section class="card">
    <header>
      <div><h2>${title}</h2>${hint && html`<small>${hint}</small>`}</div>
      <div class="row">${actions}</div>
    </header>
    ${children}
  </section>`;

/** `items` are [label, value, detail]. */
export const Stats = ({ items }) => html`
  <dl class="stats">
    ${items.map(
      ([label, value, detail]) => html`
      <div class="card"><dt>${label}</dt><dd>${titled(value, detail)}</dd></div>`,
    )}
  </dl>`;

export const Facts = ({ items }) => html`
  <dl class="facts">
    ${Object.entries(items).map(([label, value]) => html`<div><dt>${label}</dt><dd>${value}</dd></div>`)}
  </dl>`;

/** Decoration for a number that is also written out. `value` and `mark` are fractions. */
export const Meter = ({ value, mark, tone = value > 0.9 ? 'warn' : 'good' }) => html`
  <span class="meter ${tone}" aria-hidden="true">
    <span style=${{ width: `${Math.min(value || 0, 1) * 100}%` }} />
    ${mark > 0 && html`<i style=${{ left: `${mark * 100}%` }} />`}
  </span>`;

export const Notice = ({ tone, title, children }) => html`
  <div class="notice ${tone}" role=${tone === 'bad' ? 'alert' : 'status'}>
    <${Icon} name=${TONE_ICONS[tone] ?? 'info'} />
    <div>${title && html`<strong>${title}</strong>`}${children}</div>
  </div>`;

export const Failure = ({ error, stale }) => html`
  <${Notice} tone="bad" title=${ERROR_TITLES[error.code]}>
    <p>${prose(error.message)}</p>
    ${error.next && html`<p>${prose(error.next)}</p>`}
    ${stale && html`<p>This is the last known state. It updates as soon as there is an answer.</p>`}
  <//>`;

/** Calls its child with a query's data, once there is some. */
export const Loaded = ({ query: { data, error, warnings }, children }) => html`
  ${error && html`<${Failure} error=${error} stale=${Boolean(data)} />`}
  ${warnings?.length > 0 && html`<${Notice} tone="warn">${warnings.map((it) => html`<p>${prose(it)}</p>`)}<//>`}
  ${data ? children(data) : !error && html`<div class="loading" role="status"><span class="spinner" />Loading…</div>`}`;

export function Command({ text, label = 'Copy command' }) {
  const [copied, setCopied] = useState(false);
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  };
  return html`
    <div class="command">
      <code>${text}</code>
      <button type="button" class="quiet" aria-label=${copied ? 'Copied' : label} onClick=${copy}>
        <${Icon} name=${copied ? 'check' : 'copy'} />
      </button>
    </div>`;
}

export const Empty = ({ icon, title, text, command }) => html`
  <div class="empty">
    <${Icon} name=${icon} />
    <strong>${title}</strong>
    <p class="muted">${prose(text)}</p>
    ${command && html`<${Command} text=${command} />`}
  </div>`;

/** Opens an action's dialog. See dialog.js. */
export function ActionButton({ action, kind }) {
  const { act } = useShell();
  return html`
    <button class=${kind} aria-label=${action.title} onClick=${() => act(action)}>
      ${action.icon && html`<${Icon} name=${action.icon} />`}${action.label ?? action.title}
    </button>`;
}

export const ActionButtons = ({ actions }) => html`
  <div class="row">${actions.map((action) => html`<${ActionButton} action=${action} />`)}</div>`;

/** `options` maps values to labels. */
export const Choice = ({ label, options, value, onChange }) => html`
  <div class="choice" role="group" aria-label=${label}>
    ${Object.entries(options).map(
      ([option, text]) => html`
      <button aria-pressed=${option === value} onClick=${() => onChange(option)}>${text}</button>`,
    )}
  </div>`;

export const Search = ({ label, value, onChange }) => html`
  <input type="search" aria-label=${label} placeholder=${label} value=${value}
    onInput=${(event) => onChange(event.target.value)} />`;
