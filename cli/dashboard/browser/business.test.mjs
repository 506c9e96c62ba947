// One customer from the sign-up page to the deletion of their app. Alder bills the app, and three others host it.
// python3 must be able to run node/billing/tests/en16931.py.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import * as harness from './harness.mjs';
import * as hosters from './hosters.mjs';

const { audit, bocage, eventually, execute, json, visitor, write } = harness;
const { NAMES, as, mailTo, ports, read } = hosters;

const NAME = `Zoë <b id=markup>"&amp;'</b><script>alert(1)</script>]]> {{ 1 }}`;
const EMAIL = 'zoe@example.org';
const HOSTNAME = 'signup.localhost';
const ORIGIN = `https://${HOSTNAME}:${ports.alder.https}`;
const DAY_MS = 86_400_000;
const CENT = 10_000;

const billing = (name, country = hosters.JURISDICTIONS[name]) => `
[accept]
private_targets = ["127.0.0.1"]
[billing]
name = "${name} & Co"
street = "1 Hedge Lane"
city = "Bocage"
country = "${country}"
vat_id = "${country}123456789"
vat_rate = "20%"
iban = "DE89370400440532013000"
email = "office@${name}.example"
`;
const SELF_SERVICE = `margin = "12.5%"
notice = "2d"
[customers]
hostname = "${HOSTNAME}"
certificate = "../tls.pem"
signup = "approval"
terms = "https://alder.example/terms"
signups_per_network = 2
trial_apps = 1
[edge]
trusted_proxies = ["127.0.0.2"]
[mail]
relay = "127.0.0.1:${ports.smtp}"
security = "starttls"
from = "hosting@alder.example"
username = "alder"
password_file = "../password"
root = "../root.pem"
outage_after = "15s"
`;

let tab, id, token, tenant, host, invoice, months;

const alder = (...args) => as('alder', ...args);
const change = (from, to) => write('alder/bocage.toml', read('alder/bocage.toml').replace(from, to));
const sum = (items, field) => items.reduce((total, it) => total + it[field], 0);
const toCents = (micros) => Math.round(micros / CENT) * CENT;
const curl = (...args) => execute('curl', ['-sS', '-m60', '--noproxy', '*', '--cacert', 'root.pem', ...args]);
const statusOf = async (...args) => Number(await curl('-o', 'response', '-w', '%{http_code}', ...args));
const siteAnswers = (status) =>
  eventually(async () => assert.equal(await statusOf(`http://${host}:${ports.birch.edge}/`), status));

async function api(method, path, body = {}) {
  const args = ['--oauth2-bearer', token, '--json', JSON.stringify(body), `${ORIGIN}/v1/customers/${path}`];
  return JSON.parse(await curl('--fail-with-body', '-X', method, ...args));
}

async function assertNameIsText(page) {
  await page.getByText(NAME).first().waitFor();
  assert.equal(await page.locator('#markup, script').count(), 0);
}

async function assertIsValid({ xml, html, lines, net_micros, vat_micros, total_micros }) {
  assert.equal(sum(lines, 'amount_micros'), net_micros);
  assert.equal(vat_micros, toCents(net_micros / 5));
  assert.equal(total_micros, net_micros + vat_micros);
  await execute('python3', [harness.inRepository('node/billing/tests/en16931.py'), xml]);
  await tab.goto(`file://${join(harness.home, html)}`);
  await assertNameIsText(tab);
  const [buyer, total] = await tab.evaluate((text) => {
    const document = new globalThis.DOMParser().parseFromString(text, 'text/xml');
    const selectors = ['AccountingCustomerParty RegistrationName', 'TaxInclusiveAmount'];
    return selectors.map((it) => document.querySelector(it).textContent);
  }, read(xml));
  assert.deepEqual([buyer, total], [NAME, (total_micros / 1e6).toFixed(2)]);
}

