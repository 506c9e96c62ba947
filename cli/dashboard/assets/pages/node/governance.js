import { html } from '../../vendor/libraries.min.js';
import { inviteOperator, vote } from '../../actions/hoster.js';
import { capital, date, duration, percent, short, time } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { ActionButton, Card, Empty, Facts, Loaded, Meter, Page, badge, mono, titled } from '../../ui/basics.js';
import { stateBadge } from '../../ui/state.js';
import { Table } from '../../ui/table.js';

const names = (parties = []) =>
  parties
    .map((it) => it.name)
    .sort()
    .join(', ');
const isVoid = (it) => !it.yes.length && ['used', 'expired'].includes(it.invite);
const stateOf = (it) => (it.effective_ms ? 'passed' : it.overtaken ? 'overtaken' : 'open');
const subject = (it) =>
  `${capital(it.matter)} ${it.charter ? 'the charter' : ((it.about ?? it.alias)?.name ?? 'an attestor')}`.trim();

const terms = (charter) => ({
  Electors: names(charter.electorate),
  Quorum: `${percent(charter.quorum_permille / 1000)} (${charter.needed} of ${charter.electorate.length})`,
  'Admissions per day': charter.admissions_per_day,
  'Dominance cap': percent(charter.dominance_permille / 1000),
  'Notice of amendments': duration(charter.notice_ms),
});

/** What an elector must know before voting. */
function particulars(proposal, charter) {
  const { about, alias, objection } = proposal;
  const before = terms(charter);
  const changes = Object.entries(terms(proposal.charter ?? charter)).filter(([name, value]) => value !== before[name]);
  const lines = [
    `Proposed ${time(proposal.made_ms)}`,
    about && `Operator ${short(about.operator_id)}`,
    alias && `For tenant ${alias.tenant} (${short(alias.tenant_id)})`,
    !proposal.charter && proposal.reason,
    ...changes.map(([name, value]) => `${name}: from ${before[name]} to ${value}`),
    objection && `Do not approve this: ${objection}`,
  ];
  return html`<strong>${subject(proposal)}</strong>${lines.map((it) => it && html`<small>${it}</small>`)}`;
}

const tally = (it) => html`
  ${it.yes.length} of ${it.needed} needed<${Meter} tone="good" value=${it.yes.length / it.needed} />
  ${['yes', 'no'].map((side) => it[side].length > 0 && html`<small>${capital(side)}: ${names(it[side])}</small>`)}`;

function Proposals({ node, roll }) {
  const me = useQuery({ command: 'node status', node }, 60_000).data?.operator_id;
  const ballot = (it) => {
    const mine = ['yes', 'no', 'silent'].find((side) => it[side].some((party) => party.operator_id === me));
    if (mine !== 'silent') return mine && capital(mine);
    const button = (answer) => html`<${ActionButton} action=${vote(node, it, subject(it), answer)} />`;
    return stateOf(it) === 'open' && html`<div class="row">${['yes', 'no'].map(button)}</div>`;
  };
  const columns = [
    ['Proposal', (it) => particulars(it, roll.charter), 'wide'],
    ['State', (it) => stateBadge(stateOf(it))],
    ['Votes', tally],
    ['Your vote', ballot, 'end'],
  ];
  const rows = roll.motions.filter((it) => !isVoid(it)).sort((a, b) => b.made_ms - a.made_ms);
  const text = 'Invite an operator, or propose a change with `bocage charter amend`.';
  return html`
    <${Card} title="Proposals">
      <${Table} columns=${columns} rows=${rows}
        empty=${html`<${Empty} icon="vote" title="Nothing to vote on" text=${text} />`} />
    <//>`;
}

const MEMBERS = [
  ['Operator', (it) => titled(it.name)],
  ['ID', (it) => mono(short(it.operator_id))],
  ['Role', (it) => (it.excluded_ms ? badge('bad', 'excluded') : it.elector ? 'Elector' : 'Member')],
  ['Since', (it) => date(it.since_ms), 'end'],
];

function details(node, roll) {
  if (!roll.charter) {
    const text = 'The node receives it from its peers. Check them on the Diagnostics page.';
    return html`<div class="card"><${Empty} icon="vote" title="No charter yet" text=${text} /></div>`;
  }
  const members = roll.operators.toSorted((a, b) => a.name.localeCompare(b.name));
  const hint = roll.coming && `An amendment takes effect ${time(roll.coming.from_ms)}.`;
  return html`
    <${Proposals} node=${node} roll=${roll} />
    <div class="split">
      <${Card} title="Members"><${Table} columns=${MEMBERS} rows=${members} /><//>
      <${Card} title="Charter" hint=${hint}><${Facts} items=${terms(roll.charter)} /><//>
    </div>`;
}

export function Governance({ node }) {
  const query = useQuery({ command: 'charter show', node }, 5000);
  return html`
    <${Page} title="Governance" subtitle="The mesh’s members, its charter and its votes."
      actions=${html`<${ActionButton} action=${inviteOperator(node)} kind="primary" />`}>
      <${Loaded} query=${query}>${(roll) => details(node, roll)}<//>
    <//>`;
}
