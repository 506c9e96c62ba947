// The bill, an app's cost and a hoster's earnings are the same report, grouped differently.
import { html, useState } from '../vendor/libraries.min.js';
import { capital, money, percent, short, sum } from '../lib/format.js';
import { useQuery } from '../lib/hooks.js';
import { Card, Choice, Empty, Loaded, Meter, Page, Stats, titled } from '../ui/basics.js';
import { Table } from '../ui/table.js';

const PERIODS = { current: 'This month', last: 'Last month', all: 'All time' };
const GROUPS = {
  app: (line) => line.app,
  operator: (line) => line.operator,
  tenant: (line) => short(line.tenant_id),
  item: (line) => capital(line.item),
};

function breakdown({ lines, subtotals, currency, total_micros: total }, group) {
  // A subtotal includes the app's tiers.
  const rows = [...Map.groupBy((group === 'app' && subtotals) || lines, GROUPS[group])]
    .map(([name, members]) => ({ name, micros: sum(members, (it) => it.amount_micros) }))
    .sort((a, b) => b.micros - a.micros);
  const share = (row) => row.micros / (total || 1);
  const columns = [
    [capital(group), (it) => titled(it.name)],
    [
      'Share',
      (it) => html`<div class="share"><${Meter} tone="good" value=${share(it)} />${percent(share(it))}</div>`,
      'wide',
    ],
    ['Amount', (it) => money(it.micros, currency), 'end narrow'],
  ];
  return html`<${Card} title="By ${group}"><${Table} columns=${columns} rows=${rows} /><//>`;
}

function summary(report, groups, budget) {
  if (!report.lines.length) {
    const text = 'Amounts appear once an app runs. Choose another period for earlier ones.';
    return html`<div class="card"><${Empty} icon="receipt" title="No use in this period" text=${text} /></div>`;
  }
  const stats = [
    ['Total', money(report.total_micros, report.currency), 'Before VAT'],
    ['Signed', money(report.signed_micros, report.currency), 'Confirmed by a quorum'],
    ['Estimated', money(report.estimated_micros, report.currency), 'Since the last statement'],
  ];
  if (report.forecast_micros) {
    stats.push(['Forecast', money(report.forecast_micros, report.currency), 'For the month, at the present use']);
  }
  if (budget) {
    const { limit_micros, spent_micros, currency } = budget;
    stats.push(['Monthly budget', money(limit_micros, currency), `${money(spent_micros, currency)} spent`]);
  }
  return html`<${Stats} items=${stats} />${groups.map((group) => breakdown(report, group))}`;
}

function Report({ call, groups, budget }) {
  const [period, setPeriod] = useState('current');
  const [currency, setCurrency] = useState();
  const query = useQuery({ ...call, options: { period, currency } }, 60_000);
  return html`
    <div class="row">
      <${Choice} label="Period" options=${PERIODS} value=${period} onChange=${setPeriod} />
      ${
        (currency || query.error?.code === 'mixed-currencies') &&
        html`
        <input aria-label="Currency" placeholder="Currency, such as EUR"
          onChange=${(event) => setCurrency(event.target.value.trim().toUpperCase() || undefined)} />`
      }
    </div>
    <${Loaded} query=${query}>${(report) => summary(report, groups, budget)}<//>`;
}

export const AppCost = ({ status: { app, billing } }) => html`
  <${Report} call=${{ command: 'bill', args: [app] }} groups=${['item', 'operator']} budget=${billing.budget} />`;

export const Bill = () => html`
  <${Page} title="Bill" subtitle="What your apps and buckets cost.">
    <${Report} call=${{ command: 'bill' }} groups=${['app', 'operator', 'item']} />
  <//>`;

export const Earnings = ({ node }) => html`
  <${Page} title="Earnings" subtitle="What you have earned by hosting.">
    <${Report} call=${{ command: 'earnings', node }} groups=${['tenant', 'app', 'item']} />
  <//>`;