let hasFailed = false;
function step(name, run) {
  test(name, async (context) => {
    if (hasFailed) return context.skip('an earlier step failed');
    hasFailed = true;
    await run();
    hasFailed = false;
  });
}

after(async () => {
  await hosters.stop();
  try {
    if (hasFailed) console.log(await execute('sh', ['-c', 'tail -n 12 *.log']));
  } finally {
    await harness.cleanUp();
  }
});

step('a hoster sets up sign-up, mail and the API', async () => {
  await hosters.createCertificate(HOSTNAME);
  await hosters.startRelay('starttls', 'right');
  write('password', 'wrong\n');
  for (const name of NAMES) await hosters.addHoster(name, billing(name) + (name === 'alder' ? SELF_SERVICE : ''));
  await assert.rejects(alder('customers', 'test-mail', 'office@alder.example'), /535/);
  write('password', 'right\n');
  await alder('customers', 'test-mail', 'office@alder.example');
  ({ token } = await alder('customers', 'token', 'create'));
  const plain = `http://${HOSTNAME}:${ports.alder.edge}`;
  assert.equal(await curl('-w', '%{redirect_url}', plain), `${ORIGIN}/`);
  assert.equal(await statusOf('--oauth2-bearer', token, `${plain}/v1/customers`), 403);
  assert.equal(await statusOf(`${ORIGIN}/v1/customers`), 401);
});

step('a visitor signs up without JavaScript, and is approved', async () => {
  const page = await visitor({ javaScriptEnabled: false });
  await page.goto(ORIGIN);
  assert.match(await page.innerText('main'), /margin of 12\.5%.*2 days of notice.*may hold.*quota of 1 app/s);
  const fields = { Name: NAME, Street: '2 <i>Rue</i> Verte', Postcode: '01000', City: 'Bourg', Email: EMAIL };
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label).fill(value);
  await page.getByLabel('Country').selectOption('France');
  await page.getByRole('checkbox').check();
  await page.getByRole('button').click();
  await page.getByText('Check your email').waitFor();
  const [link] = (await mailTo(EMAIL, /Confirm your email/)).match(/https:\S+/);

  // The audit needs JavaScript.
  tab = await visitor();
  await tab.goto(ORIGIN);
  await audit('signup', tab);
  await tab.getByRole('link', { name: 'operators' }).click();
  await audit('signup-operators', tab);
  assert.deepEqual((await tab.locator('strong').allInnerTexts()).sort(), NAMES);
  await tab.goto(link);
  await tab.getByLabel('VAT ID').fill('<none>');
  await tab.getByRole('checkbox').check();
  await tab.getByRole('button').click();
  await tab.getByRole('alert').getByText('invalid VAT ID "<none>"').waitFor();
  await audit('signup-mistake', tab);

  await page.goto(link);
  await page.getByRole('checkbox').check();
  await page.getByRole('button').click();
  await page.getByText('waiting for approval').waitFor();
  [, id] = (await mailTo('office@alder.example', /approval/)).match(/approve ([\w-]+)/);
  await alder('customers', 'approve', id);
  await tab.goto(link);
  await assertNameIsText(tab);
  await audit('signup-invite', tab);
  assert.deepEqual(harness.problems, []);
});

step('only a trusted proxy can name another network', async () => {
  const form = 'name=A&street=B&city=C&country=FR&terms=accepted&email=other@example.org';
  const from = (address) => statusOf('--interface', address, '-H', 'X-Forwarded-For: 192.0.2.1', '-d', form, ORIGIN);
  assert.deepEqual([await from('127.0.0.1'), await from('127.0.0.1'), await from('127.0.0.2')], [200, 429, 200]);
});

step('the API withdraws the invite of a customer who has not logged in', async () => {
  const create = () => api('PUT', '1042', { email: 'bob@example.org' });
  const { invite } = await create();
  assert.equal((await create()).invite, invite);
  assert.equal((await api('GET', '1042/usage')).total_micros, 0);
  assert.equal((await api('POST', '1042/terminate')).state, 'terminated');
  await assert.rejects(bocage('login', invite), /withdr/);
});

