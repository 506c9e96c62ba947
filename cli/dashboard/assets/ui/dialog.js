// The dialog of an action: { title, label, icon, text, danger, fields, call(values), done(result) }.
// The command that it shows and the command that it runs come from the same call. Without `done`, success closes it.
import { html, useLayoutEffect, useRef, useState } from '../vendor/libraries.min.js';
import { commandLine, progressOf, run, upload } from '../lib/api.js';
import { refreshAll, useShell } from '../lib/hooks.js';
import { Command, Failure, Icon, Notice, prose } from './basics.js';

function valueOf(input) {
  if (input.type === 'checkbox') return input.checked;
  if (input.type === 'file') return [...input.files];
  return input.type === 'textarea' ? input.value : input.value.trim() || undefined;
}

function Field({ field: { label, hint, initial, half, tag = 'input', ...attributes }, first, onChange }) {
  const id = `field-${attributes.name}`;
  const change = ({ target }) => onChange({ [target.name]: valueOf(target) });
  return html`
    <div class="field ${attributes.type} ${half ? 'half' : ''}">
      <label for=${id}>${label}</label>
      <${tag} id=${id} defaultValue=${initial} autofocus=${first} autocomplete="off" autocapitalize="off"
        spellcheck=${false} aria-describedby=${hint && `${id}-hint`} onInput=${change} ...${attributes} />
      ${hint && html`<small id="${id}-hint">${hint}</small>`}
    </div>`;
}

async function perform({ files, ...call }, onProgress) {
  const sent = files ? { ...call, args: [], upload: await upload(files, onProgress) } : call;
  return run(sent, { onStderr: (text) => onProgress(progressOf(text)) });
}

/** `onLateResult` gets the outcome if the dialog was closed while the command ran. */
export function ActionDialog({ action, onClose, onLateResult }) {
  const { session } = useShell();
  const { fields = [] } = action;
  const dialog = useRef();
  const closeButton = useRef();
  const [values, setValues] = useState(Object.fromEntries(fields.map((it) => [it.name, it.initial])));
  const [{ busy, error, result }, setState] = useState({});
  const [progress, setProgress] = useState('');
  const call = action.call(values);
  const close = () => dialog.current.close();
  useLayoutEffect(() => dialog.current.showModal(), []);
  useLayoutEffect(() => {
    if (error || result) dialog.current.scrollTop = dialog.current.scrollHeight;
  }, [error, result]);

  async function submit(event) {
    event.preventDefault();
    closeButton.current.focus();
    setProgress('');
    setState({ busy: true });
    const outcome = await perform(call, setProgress).then(
      (result) => ({ result }),
      (error) => ({ error }),
    );
    refreshAll();
    setState(outcome);
    if (!dialog.current) onLateResult({ ...action, ...outcome });
    else if (outcome.result && !action.done) close();
  }

  return html`
    <dialog ref=${dialog} aria-labelledby="dialog-title" onClose=${onClose}>
      <form onSubmit=${submit}>
        <div><h2 id="dialog-title">${action.title}</h2><p class="muted">${prose(action.text)}</p></div>
        ${
          fields.length > 0 &&
          !result &&
          html`
          <fieldset disabled=${busy}>
            ${fields.map(
              (field, index) => html`
              <${Field} field=${field} first=${index === 0}
                onChange=${(change) => setValues((before) => ({ ...before, ...change }))} />`,
            )}
          </fieldset>`
        }
        <div><small>CLI equivalent</small><${Command} text=${commandLine(call, session)} /></div>
        ${
          progress &&
          html`
          <div class="console" role="log" aria-label="Progress" tabindex="0"><pre>${progress}</pre></div>`
        }
        ${error && html`<${Failure} error=${error} />`}
        ${result && html`<${Notice} tone="good" title="Done">${action.done?.(result.data)}<//>`}
        <div class="row buttons">
          <button type="button" ref=${closeButton} autofocus=${!fields.length} onClick=${close}>
            ${(busy && 'Continue in background') || (result ? 'Close' : 'Cancel')}
          </button>
          ${
            !result &&
            html`
            <button type="submit" class=${action.danger ? 'danger' : 'primary'} disabled=${busy}>
              ${busy && html`<span class="spinner" />`}${action.label ?? action.title}
            </button>`
          }
        </div>
      </form>
    </dialog>`;
}

export const LateResult = ({ outcome: { title, done, result, error }, onClose }) => html`
  <div class="card">
    <header>
      <strong role="status">${title}: ${error ? 'failed' : 'done'}</strong>
      <button class="quiet" aria-label="Dismiss" onClick=${onClose}><${Icon} name="x" /></button>
    </header>
    ${result && done && html`<${Notice} tone="good">${done(result.data)}<//>`}
    ${error && html`<${Failure} error=${error} />`}
  </div>`;
