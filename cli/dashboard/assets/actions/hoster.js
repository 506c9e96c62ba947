// What a hoster can change. ui/dialog.js describes the format, and `node` indexes the session's nodes.
import { html } from '../vendor/libraries.min.js';
import { monthlyPrice, time } from '../lib/format.js';
import { Command } from '../ui/basics.js';

const size = (bytes) => (bytes % 2 ** 30 ? `${bytes / 2 ** 20}MiB` : `${bytes / 2 ** 30}GiB`);

export function changeOffer(node, offer) {
  const price = (hourly) => monthlyPrice(hourly, offer.currency);
  const fields = [
    ['cpu', 'CPU cores', () => String(offer.cpu_millis / 1000)],
    ['cpu-price', 'Price per core', () => price(offer.cpu_core_hour_micro)],
    ['memory', 'Memory', () => size(offer.memory_bytes)],
    ['memory-price', 'Price per GiB of memory', () => price(offer.memory_gib_hour_micro)],
    ['disk', 'Disk', () => size(offer.disk_bytes)],
    ['disk-price', 'Price per GiB of disk', () => price(offer.disk_gib_hour_micro)],
  ].map(([name, label, current]) => ({ name, label, half: true, initial: offer ? current() : undefined }));
  const isChanged = ([name, value]) => value !== fields.find((it) => it.name === name)?.initial;
  const changes = (values) => Object.fromEntries(Object.entries(values).filter(isChanged));
  return {
    title: 'Change the offer',
    icon: 'scaling',
    text: 'Prices are per month. Write sizes and prices with their units, such as `8GiB` and `4.50 EUR`.',
    fields: [...fields, { name: 'overcommit', type: 'checkbox', label: 'Allow more than this machine has' }],
    call: (values) => ({ command: 'offer set', node, options: changes(values) }),
    done: () => 'The offer is published.',
  };
}

export const drain = (node) => ({
  title: 'Drain',
  icon: 'power',
  danger: true,
  text: 'Replicas and instances move to other nodes, so that you can stop this one without harming an app.',
  fields: [{ name: 'deadline', label: 'Deadline', initial: '10m', hint: 'The time for other nodes to take over.' }],
  call: (options) => ({ command: 'node drain', node, options }),
  done: () => 'The node is safe to stop.',
});

export const endDrain = (node) => ({
  title: 'End the drain',
  icon: 'rotate-cw',
  text: 'The node accepts apps again. Those that have moved stay where they are.',
  call: () => ({ command: 'node drain', node, options: { undo: true } }),
  done: () => 'The node accepts apps again.',
});

const expiry = (initial) => ({ name: 'expires', label: 'Valid for', initial, hint: 'For example 24h or 7d.' });

const invitation = (command, expires) => html`
  <p>Send this command privately. It works until ${time(expires)}.</p>
  <${Command} text=${command} label="Copy invite" />`;

export const inviteTenant = (node) => ({
  title: 'Invite a tenant',
  icon: 'user-plus',
  text: 'The invite lets one tenant deploy to the mesh, with you as their billing hoster.',
  fields: [expiry('7d')],
  call: (options) => ({ command: 'tenant invite', node, options }),
  done: (it) => invitation(`bocage login ${it.token}`, it.expires_ms),
});

export const inviteOperator = (node) => ({
  title: 'Invite an operator',
  icon: 'user-plus',
  text: 'The invite counts as your vote to admit whoever uses it.',
  fields: [expiry('24h'), { name: 'uses', label: 'Number of operators', type: 'number', min: 1, initial: '1' }],
  call: (options) => ({ command: 'mesh invite', node, options }),
  done: (it) => invitation(`bocage node join ${it.invite}`, it.expires_ms),
});

export function vote(node, proposal, subject, answer) {
  return {
    title: `Vote ${answer}: ${subject}`,
    label: `Vote ${answer}`,
    text: 'Your ballot is signed with your operator key, and every member can see it.',
    call: () => ({ command: 'charter vote', node, args: [proposal.id], options: { no: answer === 'no' } }),
    done: () => 'Your ballot is published.',
  };
}
