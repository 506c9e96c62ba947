// A fresh home directory, the real binary ($BOCAGE) and Chromium ($CHROMIUM, or the one on PATH).
// With $SCREENSHOTS set to a directory, every audited page is saved there.
import assert from 'node:assert/strict';
import { execFile, execSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import AxeBuilder from '@axe-core/playwright';
import { chromium } from 'playwright-core';

const PATIENCE_MS = 90_000;
// It differs from the CLI's, so that a time that is passed without its zone is noticed.
export const TIME_ZONE = 'Asia/Kolkata';
const VIEWS = { phone: [360, 'light'], dark: [1360, 'dark'], light: [1360, 'light'] };

export const inRepository = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
export const binary = process.env.BOCAGE ?? inRepository('target/debug/bocage');
export const home = mkdtempSync(join(tmpdir(), 'bocage-browser-'));
const { PATH, BOCAGE_DASHBOARD_ASSETS, SCREENSHOTS } = process.env;
export const asUser = {
  cwd: home,
  env: { PATH, BOCAGE_DASHBOARD_ASSETS, HOME: home, XDG_DATA_HOME: join(home, 'data') },
};
export const execute = async (program, args) => (await promisify(execFile)(program, args, asUser)).stdout;
const children = [];

export const bocage = (...args) => execute(binary, args);
export const json = async (...args) => JSON.parse(await bocage(...args, '--output=json'));

export function background(...args) {
  children.push(spawn(binary, args, { ...asUser, stdio: ['ignore', 'pipe', 'ignore'] }));
  return children.at(-1);
}

/** Returns the file's directory. */
export function write(name, text) {
  const path = join(home, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  return dirname(path);
}

export async function busybox() {
  await execute(inRepository('cli/tests/images/build'), ['images', 'busybox']);
  return `oci:${home}/images/busybox:latest`;
}

/** Makes later commands use BusyBox with this script as a catalogue app's image, and an empty registry for others. */
export async function replaceImage(variable, script) {
  const image = (await busybox()).slice('oci:'.length);
  const entrypoint = ['sh', '-c', script, 'sh'].map((word) => `--config.entrypoint=${word}`);
  await execute('umoci', ['config', `--image=${image}`, '--tag=catalog', ...entrypoint]);
  const registry = createServer((_, response) => response.writeHead(404).end());
  await once(registry.listen(0, '127.0.0.1').unref(), 'listening');
  asUser.env.BOCAGE_REGISTRY_MIRROR = `127.0.0.1:${registry.address().port}`;
  asUser.env[variable] = `oci:${image.replace(/latest$/, 'catalog')}`;
}

export const withToken = (BOCAGE_TOKEN, ...args) =>
  promisify(execFile)(binary, args, { ...asUser, env: { ...asUser.env, BOCAGE_TOKEN } });

/** Starts Garage, which must be on PATH. Only the returned `bocage` has its credentials. */
export async function garage() {
  const script = inRepository('node/backup/tests/garage');
  const server = spawn(script, ['garage'], { ...asUser, stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(server, 'exit');
  const env = { ...asUser.env };
  for await (const line of createInterface(server.stdout)) {
    if (!line) break;
    const [name, value] = line.split('=');
    env[name] = value;
  }
  assert(env.AWS_ENDPOINT_URL, 'Garage has started');
  return {
    bocage: (...args) => promisify(execFile)(binary, args, { ...asUser, env }),
    stop: () => server.stdin.end() && exited,
  };
}

export async function eventually(check) {
  for (const deadline = Date.now() + PATIENCE_MS; ; await sleep(500)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export async function assertServes(app, path, expected) {
  await eventually(async () => {
    const { url } = await json('open', app, '--no-browser');
    assert.equal((await execute('curl', ['-sf', '-m10', '--noproxy', '*', url + path])).trim(), expected);
  });
}

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? String(execSync('command -v chromium')).trim(),
  args: [
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
    '--disable-quic',
    '--disable-gpu',
  ],
});
const context = await browser.newContext({
  viewport: { width: 1360, height: 800 },
  reducedMotion: 'reduce',
  timezoneId: TIME_ZONE,
});
export const page = await context.newPage();
page.setDefaultTimeout(PATIENCE_MS);

/** Failed audits, script errors, CSP violations and requests to anything but the dashboard. */
export const problems = [];
page.on('pageerror', (error) => problems.push(error.stack));
page.on('console', (it) => it.type() === 'error' && !it.text().includes('net::ERR_') && problems.push(it.text()));
page.on('request', (it) => it.url().startsWith('http://127.0.0.1:') || problems.push(it.url()));

/** A page in a browser of its own, which accepts self-signed certificates. */
export const visitor = async (options) => (await browser.newContext({ ignoreHTTPSErrors: true, ...options })).newPage();

export async function openDashboard(...args) {
  const child = background('dashboard', '--no-open', ...args);
  await page.goto(String(await once(child.stdout, 'data')).trim());
  return child;
}

export async function cleanUp() {
  await browser.close();
  children.forEach((child) => child.kill('SIGKILL'));
  if (existsSync(join(home, 'demo'))) await bocage('demo', 'stop', '--dir=demo');
  rmSync(home, { recursive: true, maxRetries: 5 });
}

export const visit = (path) => page.goto(`${page.url().split('#')[0]}#/${path}`);
export const button = (name) => page.getByRole('button', { name, exact: true });
export const card = (name) => page.locator('section', { has: page.getByRole('heading', { name, exact: true }) });
export const dialog = page.getByRole('dialog');
export const see = (text, within = page.getByRole('main')) => within.getByText(text).first().waitFor();

/** Opens an action, fills in its fields, checks its CLI equivalent and submits it. */
export async function submit(name, fields, command) {
  await button(name).click();
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label, { exact: true });
    if (value === true) await field.check();
    else await (label === 'Directory' ? field.setInputFiles(value) : field.fill(value));
  }
  await see(command, dialog);
  await dialog.locator('[type=submit]').click();
}

/** Also waits for success, and returns what the dialog then says. */
export async function act(name, fields, command) {
  await submit(name, fields, command);
  const outcome = await dialog.locator('.notice').innerText();
  assert.match(outcome, /^Done/);
  await button('Close').click();
  return outcome;
}

/** Checks the page with axe, and that nothing is cut off, at phone width and in both themes. */
export async function audit(name, tab = page) {
  await tab.locator('.loading').first().waitFor({ state: 'detached' });
  for (const [view, [width, colorScheme]] of Object.entries(VIEWS)) {
    await tab.setViewportSize({ width, height: 800 });
    await tab.emulateMedia({ colorScheme });
    if (tab === page) await tab.locator(`html[style*=${colorScheme}]`).waitFor();
    const { violations } = await new AxeBuilder({ page: tab }).options({ preload: false }).setLegacyMode().analyze();
    const found = violations.flatMap((it) => it.nodes.map((node) => `${node.html} ${node.failureSummary}`));
    const cut = await tab
      .locator('html, .card, dialog')
      .evaluateAll((all) =>
        all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => `too wide: ${it.innerText.slice(0, 40)}`),
      );
    problems.push(...[...found, ...cut].map((it) => `${name} (${view}): ${it}`));
    if (SCREENSHOTS)
      await tab.screenshot({ path: join(SCREENSHOTS, `${name}-${view}.png`), fullPage: true, caret: 'initial' });
  }
}
