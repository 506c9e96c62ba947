import { html, uPlot, useEffect, useRef, useState } from '../vendor/libraries.min.js';
import { clock, date } from '../lib/format.js';
import { useShell, useSize } from '../lib/hooks.js';

const DAY_MS = 86_400_000;

function options({ series, format, element, onHover }) {
  // A canvas cannot use CSS variables, so the colours are read from the legend.
  const colours = [...element.parentNode.querySelectorAll('.key')].map((it) => getComputedStyle(it).backgroundColor);
  const style = getComputedStyle(element);
  const axis = { stroke: style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const minutes = [1, 2, 5, 10, 15, 30, 60, 120, 240, 360, 720, 1440, 2880].map((it) => it * 60_000);
  const label = (ms, step) => (step >= DAY_MS ? date(ms).replace(/ \d+$/, '') : clock(ms).slice(0, 5));
  const times = (_plot, ticks, _axis, _space, step) => ticks.map((ms) => label(ms, step));
  const grid = { stroke: style.borderTopColor, width: 1 };
  const isolated = (plot, index) =>
    plot.data[index].flatMap((it, at, all) => (it !== null && (all[at - 1] ?? all[at + 1] ?? null) === null ? at : []));
  const lines = series.map((_, index) => ({
    stroke: colours[index],
    fill: colours[index].replace(')', ', 0.1)'),
    width: 1.5,
    points: { show: false, filter: isolated, fill: colours[index] },
  }));
  return {
    ms: 1,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: 'charts' } },
    scales: { y: { range: (_plot, _min, max) => [0, max * 1.15 || 1] } },
    axes: [
      { ...axis, size: 26, gap: 9, space: 48, incrs: minutes, grid: { show: false }, values: times },
      { ...axis, size: 56, space: 26, grid, values: (_, ticks) => ticks.map(format) },
    ],
    series: [{}, ...lines],
    hooks: { setCursor: [(plot) => onHover(plot.cursor.idx)] },
  };
}

/** `series` are [label, tone, point => value]. The legend shows the values under the pointer. */
export function Chart({ title, summary, points, series, format }) {
  const box = useRef();
  const plot = useRef();
  const { width, height } = useSize(box);
  const { theme } = useShell();
  const [hovered, onHover] = useState(null);
  const point = points[hovered];
  const data = [points.map((it) => it.time_ms), ...series.map(([, , value]) => points.map(value))];
  useEffect(() => {
    if (!width) return;
    const element = box.current;
    plot.current = new uPlot({ width, height, ...options({ series, format, element, onHover }) }, data, element);
    return () => plot.current.destroy();
  }, [width, theme]);
  useEffect(() => plot.current?.setData(data), [points]);
  return html`
    <figure class="chart">
      <figcaption>
        <small>${title}</small>
        <small class="row">
          ${series.map(([label, tone]) => html`<span><i class="key ${tone}" />${label}</span>`)}
        </small>
        <strong>${summary}</strong>
        <small>${point && [clock(point.time_ms), ...series.map((it) => format(it[2](point)))].join(' · ')}</small>
      </figcaption>
      <div ref=${box} class="plot" role="img" aria-label="${title} over time. Overall: ${summary}" />
    </figure>`;
}
