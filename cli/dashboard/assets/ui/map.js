import { html, useEffect, useRef, useState } from '../vendor/libraries.min.js';
import { arrange, locate, regions } from '../lib/geography.js';
import { useSize } from '../lib/hooks.js';

let download;

const px = (length) => `${length}px`;

const marker = ({ x, y, label, site, detail, tone }) => html`
  <span class="marker ${tone}" title="${site}: ${detail}" style=${{ left: px(x), top: px(y) }} />
  ${
    label &&
    html`
    <span class="map-label" style=${{ left: px(label.x), top: px(label.y), width: px(label.width) }}>
      <strong>${site}</strong><small>${detail}</small>
    </span>`
  }`;

function Region({ world, sites }) {
  const box = useRef();
  const frame = useSize(box);
  const { transform, markers } = frame.width ? arrange(sites, frame) : {};
  return html`
    <div class="region" ref=${box} style=${{ flexGrow: Math.min(sites.length, 3) }}>
      ${
        markers &&
        html`
        <svg>
          <path class="land" transform=${transform} d=${world.land} />
          <path class="borders" transform=${transform} d=${world.borders} />
        </svg>
        ${markers.map(marker)}`
      }
    </div>`;
}

/** `sites` are { site, jurisdiction, detail, tone }, and `legend` maps tones to their meaning. */
export function SiteMap({ sites, legend }) {
  const [world, setWorld] = useState();
  useEffect(() => {
    download ??= fetch('assets/vendor/world.json').then((response) => response.json());
    download.then(setWorld, () => (download = null));
  }, []);
  const groups = world ? regions(sites.flatMap((site) => locate(world, site))) : [];
  return html`
    <div class="map" role="img" aria-label="Map. ${sites.map((it) => `${it.site}: ${legend[it.tone]}`).join('. ')}">
      ${groups.map((group) => html`<${Region} world=${world} sites=${group} />`)}
    </div>
    <footer>
      <div class="row">
        ${Object.entries(legend).map(([tone, text]) => html`<span><i class="key ${tone}" />${text}</span>`)}
      </div>
      <a class="muted" href="assets/vendor/LICENSES.txt" target="_blank">Natural Earth, GeoNames</a>
    </footer>`;
}
