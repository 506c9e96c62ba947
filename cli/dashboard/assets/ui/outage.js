// The demo's buttons that stop a site and bring it back.
import { html } from '../vendor/libraries.min.js';
import { useShell } from '../lib/hooks.js';
import { ActionButton } from './basics.js';

const stop = (site) => ({
  title: `Stop ${site}`,
  icon: 'power',
  danger: true,
  text: 'This kills the site’s nodes without warning, as a power cut would. Watch their apps move to other sites.',
  call: () => ({ command: 'demo stop-site', args: [site] }),
});

const restore = (site) => ({
  title: `Restore ${site}`,
  icon: 'rotate-cw',
  text: 'The site’s nodes start again from their own disks and rejoin the mesh.',
  call: () => ({ command: 'demo start-site', args: [site] }),
});

export function OutageControls() {
  const { session } = useShell();
  if (!session.demo) return null;
  const button = ([site, nodes]) => {
    const isUp = nodes.every((it) => it.running);
    return html`<${ActionButton} action=${isUp ? stop(site) : restore(site)} kind=${isUp ? '' : 'primary'} />`;
  };
  return html`
    <section class="outage" aria-label="Demo controls">
      <p><strong>Try an outage.</strong> <span class="muted">Stop a site and watch apps move.</span></p>
      <div class="row">${[...Map.groupBy(session.nodes, (it) => it.site)].map(button)}</div>
    </section>`;
}
