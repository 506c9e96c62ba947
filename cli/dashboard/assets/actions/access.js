// Secrets and deploy tokens. Their values travel on standard input and output, never as arguments.
import { html } from '../vendor/libraries.min.js';
import { time } from '../lib/format.js';
import { Command } from '../ui/basics.js';

export const setSecret = (app, existing) => ({
  ...(existing ? { title: `Replace ${existing}`, label: 'Replace' } : { title: 'Set a secret', icon: 'plus' }),
  text: 'The value is encrypted on this machine for the app’s nodes. The app restarts with it.',
  fields: [
    { name: 'name', label: 'Name', initial: existing, placeholder: 'API_TOKEN', required: true },
    { name: 'value', label: 'Value', tag: 'textarea', required: true, hint: 'The CLI reads it from standard input.' },
  ],
  call: ({ name = '', value }) => ({ command: 'secrets set', args: [app, name], stdin: value }),
  done: () => 'The secret is set.',
});

export const showSecret = (app, name) => ({
  title: `Show ${name}`,
  label: 'Show',
  text: 'The value is decrypted on this machine, and appears on your screen.',
  call: () => ({ command: 'secrets get', args: [app, name] }),
  done: ({ value }) => html`<div class="secret"><${Command} text=${value} label="Copy value" /></div>`,
});

export const deleteSecret = (app, name) => ({
  title: `Delete ${name}`,
  label: 'Delete',
  danger: true,
  text: 'The app restarts without it. The value cannot be recovered.',
  call: () => ({ command: 'secrets unset', args: [app, name] }),
  done: () => 'The secret is deleted.',
});

export const createToken = (app) => ({
  title: 'Create a token',
  icon: 'plus',
  text: `The token can deploy ${app}. The code that it deploys can read the app’s data and secrets.`,
  fields: [
    { name: 'name', label: 'Name', initial: 'ci', required: true, half: true },
    { name: 'expires', label: 'Valid for', initial: '90d', hint: 'For example 12h or 90d.', half: true },
  ],
  call: (options) => ({ command: 'tokens create', args: [app], options }),
  done: ({ token, expires_ms }) => html`
    <p>Store it as the CI secret <code>BOCAGE_TOKEN</code>. It is shown once, and works until ${time(expires_ms)}.</p>
    <${Command} text=${token} label="Copy token" />`,
});

export const revokeToken = (app, { id, name }) => ({
  title: `Revoke ${name}`,
  label: 'Revoke',
  danger: true,
  text: 'Jobs that use this token can no longer deploy.',
  call: () => ({ command: 'tokens revoke', args: [app, id] }),
  done: () => 'The token is revoked.',
});
