import { html, useState } from '../../vendor/libraries.min.js';
import { appLink, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { Card, Choice, Empty, Loaded } from '../../ui/basics.js';

const RECENT = 5;
const ROUTINE = ['instance_started', 'instance_stopped', 'replica_added', 'replica_removed'];
const LEVELS = { warning: 'warn', error: 'bad' };
const GOOD_NEWS = ['deployed', 'rolled_back', 'failover', 'repaired', 'node_returned', 'recovered'];

const entry = (event) => html`
  <li key=${`${event.part ?? ''}/${event.id}`}>
    <i class="key ${LEVELS[event.level] ?? (GOOD_NEWS.includes(event.kind) ? 'good' : 'idle')}" />
    ${event.part ? `${event.part}: ` : ''}${event.message}
    <small><time datetime=${event.time}>${time(event.time_ms)}</time></small>
  </li>`;

function Timeline({ app, select }) {
  const query = useQuery({ command: 'events', args: [app] });
  const events = select(query.data?.events.toReversed() ?? []);
  const content = events.length
    ? html`<ol class="timeline">${events.map(entry)}</ol>`
    : html`<${Empty} icon="clock" title="Nothing to report" text="Events appear here as they happen." />`;
  return html`<${Loaded} query=${query}>${() => content}<//>`;
}

export const RecentEvents = ({ app }) => html`
  <${Card} title="What happened" actions=${html`<a href=${appLink(app, 'events')}>All events</a>`}>
    <${Timeline} app=${app} select=${(all) => all.filter((it) => !ROUTINE.includes(it.kind)).slice(0, RECENT)} />
  <//>`;

export function Events({ status }) {
  const [shown, setShown] = useState('all');
  const options = { all: 'All', problems: 'Problems' };
  return html`
    <${Card} title="Events" hint="Newest first."
      actions=${html`<${Choice} label="Show" options=${options} value=${shown} onChange=${setShown} />`}>
      <${Timeline} app=${status.app} select=${(all) => all.filter((it) => shown === 'all' || it.level !== 'info')} />
    <//>`;
}
