// Runs CLI commands through the server. A call is { command, args, options, node, stdin, upload }.

const STDERR_CHARS_MAX = 64 << 10;
const PARALLEL_UPLOADS = 3;

const failure = (message, details) => Object.assign(new Error(message), details);
const disconnected = () =>
  failure('The dashboard is no longer running.', {
    code: 'disconnected',
    next: 'Run `bocage dashboard` and open its new link.',
  });

export async function request(path, init) {
  const response = await fetch(`api/${path}`, init).catch(() => null);
  if (!response || response.status === 403) throw disconnected();
  if (!response.ok) throw failure(await response.text());
  return response;
}

/** Returns a function that takes pieces of text and returns the lines that they complete. */
export function lineSplitter() {
  let rest = '';
  return (text) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop();
    return lines;
  };
}

/** Separates a command's progress from its error, which is a JSON object on the last line. */
function splitStderr(stderr) {
  const start = stderr.trimEnd().lastIndexOf('\n') + 1;
  try {
    const error = JSON.parse(stderr.slice(start));
    if (error.code) return { progress: stderr.slice(0, start), error };
  } catch {
    // The command is still running, or it was killed.
  }
  return { progress: stderr };
}

export const progressOf = (stderr) => splitStderr(stderr).progress;

export const warningsOf = (stderr) => [...stderr.matchAll(/^warning: (.*)/gm)].map((match) => match[1]);

function parseFailure(stderr, exit) {
  const { error } = splitStderr(stderr);
  if (!error) return failure(stderr.trim() || 'The command was interrupted.', { exit, stderr });
  const { code, message, next, location } = error;
  const position = location ? `line ${location.line}, column ${location.column}: ` : '';
  return failure(position + message, { code, next, exit, stderr });
}

/** Rejects unless the command exits with 0. */
export async function stream(call, { signal, onStdout, onStderr }) {
  const headers = { 'content-type': 'application/json' };
  const response = await request('run', { method: 'POST', headers, body: JSON.stringify(call), signal });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  const split = lineSplitter();
  let stderr = '';
  for (;;) {
    const { value, done } = await reader.read().catch(() => ({ done: true }));
    if (done) throw disconnected();
    for (const message of split(value).map((line) => JSON.parse(line))) {
      if (message.stdout) onStdout(message.stdout);
      if (message.stderr) {
        stderr = (stderr + message.stderr).slice(-STDERR_CHARS_MAX);
        onStderr?.(stderr);
      }
      if (message.exit === 0) return stderr;
      if ('exit' in message) throw parseFailure(stderr, message.exit);
    }
  }
}

/** Resolves to the command's JSON result and its warnings. */
export async function run(call, { allowPartial, ...handlers }) {
  let stdout = '';
  const stderr = await stream(call, { ...handlers, onStdout: (text) => (stdout += text) }).catch((error) => {
    // `doctor`, `status` and `bill` print their report even when it makes them fail.
    if (stdout && allowPartial && error.exit) return error.stderr;
    throw error;
  });
  return { data: JSON.parse(stdout || 'null'), warnings: warningsOf(stderr) };
}

/** Copies a chosen directory to the server, and resolves to the upload's id. */
export async function upload(files, onProgress) {
  const id = await (await request('uploads', { method: 'POST' })).text();
  const queue = files.filter((file) => !file.webkitRelativePath.includes('/.git/'));
  const total = queue.length;
  const work = async () => {
    while (queue.length) {
      const file = queue.pop();
      const path = file.webkitRelativePath.replace(/^[^/]*\//, '') || file.name;
      onProgress(`reading file ${total - queue.length} of ${total}`);
      await request(`uploads/${id}?${new URLSearchParams({ path })}`, { method: 'PUT', body: file });
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_UPLOADS }, work)).finally(() => (queue.length = 0));
  return id;
}

const quote = (word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** A call as it is typed in a shell. */
export function commandLine({ command, args = [], options = {}, node }, session) {
  const target =
    node === undefined
      ? { node: !session.demo && session.node, key: session.key }
      : { dir: session.nodes[node].dir, 'operator-key': session.operator_key };
  const flags = Object.entries({ ...options, ...target })
    .filter(([, value]) => value)
    .flatMap(([name, value]) => (value === true ? [`--${name}`] : [`--${name}`, value]));
  const words = args.some((it) => it.startsWith('-')) ? [...flags, '--', ...args] : [...args, ...flags];
  return ['bocage', command, ...words.map(quote)].join(' ');
}
