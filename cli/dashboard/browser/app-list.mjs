// Measures how long the app list takes to load, and whether it wakes cells: node app-list.mjs [APPS]
import { setTimeout as sleep } from 'node:timers/promises';
import { bocage, cleanUp, json, page, see, write } from './harness.mjs';

const apps = Number(process.argv[2] ?? 1000);

async function awake() {
  const { cells, resting } = await json('node', 'status', '--dir=demo/alder');
  return cells - resting;
}

try {
  const demo = await json('demo', '--detach', '--dir=demo', '--operators=3');
  for (const { dir } of demo.nodes) {
    await bocage('offer', 'set', '--cpu=200', '--memory=200GiB', '--disk=2000GiB', '--overcommit', '--dir', dir);
    await bocage('tenant', 'quota', '--default', '--unlimited', '--dir', dir);
  }
  const site = write('site/index.html', 'hello');
  for (let index = 1; index < apps; index++) await bocage('deploy', site, `--name=site-${index}`, '--no-wait');
  await sleep(30_000);
  for (let run = 0; run < 5; run++) {
    const [before, began] = [await awake(), Date.now()];
    await page.goto(demo.dashboard);
    await see('guestbook');
    console.log(`${apps} apps in ${Date.now() - began} ms; cells awake: ${before} before, ${await awake()} after`);
  }
} finally {
  await cleanUp();
}
