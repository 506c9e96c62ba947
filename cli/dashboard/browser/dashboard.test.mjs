// The dashboard as its users see it, against a real demo. Containers and volumes need root.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  TIME_ZONE,
  act,
  assertServes,
  audit,
  background,
  bocage,
  busybox,
  button,
  card,
  cleanUp,
  dialog,
  eventually,
  garage,
  json,
  openDashboard,
  page,
  problems,
  replaceImage,
  see,
  submit,
  visit,
  withToken,
  write,
} from './harness.mjs';

const MARKUP = '<b id=markup>"&amp;</b>';
let demo;

before(async () => (demo = await json('demo', '--detach', '--dir=demo')));
after(cleanUp);

function scenario(name, steps) {
  test(name, async (context) => {
    await page.goto(demo.dashboard);
    await steps(context);
    assert.deepEqual(problems.splice(0), []);
  });
}

async function assertMarkupIsText() {
  await see(MARKUP);
  assert.equal(await page.locator('#markup').count(), 0);
}

async function tabTo(target) {
  await target.waitFor();
  for (let presses = 0; !(await target.evaluate((it) => it.matches(':focus'))); presses++) {
    assert(presses < 40, 'Tab reaches it');
    await page.keyboard.press('Tab');
  }
}

scenario('a site is uploaded, replaced and rolled back', async () => {
  write('my site/été #1/a+b.txt', 'nested');
  for (const text of ['one', 'two']) {
    const fields = { Directory: write('my site/index.html', text), 'App name': 'blog' };
    await act('Upload a site', fields, "bocage deploy 'my site' --name blog");
    await assertServes('blog', '', text);
  }
  await assertServes('blog', `${encodeURIComponent('été #1')}/a+b.txt`, 'nested');
  await page.getByRole('link', { name: 'blog' }).click();
  await page.getByRole('link', { name: 'Releases' }).click();
  await act('Roll back to release 1', {}, 'bocage rollback blog --to 1');
  await assertServes('blog', '', 'one');
  await see('Rollback to 1');
  await audit('releases');
});