step('the customer logs in, and deploys within the trial quota', async () => {
  const command = await tab.innerText('pre');
  const mail = await mailTo(EMAIL, /Your invite/);
  assert(mail.includes(command) && mail.includes(`Hello ${NAME},`));
  ({ tenant } = await json(...command.split(' ').slice(1)));
  for (const app of ['shop', 'blog']) {
    write(`${app}/public/index.html`, app);
    write(`${app}/app.toml`, `app = "${app}"\n[site]\npath = "public"\n[place]\nvoters = 3\n[scale]\nmin = 3\n`);
  }
  assert.equal((await eventually(() => json('plan', 'shop'))).margin_basis_points, 1250);
  months = new Set([new Date().toISOString().slice(0, 7)]);
  ({ host } = await json('deploy', 'shop'));
  await siteAnswers(200);
  await assert.rejects(bocage('deploy', 'blog'), /trial/);
  await assert.rejects(bocage('customers', 'list', `--node=127.0.0.1:${ports.alder.control}`), /operator/);
  assert.deepEqual(await alder('node', 'apps'), []);
  const customer = await api('POST', `${id}/end-trial`);
  assert.deepEqual([customer.state, customer.tenant, customer.is_trial], ['active', tenant, false]);
});

step('a used-up budget and a failed backup are mailed', async () => {
  await bocage('budget', 'shop', '0.01 EUR');
  const vault = await harness.garage();
  await vault.bocage('backups', 'set', 'shop', 's3://vault/shop').finally(vault.stop);
  await assert.rejects(bocage('backups', 'now', 'shop'));
  await mailTo(EMAIL, /its budget is 0\.01 EUR/);
  await mailTo(EMAIL, /shop: a backup failed/);
  await bocage('budget', 'shop', 'none');
});

step('the invoice, the bill, the usage and the settlement add up', async () => {
  invoice = await alder('invoice', tenant);
  await assertIsValid(invoice);
  assert.deepEqual([invoice.buyer.street, invoice.buyer.postcode], ['2 <i>Rue</i> Verte', '01000']);
  const exact = sum(invoice.lines, 'exact_micros');
  assert(exact > 10 * CENT, 'the amounts are large enough to test the rounding');
  assert.equal(invoice.net_micros, toCents(exact));

  months.add(new Date().toISOString().slice(0, 7));
  const monthly = (report) => Promise.all([...months].map(report));
  const signed = async (report) => sum(await monthly(report), 'signed_micros');
  const earned = (name) => signed((month) => as(name, 'earnings', `--period=${month}`));
  assert.equal(await signed((month) => json('bill', `--period=${month}`)), exact);
  assert.equal(await signed((month) => api('GET', `${id}/usage?month=${month}`)), exact);
  const transfers = (await monthly((month) => alder('settle', `--period=${month}`))).flatMap((it) => it.transfers);
  for (const name of NAMES.slice(1)) {
    const owed = transfers.filter((it) => it.from === 'alder' && it.to === name);
    assert.equal(sum(owed, 'amount_micros'), await earned(name));
  }
  const [cost, margin] = [sum(transfers, 'amount_micros'), await earned('alder')];
  assert.equal(cost + margin, exact);

  // The margin is rounded down to a millionth for each meter.
  const rows = (await monthly((month) => json('bill', `--period=${month}`))).flatMap((it) => it.lines);
  const meters = {};
  for (const it of rows) if (!it.estimate && it.item !== 'margin') (meters[it.operator + it.item] ??= []).push(it);
  const expected = Object.values(meters).reduce((total, it) => total + Math.floor(sum(it, 'amount_micros') / 8), 0);
  assert.deepEqual([margin, invoice.margin_micros], [expected, expected]);
});

