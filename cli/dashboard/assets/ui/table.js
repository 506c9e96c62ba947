import { html, useState } from '../vendor/libraries.min.js';
import { number } from '../lib/format.js';

const PAGE_ROWS = 50;

/** `columns` are [heading, row => content, class]. On a phone each row becomes a labelled list. */
export function Table({ columns, rows, empty }) {
  const [wanted, setPage] = useState(0);
  if (!rows.length) return empty;
  const last = Math.ceil(rows.length / PAGE_ROWS) - 1;
  const page = Math.min(wanted, last);
  const start = page * PAGE_ROWS;
  const shown = rows.slice(start, start + PAGE_ROWS);
  const cells = (row) =>
    columns.map(([name, cell, kind]) => html`<td class=${kind} data-label=${name}><div>${cell(row)}</div></td>`);
  return html`
    <table>
      <thead><tr>${columns.map(([name, , kind]) => html`<th scope="col" class=${kind}>${name}</th>`)}</tr></thead>
      <tbody>${shown.map((row) => html`<tr>${cells(row)}</tr>`)}</tbody>
    </table>
    ${
      last > 0 &&
      html`
      <footer>
        <span role="status">${number(start + 1)}–${number(start + shown.length)} of ${number(rows.length)}</span>
        <div class="row">
          <button disabled=${page === 0} onClick=${() => setPage(page - 1)}>Previous</button>
          <button disabled=${page === last} onClick=${() => setPage(page + 1)}>Next</button>
        </div>
      </footer>`
    }`;
}