scenario('an image is deployed after a mistake, and gets a secret', async () => {
  const Image = await busybox();
  await submit('Deploy an image', { Image, 'App name': MARKUP }, `--name '${MARKUP}'`);
  await see(/^Invalid app name "<b id/, dialog.getByRole('alert'));
  await audit('dialog');
  await page.keyboard.press('Escape');
  await act('Deploy an image', { Image, 'App name': 'web' }, `bocage deploy --image ${Image} --name web`);
  await assertServes('web', '', 'hello');
  await visit('apps/web/secrets');
  await act('Set a secret', { Name: 'TOKEN', Value: 'a $b\né' }, /^bocage secrets set web TOKEN$/);
  assert.equal(await bocage('exec', 'web', '--', 'sh', '-c', 'printf %s "$TOKEN"'), 'a $b\né');
  await see('TOKEN');
  await audit('secrets');
  await page.route('**/api/run', (route) => dialog.waitFor({ state: 'hidden' }).then(() => route.continue()));
  await submit('Restart web', {}, 'bocage restart web');
  await button('Continue in background').click();
  await see('Restart web: done');
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

scenario('a catalogue app is deployed, and its password is shown', async () => {
  const script = 'mkdir -p /www/auth; echo $ADMIN_PASSWORD >/www/auth/login; exec httpd -f -p 1880 -h /www';
  await replaceImage('NODE_RED_IMAGE', script);
  await openDashboard();
  await visit('catalog');
  await see('WordPress');
  await audit('catalog');
  await submit('Deploy Node-RED', {}, 'bocage deploy catalog:node-red --name node-red');
  assert.match(await dialog.locator('.notice').innerText(), /^Done/);
  await audit('catalog-deployed');
  await dialog.getByRole('link', { name: 'Show ADMIN_PASSWORD' }).click();
  const shown = await act('Show ADMIN_PASSWORD', {}, 'bocage secrets get node-red ADMIN_PASSWORD');
  await assertServes('node-red', 'auth/login', shown.match(/\w{32}/)[0]);
  await visit('catalog');
  await button('Deploy Node-RED').click();
  await see('--name node-red-2', dialog);
  await bocage('rm', 'node-red', '--yes', '--purge');
});

scenario('an app is configured without its source', async () => {
  await bocage('deploy', '--image', await busybox(), '--name=api');
  await visit('apps/api/settings');
  await act('Set a variable', { Name: 'MOTD', Value: MARKUP }, `bocage configure api --env 'MOTD=${MARKUP}'`);
  assert.equal(await bocage('exec', 'api', '--', 'sh', '-c', 'printf %s "$MOTD"'), MARKUP);
  await assertMarkupIsText();
  const move = { 'Allow the app and its data to move': true };
  await submit('Change the countries', { Countries: 'JP', ...move }, '--home JP --move');
  await see('Nothing was changed', dialog.getByRole('alert'));
  await audit('countries');
  await page.keyboard.press('Escape');
  await act('Change the countries', { Countries: 'EU', ...move }, '--home EU --move');
  await see('Austria');
  await button('Change the countries').click();
  assert.doesNotMatch(await dialog.getByLabel('Countries', { exact: true }).inputValue(), /EU/);
  await page.keyboard.press('Escape');
  await act('Change the countries', { Countries: 'fr, de', ...move }, "--home 'fr, de' --move");
  await act('Change the price ceiling', { 'Price per month': '9000 EUR' }, "--max-price '9000 EUR'");
  await act('Change the budget', { 'Budget per month': '20.50 EUR' }, "bocage budget api '20.50 EUR'");
  for (const text of ['France, Germany', '9000.00 EUR a month', '€20.50 a month']) await see(text);
  await audit('settings');
  await act('Remove MOTD', {}, '--unset MOTD');
  await act('Change the price ceiling', { 'Price per month': '' }, '--max-price none');
  await act('Change the budget', { 'Budget per month': '' }, 'bocage budget api none');
  for (const text of ['No variables', 'For each instance', 'No budget']) await see(text);

  await visit('apps/api/domains');
  await act('Add a domain', { Domain: 'www.shop.test' }, 'bocage domains add api www.shop.test');
  await see(`${(await json('status', 'api')).domains[0].name}.`, card('DNS records'));
  await audit('records');
  await act('Remove www.shop.test', {}, 'bocage domains rm api www.shop.test');
  await card('DNS records').waitFor({ state: 'detached' });

  await visit('apps/api/secrets');
  await act('Set a secret', { Name: 'KEY', Value: 'a' }, 'bocage secrets set api KEY');
  await act('Delete KEY', {}, 'bocage secrets unset api KEY');
  await see('No secrets');

  await visit('apps/api/tokens');
  const [token] = (await act('Create a token', {}, 'bocage tokens create api --name ci')).match(/bocage-\S+/);
  await withToken(token, 'status', 'api');
  await audit('tokens');
  await act('Revoke ci', {}, 'bocage tokens revoke api');
  await assert.rejects(withToken(token, 'configure', 'api', '--env=A=b'), { code: 5 });
  await bocage('rm', 'api', '--yes', '--purge');
});

scenario('logs are live, and a snapshot is restored', async () => {
  const container = `image = '${await busybox()}'\ncommand = '>/tmp/log; tail -f /tmp/log & exec httpd -vvf -h /www'`;
  write('notes.toml', `app = 'notes'\n[container]\n${container}\n[volumes.data]\npath = '/www'\nsize = '8 MiB'`);
  await bocage('deploy', 'notes.toml');
  await visit('apps/notes/volumes');
  const [id] = (await act('Take a snapshot', {}, 'bocage volumes snapshot notes')).match(/\d+/);
  await visit('apps/notes/logs');
  await see('response:200');
  await bocage('exec', 'notes', '--', 'sh', '-c', `echo '${MARKUP}' | tee /tmp/log /www/index.html`);
  await assertServes('notes', '', MARKUP);
  await assertMarkupIsText();
  await audit('logs');
  await visit('apps/notes/volumes');
  await act(`Restore snapshot ${id}`, {}, `bocage volumes restore notes ${id} --yes`);
  await assertServes('notes', '', 'hello');
  await audit('volumes');
  await visit('apps/notes');
  await see('Running', card('Services'));
});

async function deployWithVolume(app, name = 'data') {
  const volume = `[volumes.${name}]\npath = '/www'\nsize = '8 MiB'\n[restore]\nwindow = '1d'`;
  write(`${app}.toml`, `app = '${app}'\n[container]\nimage = '${await busybox()}'\n${volume}`);
  await bocage('deploy', `${app}.toml`, '--yes');
}

/** Changes the app's page. Returns a second at which it had that text, as it is typed and as the CLI gets it. */
async function edit(app, text) {
  await bocage('exec', app, '--', 'sh', '-c', `echo ${text} | dd of=/www/index.html conv=fsync`);
  await sleep(2500);
  const now = new Date();
  await sleep(1500);
  const Time = now.toLocaleString('sv', { timeZone: TIME_ZONE }).replace(' ', 'T').replace(/:00$/, '');
  return { Time, at: `${now.toISOString().slice(0, 19)}Z` };
}

scenario('volumes go back in time, and a deleted app and volume come back', async () => {
  await deployWithVolume('diary');
  const { Time, at } = await edit('diary', 'right');
  await edit('diary', 'wrong');
  await visit('apps/diary/volumes');
  await act('Restore as a new app from a time', { Time }, `bocage volumes restore diary --at ${at} --name diary-restored`);
  await assertServes('diary-restored', '', 'right');
  await assertServes('diary', '', 'wrong');
  await act('Restore in place from a time', { Time }, `bocage volumes restore diary --at ${at} --yes`);
  await assertServes('diary', '', 'right');
  await audit('history');
  await bocage('rm', 'diary-restored', '--yes', '--purge');
  await bocage('rm', 'diary', '--yes');
  await visit('apps');
  await see('Erased', card('Deleted apps').getByRole('row', { name: 'diary-restored' }));
  assert.equal(await button('Undelete diary-restored').count(), 0);
  await audit('deleted');
  await act('Undelete diary', { 'App name': 'memoir' }, /bocage undelete diary --cell \w+ --name memoir/);
  await assertServes('memoir', '', 'right');
  await deployWithVolume('memoir', 'other');
  await bocage('volumes', 'rm', 'memoir', 'data', '--yes');
  await visit('apps/memoir/volumes');
  await act('Undelete volume data', {}, /bocage undelete memoir --volume data$/);
  await deployWithVolume('memoir');
  await assertServes('memoir', '', 'right');
  await bocage('rm', 'memoir', '--yes', '--purge');
});

scenario('an app is backed up and restored, and a failed backup shows', async (context) => {
  const vault = await garage();
  context.after(vault.stop);
  await deployWithVolume('shop');
  await visit('apps/shop/backups');
  await see('bocage backups set shop');
  await vault.bocage('backups', 'set', 'shop', 's3://vault/shop');
  await edit('shop', 'first');
  const [id] = (await act('Back up now', {}, 'bocage backups now shop')).match(/[\da-f]{12}/);
  const { Time, at } = await edit('shop', 'second');
  await edit('shop', 'third');
  await see(id, card('Stored backups'));
  await audit('backups');
  await act('Verify the backups', {}, 'bocage backups verify shop');
  const archived = async () => (await json('backups', 'list', 'shop')).archived_until_ms;
  await eventually(async () => assert((await archived()) > Date.parse(at)));
  await act('Restore as a new app from a time', { Time }, `bocage backups restore shop --at ${at} --name shop-restored`);
  await assertServes('shop-restored', '', 'second');
  await act(`Restore in place from backup ${id}`, {}, `bocage backups restore shop --backup ${id} --in-place --yes`);
  await assertServes('shop', '', 'first');

  await bocage('bucket', 'create', 'scans');
  await vault.bocage('backups', 'set', 'scans', 's3://vault/scans');
  await visit('apps/scans/backups');
  await see(/[\da-f]{12}/, card('Stored backups'));
  assert.equal(await page.getByRole('button', { name: 'in place' }).count(), 0);
  await vault.stop();
  await submit('Back up now', {}, 'bocage backups now scans');
  await see(/cannot reach/i, dialog.getByRole('alert'));
  await page.keyboard.press('Escape');
  await see('Failed', card('Schedule'));
  await audit('backup-failed');
  for (const app of ['shop', 'shop-restored', 'scans']) await bocage('rm', app, '--yes', '--purge');
});

scenario('an app is scaled with the keyboard alone', async () => {
  for (const target of [page.getByRole('link', { name: 'guestbook' }), button('Scale guestbook')]) {
    await tabTo(target);
    await page.keyboard.press('Enter');
  }
  await tabTo(dialog.getByLabel('Maximum'));
  await page.keyboard.type('9\n');
  await see('Done', dialog);
  await page.keyboard.press('Escape');
  await button('Scale guestbook').and(page.locator(':focus')).waitFor();
  await see('3 to 9 instances');
});

scenario('an app moves when its site stops', async () => {
  const { site } = (await json('status', 'guestbook')).instances.find((it) => it.jurisdiction === 'FR');
  await visit('apps/guestbook');
  await submit(`Stop ${site}`, {}, `bocage demo stop-site ${site}`);
  await page.getByRole('img', { name: `${site}: Down` }).waitFor();
  await see('Running', card('Instances').getByRole('row', { name: site === 'paris' ? 'lyon' : 'paris' }));
  await assertServes('guestbook', 'entries', '[]');
  await page.getByRole('img', { name: /Requests over time. Overall: [1-9]/ }).waitFor();
  await audit('overview');
  await visit('apps/guestbook/events');
  await see(new RegExp(`${site}.*stopped responding`));
  await audit('events');
  await visit('mesh');
  await submit(`Restore ${site}`, {}, `bocage demo start-site ${site}`);
  await see('5 of 5');
  await see('cap of 40%');
  await audit('mesh');
});

scenario('the reports show the mesh’s data', async () => {
  await visit('buckets');
  await see('bocage bucket create');
  await bocage('bucket', 'create', 'photos');
  for (const [path, text] of Object.entries({
    apps: 'Healthy',
    'apps/guestbook/domains': 'Bocage local CA',
    'apps/guestbook/cost': '€',
    buckets: 'photos',
    bill: 'guestbook',
    earnings: 'By tenant',
    diagnostics: 'falkenstein, Germany',
  })) {
    await visit(path);
    await see(text);
    await audit(path.split('/').pop());
  }
});

scenario('a hoster changes the offer, invites and votes', async () => {
  await visit('node');
  await page.getByLabel('Act as operator').selectOption('cornel');
  await see('cornel · falkenstein');
  await act('Change the offer', { 'Price per core': '4.50 EUR' }, "bocage offer set --cpu-price '4.50 EUR' --dir");
  await see('4.50 EUR per core');
  assert.match(await act('Invite a tenant', {}, 'bocage tenant invite'), /bocage login bocage-tenant-/);
  await audit('node');
  await bocage('charter', 'amend', '--admissions=7', '--dir=demo/birch');
  await visit('governance');
  await see('Admissions per day: from 24 to 7');
  await audit('governance');
  await act('Vote yes: Amend the charter', {}, 'bocage charter vote');
  await see('2 of 3 needed');
  assert.match(await act('Invite an operator', {}, 'bocage mesh invite'), /bocage node join bocage-invite-/);
});

scenario('an app without a quorum is shown as down, with its history', async () => {
  const voters = (await json('status', 'guestbook')).cells[0].replicas.filter((it) => it.role === 'voter');
  await visit('apps/guestbook');
  await Promise.all(voters.slice(1).map((it) => bocage('demo', 'stop-site', it.site)));
  await see('bocage recover guestbook --look');
  await page.reload();
  await page.getByRole('img', { name: `${voters[1].site}: Down` }).waitFor();
  await card('What happened').getByRole('listitem').first().waitFor();
  await page.getByRole('img', { name: 'Requests over time' }).waitFor();
  await audit('down');
  await visit('node');
  await page.getByLabel('Act as operator').selectOption(voters[1].operator);
  await see(`bocage demo start-site ${voters[1].site}`);
});

scenario('a lone node is unreachable, starts and drains, and its names stay text', async () => {
  const listeners = ['--port=0', '--edge=127.0.0.1:0', '--control=127.0.0.1:0'];
  await bocage(
    'node',
    'init',
    '--dir=lone',
    '--found=lone',
    `--name=${MARKUP}`,
    '--jurisdiction=FR',
    '--site=hall',
    ...listeners,
  );
  await openDashboard('--dir=lone');
  await see('The node is unreachable');
  await see('bocage node run');
  await audit('unreachable');
  background('node', 'run', '--dir=lone');
  await see('No apps yet');
  await audit('empty');
  for (const path of [`apps/${encodeURIComponent(MARKUP)}`, 'mesh', 'governance', 'node']) {
    await visit(path);
    await page.reload();
    await assertMarkupIsText();
  }
  await act('Drain', {}, 'bocage node drain --deadline 10m --dir lone');
  await see('Draining since');
  await act('End the drain', {}, 'bocage node drain --undo');
  await see('CPU reserved');
});

scenario('on a phone, a tenant without a node is told what to do', async () => {
  const server = await openDashboard('--node=./absent.sock');
  await page.setViewportSize({ width: 360, height: 800 });
  await button('Menu').click();
  await page.getByRole('link', { name: 'Earnings' }).click();
  await see('bocage node join INVITE');
  server.kill();
  await see('The dashboard is no longer running');
});
