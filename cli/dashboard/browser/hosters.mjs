// Hosters' daemons and a mail relay, all on loopback. It needs mailpit, faketime and openssl on PATH.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { openSync, readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { asUser, binary, bocage, eventually, execute, home, json, write } from './harness.mjs';

export const JURISDICTIONS = { alder: 'FR', birch: 'DE', cornel: 'BE', dogwood: 'NL', elm: 'AT' };
/** Elm joins later. */
export const NAMES = ['alder', 'birch', 'cornel', 'dogwood'];
export const read = (name) => readFileSync(join(home, name), 'utf8');
const running = new Map();

// Below the ephemeral range, so that no outgoing connection takes a stopped node's port.
let nextPort = 21_000 + (process.pid % 300) * 30;
async function freePort() {
  const server = createServer().listen(++nextPort, '127.0.0.1');
  const close = () => once(server.close(), 'close').then(() => nextPort);
  return once(server, 'listening').then(close, freePort);
}

export const ports = { smtp: await freePort(), inbox: await freePort() };
for (const name in JURISDICTIONS) {
  ports[name] = { mesh: await freePort(), edge: await freePort(), control: await freePort(), https: await freePort() };
}

function launch(name, program, args) {
  const log = openSync(join(home, `${name}.log`), 'a');
  const child = spawn(program, args, { ...asUser, stdio: ['ignore', log, log] });
  running.set(name, { child, exited: once(child, 'exit') });
}

export async function stop(names = [...running.keys()], signal = 'SIGTERM') {
  names.forEach((name) => running.get(name).child.kill(signal));
  await Promise.all(names.map((name) => running.get(name).exited));
}

export async function start(names) {
  names.forEach((name) => launch(name, binary, ['node', 'run', `--dir=${name}`]));
  for (const name of names) await eventually(() => fetch(`http://127.0.0.1:${ports[name].control}/healthz`));
}

/** Restarts the nodes with their clocks, and the CLI's, this many days ahead of the real time. */
export async function travel(days) {
  await stop(NAMES);
  asUser.env.LD_PRELOAD ??= (await execute('faketime', ['-m', 'now', 'printenv', 'LD_PRELOAD'])).trim();
  const clock = { FAKETIME: `+${days}d`, DONT_FAKE_MONOTONIC: '1', FAKETIME_FORCE_MONOTONIC_FIX: '0' };
  Object.assign(asUser.env, clock);
  await start(NAMES);
}

/** Runs a command as this hoster. */
export const as = (name, ...args) => json(...args, `--dir=${name}`);

/** Alder founds the mesh and hosts nothing. The others' prices make a few seconds cost whole cents. */
export async function addHoster(name, settings = '') {
  const index = Object.keys(JURISDICTIONS).indexOf(name);
  const { mesh, edge, control, https } = ports[name];
  const invite = index && (await bocage('mesh', 'invite', '--dir=alder')).trim();
  const offer = ['--cpu=1', '--memory=1GiB', '--disk=1GiB', '--currency=EUR', `--memory-price=${index}00000007`];
  await as(
    name,
    ...(invite ? ['node', 'join', invite, ...offer] : ['mesh', 'found', 'hedge']),
    ...[`--name=${name}`, `--site=${name}`, `--jurisdiction=${JURISDICTIONS[name]}`, '--no-input'],
    ...[`--port=${mesh}`, `--announce=127.0.0.1:${mesh}`, `--edge=127.0.0.1:${edge}`],
    `--control=127.0.0.1:${control}`,
  );
  const made = read(`${name}/bocage.toml`).replaceAll('/0.0.0.0/', '/127.0.0.1/').replaceAll('/::/', '/::1/');
  const endpoint = `[public]\naddresses = ["127.0.0.1"]\nhttps = "127.0.0.1:${https}"`;
  write(`${name}/bocage.toml`, [made, endpoint, settings].join('\n'));
  await start([name]);
  if (!invite) await as(name, 'offer', 'set', '--nothing');
}

/** Writes tls.pem, with a key and a certificate for the relay and this hostname. */
export async function createCertificate(hostname) {
  const request = 'req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=test -keyout key.pem -out root.pem';
  const extensions = ['basicConstraints=CA:FALSE', `subjectAltName=DNS:${hostname},IP:127.0.0.1`];
  await execute('openssl', [...request.split(' '), ...extensions.flatMap((it) => ['-addext', it])]);
  write('tls.pem', read('root.pem') + read('key.pem'));
}

const inbox = async (path) => (await fetch(`http://127.0.0.1:${ports.inbox}/api/v1/${path}`)).json();

/** `security` is starttls or tls. The relay insists on it, and on the password. */
export async function startRelay(security, password) {
  write('smtp-users', `alder:${password}`);
  launch('relay', 'mailpit', [
    ...[`--smtp=127.0.0.1:${ports.smtp}`, `--listen=127.0.0.1:${ports.inbox}`, '--database=mail.db'],
    ...['--smtp-tls-cert=root.pem', '--smtp-tls-key=key.pem', `--smtp-require-${security}`],
    ...['--smtp-auth-file=smtp-users', '--smtp-disable-rdns', '--disable-version-check'],
  ]);
  await eventually(() => inbox('messages'));
}

export async function mails() {
  const { messages } = await inbox('messages?limit=200');
  return Promise.all(messages.map((it) => inbox(`message/${it.ID}`)));
}

/** Waits for the only mail to this address that matches, and returns its text. */
export async function mailTo(address, pattern) {
  const found = await eventually(async () => {
    const all = (await mails()).filter((it) => it.To[0].Address === address);
    const found = all.filter((it) => pattern.test(`${it.Subject}\n${it.Text}`));
    assert(found.length, `no mail matches ${pattern}: ${all.map((it) => it.Subject).join('; ')}`);
    return found;
  });
  assert.equal(found.length, 1, `one mail matches ${pattern}`);
  return found[0].Text;
}
