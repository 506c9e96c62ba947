import { html, useEffect, useState } from '../../vendor/libraries.min.js';
import { lineSplitter, stream, warningsOf } from '../../lib/api.js';
import { clock, time } from '../../lib/format.js';
import { useVisible } from '../../lib/hooks.js';
import { Card, Empty, Failure, Notice, Search, badge } from '../../ui/basics.js';

const LINES_MAX = 2000;
const REDRAW_MS = 200;
const RECONNECT_MS = 3000;
const TERMINAL_CODES = /\p{Cc}\[[\d;]*[mK]/gu;

/** A stream covers the instances that exist when it opens, so it is reopened when they change. */
function useLines({ app, instances }, live) {
  const [state, setState] = useState({ lines: [] });
  const [attempt, setAttempt] = useState(0);
  useEffect(() => {
    if (!live) return;
    const stop = new AbortController();
    const split = lineSplitter();
    let lines = [];
    let redraw, reconnect;
    const onStdout = (text) => {
      lines = [...lines, ...split(text).map((it) => JSON.parse(it))].sort((a, b) => a.at - b.at).slice(-LINES_MAX);
      redraw ??= setTimeout(() => {
        redraw = null;
        setState(({ warnings }) => ({ lines, warnings }));
      }, REDRAW_MS);
    };
    const onStderr = (text) => setState((before) => ({ ...before, warnings: warningsOf(text) }));
    const onEnd = (error) => {
      if (stop.signal.aborted) return;
      setState((before) => ({ ...before, error }));
      reconnect = setTimeout(() => setAttempt(attempt + 1), RECONNECT_MS);
    };
    setState((before) => ({ lines: before.lines }));
    const call = { command: 'logs', args: [app], options: { follow: true } };
    stream(call, { signal: stop.signal, onStdout, onStderr }).then(() => onEnd(), onEnd);
    return () => {
      stop.abort();
      clearTimeout(redraw);
      clearTimeout(reconnect);
    };
  }, [app, instances.map((it) => `${it.number} ${it.state}`).join(), live, attempt]);
  return state;
}

const line = (it) => html`
  <span key=${it} class=${it.stream === 'stderr' && 'stderr'}>
    <span class="muted" title=${time(it.at)}>${`${clock(it.at)} #${it.instance.number}  `}</span>
    ${`${it.text.replace(TERMINAL_CODES, '')}\n`}
  </span>`;

export function Logs({ status }) {
  const [paused, setPaused] = useState(false);
  const [filter, setFilter] = useState('');
  const { lines, error, warnings } = useLines(status, useVisible() && !paused);
  const shown = lines.filter((it) => it.text.toLowerCase().includes(filter.toLowerCase()));
  const actions = html`
    ${paused ? badge('idle', 'paused') : error ? badge('warn', 'reconnecting') : badge('good', 'live')}
    <${Search} label="Filter lines" value=${filter} onChange=${setFilter} />
    <button onClick=${() => setPaused(!paused)}>${paused ? 'Resume' : 'Pause'}</button>`;
  return html`
    <${Card} title="Logs" actions=${actions}>
      ${warnings?.map((it) => html`<${Notice} tone="warn">${it}<//>`)}
      ${error && html`<${Failure} error=${error} />`}
      ${
        lines.length
          ? html`
          <div class="console" role="log" aria-label="Output" aria-live="off" tabindex="0">
            <pre>${shown.length ? shown.map(line) : 'No line matches the filter.'}</pre>
          </div>`
          : html`<${Empty} icon="terminal" title="No output yet" text="Write to stdout or stderr to see it here." />`
      }
    <//>`;
}
