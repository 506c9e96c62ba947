// Making backups and getting data back. ui/dialog.js describes the format.
import { html } from '../vendor/libraries.min.js';
import { appLink, bytes, time } from '../lib/format.js';

const nameField = (initial, label = 'App name') => ({
  name: 'name',
  label,
  initial,
  required: true,
  hint: 'A name that is not in use.',
});

function timeField({ from_ms, until_ms }) {
  const { timeZone } = new Intl.DateTimeFormat().resolvedOptions();
  const start = from_ms ? time(from_ms) : 'the start of the restore window';
  const hint = `From ${start} to ${time(until_ms)}, in your time zone (${timeZone}).`;
  return { name: 'at', label: 'Time', type: 'datetime-local', step: 1, max: '9999-01-01T00:00', required: true, hint };
}

/** The CLI may run in another time zone than the browser. */
const utc = (local) => local && new Date(local).toISOString().replace('.000', '');

const restored = ({ app }) => html`<p>The data is restored. <a href=${appLink(app)}>Go to ${app}</a></p>`;

/** The actions that restore `source`: as a new app and, if there are options for it, in place. */
function restores(app, { command, source, moment = 'the time that you choose', fields, options, inPlace }) {
  const call = (at, target) => ({ command, args: [app], options: { ...options, at: utc(at), ...target } });
  const copy = {
    title: `Restore as a new app from ${source}`,
    label: 'Restore as a new app',
    text: `The new app gets the data as of ${moment}. Nothing changes in ${app}.`,
    fields: [...fields, nameField(`${app}-restored`)],
    call: ({ at, name }) => call(at, { name }),
    done: restored,
  };
  const replace = {
    title: `Restore in place from ${source}`,
    label: 'Restore in place',
    danger: true,
    text: `This replaces the files in the volumes of ${app} with those of ${moment}, and restarts the app.`,
    fields,
    call: ({ at }) => call(at, inPlace),
    done: ({ previous }) =>
      `The volumes are restored.${previous ? ` To undo this, restore snapshot ${previous.id}.` : ''}`,
  };
  return inPlace ? [copy, replace] : [copy];
}

const toTime = (range) => ({ source: 'a time', fields: [timeField(range)] });
const fromBackups = (hasVolumes) => ({
  command: 'backups restore',
  inPlace: hasVolumes && { 'in-place': true, yes: true },
});

export const restoreVolumes = (app, range) =>
  restores(app, { command: 'volumes restore', inPlace: { yes: true }, ...toTime(range) });

export const restoreArchive = (app, range) => restores(app, { ...fromBackups(true), ...toTime(range) });

export const restoreBackup = (app, { id, time_ms }, hasVolumes) =>
  restores(app, {
    ...fromBackups(hasVolumes),
    source: `backup ${id}`,
    moment: time(time_ms),
    fields: [],
    options: { backup: id },
  });

export const backUp = (app) => ({
  title: 'Back up now',
  icon: 'upload',
  text: 'One of the app’s nodes encrypts and sends what has changed. The app keeps running.',
  call: () => ({ command: 'backups now', args: [app] }),
  done: ({ last }) => `Backup ${last.id} is stored. It sent ${bytes(last.sent_bytes)}.`,
});

export const verifyBackups = (app) => ({
  title: 'Verify the backups',
  label: 'Verify',
  text: 'This machine downloads and checks the backups. Your storage provider may charge for the traffic.',
  call: () => ({ command: 'backups verify', args: [app] }),
  done: () => 'No damage was found.',
});

export const undeleteApp = ({ app, cell }) => ({
  title: `Undelete ${app}`,
  label: 'Undelete',
  text: 'The app starts again with the release and data that it had when it was deleted.',
  fields: [nameField(app)],
  call: ({ name }) => ({ command: 'undelete', args: [app], options: { cell, name: name !== app && name } }),
  done: restored,
});

export const undeleteVolume = (app, volume) => ({
  title: `Undelete volume ${volume}`,
  label: 'Undelete',
  text: 'The volume comes back with the files that it had when it was deleted.',
  fields: [nameField(volume, 'Volume name')],
  call: ({ name }) => ({ command: 'undelete', args: [app], options: { volume, name: name !== volume && name } }),
  done: (result) => `To mount it, add [volumes.${result.volume}] to the manifest and deploy it.`,
});
