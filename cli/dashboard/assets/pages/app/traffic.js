import { html, useState } from '../../vendor/libraries.min.js';
import { bytes, distinct, latency, number, percent } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { Card, Choice, Loaded } from '../../ui/basics.js';
import { Chart } from '../../ui/chart.js';

const PERIODS = { '5m': '5 min', '1h': '1 hour', '24h': '24 hours', '7d': '7 days' };
const LATENCIES = [
  ['p50', 'good', (it) => it.p50_ms],
  ['p95', 'info', (it) => it.p95_ms],
];
const TONES = ['good', 'info', 'warn', 'bad', 'idle'];
// A chart draws null as a gap.
const orGap = (format) => (value) => (value === null ? '–' : format(value));
const perSecond = orGap((rate) => `${number(rate, 3)}/s`);
const cores = orGap((millis) => number(millis / 1000, 3));
const size = orGap((value) => bytes(Math.round(value)));
const sizePerSecond = orGap((rate) => `${size(rate)}/s`);

function requestCharts({ total, points, interval_ms }) {
  // The last interval is still open. Its rate is for the time so far, with a floor against spikes.
  const elapsed = (point) => Math.min(Math.max(Date.now() - point.time_ms, 2000), interval_ms);
  const rate = (field) => (point) => (point.measured ? (point[field] * 1000) / elapsed(point) : null);
  const errors = total.requests ? percent(total.errors / total.requests) : '–';
  return html`
    <div class="charts">
      <${Chart} title="Requests" summary=${number(total.requests)} points=${points} format=${perSecond}
        series=${[['All', 'good', rate('requests')]]} />
      <${Chart} title="Errors (5xx)" summary=${errors} points=${points}
        format=${perSecond} series=${[
          ['4xx', 'idle', rate('client_errors')],
          ['5xx', 'bad', rate('errors')],
        ]} />
      <${Chart} title="Latency (p95)" summary=${latency(total.p95_ms)} points=${points} format=${latency}
        series=${LATENCIES} />
    </div>`;
}

/** A point for every interval of the period, also for those that no node measured. */
function withGaps({ points, interval_ms }, fromMs) {
  const known = new Map(points.map((point) => [point.time_ms, point]));
  const first = Math.floor(fromMs / interval_ms);
  const times = Array.from({ length: Math.floor(Date.now() / interval_ms) - first + 1 }, (_, at) => first + at);
  return times.map((index) => known.get(index * interval_ms) ?? { time_ms: index * interval_ms, services: {} });
}

function usageCharts({ usage, total }) {
  const names = distinct(usage.points.flatMap((point) => Object.keys(point.services)));
  if (names.length === 0) return null;
  const points = withGaps(usage, total.time_ms);
  const ofServices = (field) =>
    names.map((name, at) => [name, TONES[at % TONES.length], (point) => point.services[name]?.[field] ?? null]);
  const chart = (title, series, format) => {
    const values = series.flatMap(([, , value]) => points.map(value)).filter((value) => value !== null);
    return html`<${Chart} key=${`${title} ${names}`} title=${title} points=${points} series=${series} format=${format}
      summary=${format(values.length ? Math.max(...values) : null)} />`;
  };
  const hasVolumes = usage.points.some((point) => point.volume_written_bytes_per_second !== null);
  const volumeWrites = ['volumes', 'idle', (point) => point.volume_written_bytes_per_second ?? null];
  const writes = [...ofServices('written_bytes_per_second'), ...(hasVolumes ? [volumeWrites] : [])];
  return html`
    <div class="charts usage">
      ${chart('CPU cores (peak)', ofServices('cpu_millis'), cores)}
      ${chart('Memory (peak)', ofServices('memory_bytes'), size)}
      ${chart(hasVolumes ? 'Writes (peak)' : 'Scratch writes (peak)', writes, sizePerSecond)}
      ${hasVolumes && chart('Commit time (peak)', [['mean', 'info', (point) => point.commit_ms ?? null]], latency)}
    </div>`;
}

export function Traffic({ app }) {
  const [since, setSince] = useState('5m');
  const query = useQuery({ command: 'metrics', args: [app], options: { since } }, since === '7d' ? 60_000 : 5000);
  const hint = query.data?.total.requests === 0 && 'No requests in this period. Open the app to send one.';
  return html`
    <${Card} title="Traffic" hint=${hint}
      actions=${html`<${Choice} label="Period" options=${PERIODS} value=${since} onChange=${setSince} />`}>
      <${Loaded} query=${query}>${(report) => html`${requestCharts(report)}${usageCharts(report)}`}<//>
    <//>`;
}
