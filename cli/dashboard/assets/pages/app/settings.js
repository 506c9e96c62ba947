// Where an app may run, what it may cost, and its variables.
import { html } from '../../vendor/libraries.min.js';
import { changeBudget, changeCountries, changePrice, removeVariable, setVariable } from '../../actions/configure.js';
import { country, money } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, ActionButtons, Card, Empty, Loaded, mono, titled } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

const countries = (codes) => codes.map(country).join(', ');

const LIMITS = [
  ['Setting', (it) => titled(it.name), 'narrow'],
  ['Value', (it) => html`${it.value}<small>${it.detail}</small>`],
  ['Action', (it) => html`<${ActionButton} action=${it.action} />`, 'end'],
];

function Limits({ status: { app, price_ceiling, billing }, settings }) {
  const { home, away, max_price } = settings;
  const { budget } = billing;
  const price = max_price ?? price_ceiling;
  const rows = [
    {
      name: 'Countries',
      value: countries(home) || 'Any country',
      detail: away.length > 0 && `Read replicas in ${countries(away)}`,
      action: changeCountries(app, settings),
    },
    {
      name: 'Price ceiling',
      value: price ? `${price} a month` : 'None',
      detail: price && (max_price ? 'For the whole app' : 'For each instance, by default'),
      action: changePrice(app, max_price),
    },
    {
      name: 'Budget',
      value: budget ? `${money(budget.limit_micros, budget.currency)} a month` : 'No budget',
      detail: budget && `${money(budget.spent_micros, budget.currency)} spent`,
      action: changeBudget(app, budget),
    },
  ];
  return html`<${Card} title="Placement and cost"><${Table} columns=${LIMITS} rows=${rows} /><//>`;
}

function Variables({ status: { app, kind }, settings }) {
  const actions = ([name, value]) => [setVariable(app, name, value), removeVariable(app, name)];
  const columns = [
    ['Name', ([name]) => mono(name), 'narrow'],
    ['Value', ([, value]) => mono(value)],
    ['Actions', (it) => html`<${ActionButtons} actions=${actions(it)} />`, 'end'],
  ];
  const hint = kind === 'container' && 'They override those of the image and the compose file, in every service.';
  const empty = html`<${Empty} icon="terminal" title="No variables" text="Set one to configure the app." />`;
  return html`
    <${Card} title="Variables" hint=${hint} actions=${html`<${ActionButton} action=${setVariable(app)} />`}>
      <${Table} columns=${columns} rows=${Object.entries(settings.env)} empty=${empty} />
    <//>`;
}

export function Settings({ status }) {
  const query = useQuery({ command: 'configure', args: [status.app] }, 10_000);
  const runsCode = ['component', 'container'].includes(status.kind);
  const cards = (settings) => html`
    <${Limits} status=${status} settings=${settings} />
    ${runsCode && html`<${Variables} status=${status} settings=${settings} />`}`;
  return html`<${Loaded} query=${query}>${cards}<//>`;
}
