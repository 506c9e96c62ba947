import { html, useState } from '../../vendor/libraries.min.js';
import { latency, number, percent } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { Card, Choice, Loaded } from '../../ui/basics.js';
import { Chart } from '../../ui/chart.js';

const PERIODS = { '5m': '5 min', '1h': '1 hour', '24h': '24 hours' };
const LATENCIES = [
  ['p50', 'good', (it) => it.p50_ms],
  ['p95', 'info', (it) => it.p95_ms],
];
const perSecond = (rate) => `${number(rate, 3)}/s`;

function charts({ total, points, interval_ms }) {
  // The last interval is still open. Its rate is for the time so far, with a floor against spikes.
  const elapsed = (point) => Math.min(Math.max(Date.now() - point.time_ms, 2000), interval_ms);
  const rate = (field) => (point) => (point[field] * 1000) / elapsed(point);
  return html`
    <div class="charts">
      <${Chart} title="Requests" summary=${number(total.requests)} points=${points} format=${perSecond}
        series=${[['All', 'good', rate('requests')]]} />
      <${Chart} title="Errors (5xx)" summary=${percent(total.errors / (total.requests || 1))} points=${points}
        format=${perSecond} series=${[
          ['4xx', 'idle', rate('client_errors')],
          ['5xx', 'bad', rate('errors')],
        ]} />
      <${Chart} title="Latency (p95)" summary=${latency(total.p95_ms)} points=${points} format=${latency}
        series=${LATENCIES} />
    </div>`;
}

export function Traffic({ app }) {
  const [since, setSince] = useState('5m');
  const query = useQuery({ command: 'metrics', args: [app], options: { since } }, 5000);
  const hint = query.data?.total.requests === 0 && 'No requests in this period. Open the app to send one.';
  return html`
    <${Card} title="Traffic" hint=${hint}
      actions=${html`<${Choice} label="Period" options=${PERIODS} value=${since} onChange=${setSince} />`}>
      <${Loaded} query=${query}>${charts}<//>
    <//>`;
}