step('a credit note and a payment close the invoice', async () => {
  const open = async () => (await alder('invoices')).find((it) => it.number === invoice.number).open_micros;
  const note = await alder('invoices', 'credit', invoice.number, '--amount=0.05', '--reason=<b id=markup>Sorry</b>');
  await assertIsValid(note);
  assert.equal(await open(), invoice.total_micros - note.total_micros);
  await alder('invoices', 'paid', invoice.number);
  assert.equal(await open(), 0);
});

step('a lost quorum and its return are mailed', async () => {
  await hosters.stop(['cornel', 'dogwood'], 'SIGKILL');
  await mailTo(EMAIL, /shop has been down.*Only 1 of 3/);
  await hosters.start(['cornel', 'dogwood']);
  await mailTo(EMAIL, /The outage of shop/);
});

step('the notice of a hold outlasts a failing relay and a crash', async () => {
  await hosters.stop(['relay']);
  await alder('tenant', 'hold', tenant, '--reason=phishing report 17');
  const doctor = () => bocage('doctor', '--dir=alder').catch((it) => it.stdout);
  await eventually(async () => assert.match(await doctor(), /mail to 1 customer failed/));
  await hosters.stop(['alder'], 'SIGKILL');
  change('"starttls"', '"tls"');
  await hosters.startRelay('tls', 'right');
  await hosters.start(['alder']);
  await mailTo(EMAIL, /phishing report 17/);
  await eventually(() => alder('tenant', 'release', tenant));
  await siteAnswers(200);
  assert.doesNotMatch(await doctor(), /mail to/);
});

step("a new operator and another hoster's refusal are mailed", async () => {
  await hosters.addHoster('elm');
  await eventually(() => as('elm', 'node', 'refuse', host, '--reason=court order 4'));
  await mailTo(EMAIL, /court order 4/);
  await mailTo(EMAIL, /elm.* may hold/);
  await hosters.stop(['elm']);
});

step('a suspension stops the app after the notice', async () => {
  const suspend = () => api('POST', `${id}/suspend`, { reason: 'unpaid <b>bills</b>' });
  assert.equal((await suspend()).suspension_ms, (await suspend()).suspension_ms);
  await mailTo(EMAIL, /Notice of suspension.*unpaid <b>bills<\/b>/s);
  await siteAnswers(200);
  await hosters.travel(3);
  await eventually(async () => assert.equal((await json('status', 'shop')).health.state, 'stopped'));
  await siteAnswers(503);
  await mailTo(EMAIL, /Your account is suspended/);
});

step('termination leaves 30 days for an export, and then deletes the app', async () => {
  const earliest = Date.now() + 33 * DAY_MS;
  assert((await api('POST', `${id}/terminate`)).deletion_ms >= earliest);
  await mailTo(EMAIL, /Your contract is terminated/);
  await eventually(async () => assert.match(await bocage('events', 'shop', '--output=json'), /termination_scheduled/));
  await hosters.travel(32);
  await eventually(() => bocage('export', 'shop'));
  const hosted = async (...flags) =>
    (await Promise.all(NAMES.map((name) => as(name, 'node', 'apps', ...flags)))).flat().length;
  assert.equal(await hosted(), 3);
  await hosters.travel(34);
  await eventually(async () => assert.equal(await hosted(), 0));
  await siteAnswers(404);
  await eventually(async () => assert.deepEqual(await json('apps'), []));
  await mailTo(EMAIL, /Your account is closed/);

  // Like any deleted app, it is kept for seven more days.
  assert.equal(await hosted('--deleted'), 3);
  await assert.rejects(bocage('undelete', 'shop'), /suspen|terminat/);
  await hosters.travel(42);
  await eventually(async () => assert.equal(await hosted('--deleted'), 0));
  await assert.rejects(bocage('export', 'shop', 'late.tar'), /not-found|deleted|erased/);
});

step('every mail was plain text, and none was repeated', async () => {
  const all = await hosters.mails();
  assert(all.every((it) => it.HTML === '' && it.To.length === 1));
  assert.equal(new Set(all.map((it) => it.Text)).size, all.length);
});
