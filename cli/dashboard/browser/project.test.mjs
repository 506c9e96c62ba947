// One compose project with a web tier and a store: deployed, failed over, restored as staging, and billed.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import * as harness from './harness.mjs';

const { act, assertServes, audit, bocage, card, eventually, json, page, problems, see, submit, visit, write } = harness;

const compose = (image) => `name: shop
services:
  store:
    image: ${image}
    command: sh -c 'test -e /data/stock || echo empty > /data/stock; exec httpd -f -h /data'
    volumes: ['data:/data']
    healthcheck: { test: wget -qO- 127.0.0.1/stock, interval: 1s }
  web:
    image: ${image}
    command: sh -c 'while sleep 1; do wget -qO /www/index.html store/stock; done & exec httpd -f -h /www'
    ports: [80]
    depends_on: { store: { condition: service_healthy } }
    deploy: { replicas: 2 }
volumes: { data: {} }
`;
const stock = (app, text) => bocage('exec', app, '-s', 'store', '--', 'sh', '-c', `echo ${text} > /data/stock; sync`);

after(harness.cleanUp);

test('a project is one app through a deploy, a failover, a restore and the bill', async (context) => {
  const demo = await json('demo', '--detach', '--dir=demo');
  const vault = await harness.garage();
  context.after(vault.stop);
  await bocage('deploy', write('shop/compose.yaml', compose(await harness.busybox())));
  await bocage('budget', 'shop', '50 EUR');
  await stock('shop', 'apples');
  await assertServes('shop', '', 'apples');
  await page.goto(demo.dashboard);
  await visit('apps/shop');
  for (const service of [/^store #/, /^web #/]) await see(service, card('Services'));
  await page.getByRole('img', { name: /Memory \(peak\)/ }).waitFor();
  await audit('project-deployed');

  const history = async () => (await json('metrics', 'shop')).usage.points.filter((it) => it.services.store);
  const [first] = await eventually(async () => (assert((await history()).length > 0), history()));
  const [{ site }] = (await json('status', 'shop')).instances;
  await submit(`Stop ${site}`, {}, `bocage demo stop-site ${site}`);
  await page.getByRole('img', { name: `${site}: Down` }).waitFor();
  await eventually(() => stock('shop', 'pears'));
  await assertServes('shop', '', 'pears');
  assert.deepEqual((await history())[0].services.store, first.services.store);
  await audit('project-failed-over');
  await submit(`Restore ${site}`, {}, `bocage demo start-site ${site}`);
  await harness.button(`Stop ${site}`).waitFor();

  await vault.bocage('backups', 'set', 'shop', 's3://vault/shop');
  await visit('apps/shop/backups');
  const [id] = (await act('Back up now', {}, 'bocage backups now shop')).match(/[\da-f]{12}/);
  await act(`Restore as a new app from backup ${id}`, { 'App name': 'staging' }, `--backup ${id} --name staging`);
  await assertServes('staging', '', 'pears');
  await stock('staging', 'plums');
  await assertServes('staging', '', 'plums');
  await assertServes('shop', '', 'pears');
  await visit('apps');
  await see('Part of staging');
  await audit('project-restored');

  await visit('bill');
  await see('Forecast');
  const billed = await card('By app').locator('tbody strong').allInnerTexts();
  assert.deepEqual(billed.sort(), ['guestbook', 'shop', 'staging']);
  await audit('project-bill');

  const token = await bocage('tokens', 'create', 'shop', '--role=viewer');
  harness.asUser.env.BOCAGE_TOKEN = token.trim();
  await harness.openDashboard();
  delete harness.asUser.env.BOCAGE_TOKEN;
  await see('Part of shop');
  assert.equal(await page.getByRole('link', { name: 'staging' }).count(), 0);
  await audit('project-viewer-apps');
  await page.getByRole('link', { name: 'shop', exact: true }).click();
  await see(/^web #/, card('Services'));
  await page.getByRole('img', { name: /Memory \(peak\)/ }).waitFor();
  await audit('project-viewer');
  assert.equal(await page.getByRole('alert').count(), 0);
  assert.deepEqual(problems, []);
});
