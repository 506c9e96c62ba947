// Places sites on the projected map of vendor/world.json, which has 20 units per degree of longitude.

const REGION_UNITS = 800;
const REGIONS_MAX = 3;
const SPAN_UNITS_MIN = 200;
const MARKER_PX = 18;
const LABEL_HEIGHT_PX = 34;

const words = (text) =>
  ` ${text
    .normalize('NFD')
    .replace(/\p{M}/gu, '')
    .toLowerCase()
    .replace(/[^a-z]+/g, ' ')} `;

/** Nodes publish no coordinates. A site is at the town in its name, or else at its country's capital. */
export function locate(world, site) {
  const towns = world.places[site.jurisdiction.slice(0, 2)];
  if (!towns) return [];
  const name = words(site.site);
  const [, x, y] = towns.find(([town]) => name.includes(words(town.replace(/ (am .*|City)$/, '')))) ?? towns[0];
  return [{ ...site, x, y }];
}

/** Splits distant sites into a few maps, west to east, so that neighbours stay apart. */
export function regions(sites) {
  const groups = [];
  for (const site of sites.toSorted((a, b) => a.x - b.x)) {
    const near = groups.find((group) => group.some((it) => Math.hypot(it.x - site.x, it.y - site.y) < REGION_UNITS));
    if (near) near.push(site);
    else groups.push([site]);
  }
  return groups.length > REGIONS_MAX ? [sites] : groups;
}

function extent(values) {
  const [low, high] = [Math.min(...values), Math.max(...values)];
  return { middle: (low + high) / 2, span: Math.max(high - low, SPAN_UNITS_MIN) };
}

const overlap = (a, b) => Math.abs(a.x - b.x) * 2 < a.width + b.width && Math.abs(a.y - b.y) * 2 < a.height + b.height;

/** Fits sites into a frame, in pixels. Markers move aside for each other, and a label without room is left out. */
export function arrange(sites, frame) {
  const [across, down] = [extent(sites.map((it) => it.x)), extent(sites.map((it) => it.y))];
  const scale = Math.min((frame.width * 0.7) / across.span, (frame.height * 0.75) / down.span);
  const [left, top] = [frame.width / 2 - across.middle * scale, frame.height / 2 - down.middle * scale];
  const taken = [];
  const isInside = (box) =>
    Math.min(box.x, frame.width - box.x) > box.width / 2 && Math.min(box.y, frame.height - box.y) > box.height / 2;
  const claim = ({ x, y }, width, height) => {
    const [dx, dy] = [(width + MARKER_PX) / 2 + 3, (height + MARKER_PX) / 2 + 3];
    const offsets = [
      [0, 0],
      [dx, 0],
      [-dx, 0],
      [0, dy],
      [0, -dy],
    ];
    const boxes = offsets.map(([right, below]) => ({ x: x + right, y: y + below, width, height }));
    const free = boxes.find((box) => isInside(box) && !taken.some((other) => overlap(box, other)));
    if (free) taken.push(free);
    return free;
  };
  const markers = sites.map((site) => {
    const exact = { x: left + site.x * scale, y: top + site.y * scale };
    return { ...site, ...(claim(exact, MARKER_PX, MARKER_PX) ?? exact) };
  });
  for (const it of markers) {
    it.label = claim(it, Math.min(Math.max(it.site.length * 7, it.detail.length * 6) + 16, 170), LABEL_HEIGHT_PX);
  }
  return { transform: `translate(${left} ${top}) scale(${scale})`, markers };
}
