import { html } from '../../vendor/libraries.min.js';
import { bytes, capital, date, latency, number, short } from '../../lib/format.js';
import { useQuery } from '../../lib/hooks.js';
import { Card, Empty, Facts, Loaded, Notice, Page, badge, mono, place, prose } from '../../ui/basics.js';
import { Table } from '../../ui/table.js';

const OPENNESS = {
  announced: 'At a configured address',
  tested: 'Yes, confirmed by peers',
  closed: 'No, peers cannot dial it',
  local: 'From this machine only',
};
const PATHS = { quic: ['good', 'QUIC'], tcp: ['good', 'TCP'], relay: ['warn', 'relayed'] };

const link = (peer) => html`
  ${badge(...(PATHS[peer.path] ?? ['bad', 'unreachable']))}
  ${[peer.why, peer.advice].map((text) => text && html`<small>${prose(text)}</small>`)}`;

const PEERS = [
  ['Peer', (it) => (it.operator ? place(it) : mono(short(it.node_id)))],
  ['Link', link],
  ['Round trip', (it) => latency(it.round_trip_us && it.round_trip_us / 1000), 'end'],
];

const finding = (it) => html`
  <${Notice} tone=${it.wrong ? 'bad' : 'warn'} title=${capital(it.what)}><p>${prose(it.advice)}</p><//>`;

function report(health) {
  const facts = {
    Reachable: OPENNESS[health.openness] ?? 'Not tested yet',
    NAT: capital(health.nat),
    'Clock offset': `${number(health.clock_off_ms)} ms`,
    'Free disk': health.disk_free_bytes === null ? 'Unknown' : bytes(health.disk_free_bytes),
    Certificate: `Valid until ${date(health.certificate_expires_ms)}`,
    Runner: health.runner ?? 'None',
    Addresses: mono(health.announced.join('\n')),
  };
  const alone = html`<${Empty} icon="globe" title="No peers" text="Invite an operator on the Governance page." />`;
  return html`
    ${health.findings.length ? health.findings.map(finding) : html`<${Notice} tone="good">No problems found.<//>`}
    <div class="split">
      <${Card} title="Peers"><${Table} columns=${PEERS} rows=${health.peers} empty=${alone} /><//>
      <${Card} title="This node"><${Facts} items=${facts} /><//>
    </div>`;
}

export function Diagnostics({ node }) {
  const query = useQuery({ command: 'doctor', node }, 5000);
  return html`
    <${Page} title="Diagnostics" subtitle=${prose('Your node’s peers, and what `bocage doctor` finds.')}>
      <${Loaded} query=${query}>${report}<//>
    <//>`;
}
