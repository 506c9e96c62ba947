// What a tenant can change. ui/dialog.js describes the format.
import { html } from '../vendor/libraries.min.js';
import { appLink, time } from '../lib/format.js';
import { prose } from '../ui/basics.js';

const nameField = (initial) => ({
  name: 'name',
  label: 'App name',
  initial,
  required: true,
  hint: 'Lowercase letters, digits and hyphens. An existing app gets a new release and keeps its settings.',
});

const allowLoss = { name: 'yes', type: 'checkbox', label: 'Allow it to drop settings or widen where data may go' };

const deployed = ({ app, release }) => html`
  <p>Release ${release} is live. <a href=${appLink(app)}>Go to ${app}</a></p>`;

export const deployImage = (app) => ({
  title: 'Deploy an image',
  icon: 'plus',
  text: 'This machine pulls the image with your registry credentials and uploads it to the mesh.',
  fields: [
    { name: 'image', label: 'Image', placeholder: 'nginx:alpine', required: true },
    nameField(app),
    {
      name: 'port',
      label: 'HTTP port',
      type: 'number',
      min: 1,
      max: 65535,
      hint: 'Optional if the image exposes one.',
    },
    allowLoss,
  ],
  call: (options) => ({ command: 'deploy', options }),
  done: deployed,
});

export const uploadSite = (app) => ({
  title: 'Upload a site',
  icon: 'upload',
  text: 'Choose the directory that contains `index.html`. Its files become public.',
  fields: [
    { name: 'files', label: 'Directory', type: 'file', webkitdirectory: true, required: true },
    nameField(app),
    allowLoss,
  ],
  call: ({ files = [], name, yes }) => ({
    command: 'deploy',
    args: [files[0]?.webkitRelativePath.split('/')[0] || 'DIRECTORY'],
    options: { name, yes },
    files,
  }),
  done: deployed,
});

/** Suggests a name that is not `taken`, because deploying under one replaces that app. */
export function deployFromCatalog({ name, title, version, login, secrets }, taken) {
  let free = name;
  for (let count = 2; taken.includes(free); count++) free = `${name}-${count}`;
  const hint = 'An existing app gets a new release, and keeps its data and settings.';
  return {
    title: `Deploy ${title}`,
    label: 'Deploy',
    text: `This machine pulls the images of version ${version}, generates the passwords and uploads both to the mesh.`,
    fields: [{ ...nameField(free), hint }, allowLoss],
    call: (options) => ({ command: 'deploy', args: [`catalog:${name}`], options }),
    done: (live) => html`
      ${deployed(live)}
      <p>${prose(login.replaceAll(/\bAPP\b/g, live.app))}</p>
      ${secrets.length > 0 && html`<p><a href=${appLink(live.app, 'secrets')}>Show ${secrets.join(', ')}</a></p>`}`,
  };
}

const count = { type: 'number', min: 0, required: true, half: true };

export const scale = ({ app, scale_min, scale_max }) => ({
  title: `Scale ${app}`,
  label: 'Scale',
  icon: 'scaling',
  text: 'The number of instances follows the load, within these limits.',
  fields: [
    { ...count, name: 'min', label: 'Minimum', initial: String(scale_min), hint: '0 parks the app while it is idle.' },
    { ...count, name: 'max', label: 'Maximum', initial: String(scale_max), hint: '0 stops it and keeps its data.' },
  ],
  call: (options) => ({ command: 'scale', args: [app], options }),
  done: () => 'The new limits apply.',
});

export const restart = (app) => ({
  title: `Restart ${app}`,
  label: 'Restart',
  icon: 'rotate-cw',
  text: 'Every instance starts again with the same code and settings.',
  call: () => ({ command: 'restart', args: [app] }),
  done: () => 'The app has restarted.',
});

const allowMove = { name: 'move', type: 'checkbox', label: 'Move the app and its data to that release’s countries' };

export const rollBack = (app, release) => ({
  title: `Roll back to release ${release.number}`,
  label: 'Roll back',
  text: `The code and settings of ${time(release.deployed_ms)} become current again. Data is not rolled back.`,
  fields: release.elsewhere ? [{ ...allowMove, required: true }] : [],
  call: ({ move }) => ({ command: 'rollback', args: [app], options: { to: String(release.number), move } }),
  done: () => `The app runs the code of release ${release.number} again.`,
});

export const takeSnapshot = (app) => ({
  title: 'Take a snapshot',
  icon: 'plus',
  text: 'The snapshot covers all of the app’s volumes. The app keeps running.',
  call: () => ({ command: 'volumes snapshot', args: [app] }),
  done: ({ id }) => `Snapshot ${id} is stored.`,
});

export const restoreSnapshot = (app, snapshot) => ({
  title: `Restore snapshot ${snapshot.id}`,
  label: 'Restore',
  danger: true,
  text: `This replaces the data of ${app} with that of ${time(snapshot.taken_ms)}, and restarts the app.`,
  call: () => ({ command: 'volumes restore', args: [app, String(snapshot.id)], options: { yes: true } }),
  done: ({ previous }) => `To undo this, restore snapshot ${previous.id}.`,
});
