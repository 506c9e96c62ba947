// Numbers and times as the pages show them.

const HOURS_PER_MONTH = 730;
// From ISO 4217, as in the CLI. Intl differs for currencies such as HUF.
const NO_DECIMALS = 'BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF';
const THREE_DECIMALS = 'BHD IQD JOD KWD LYD OMR TND';
const regions = new Intl.DisplayNames('en', { type: 'region' });
const dates = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium' });
const clocks = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });

export const number = (value, digits = 0) => value.toLocaleString('en', { maximumFractionDigits: digits });
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? '' : 's'}`;
export const percent = (fraction) => `${number(fraction * 100, 1)}%`;
export const cores = (millis) => `${number(millis / 1000, 3)} ${millis === 1000 ? 'core' : 'cores'}`;
export const short = (id) => id.slice(0, 8);
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const country = (code) => (/^[A-Z]{2}$/.test(code) ? regions.of(code) : code);
export const date = (ms) => dates.format(ms);
export const clock = (ms) => clocks.format(ms);
export const time = (ms) => `${date(ms)}, ${clock(ms)}`;
export const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);
export const distinct = (items) => [...new Set(items)];
export const appLink = (name, tab = '') => `#/apps/${encodeURIComponent(name)}${tab && `/${tab}`}`;

export function latency(ms) {
  if (ms === null) return '–';
  return ms < 1000 ? `${number(ms, ms < 10 ? 1 : 0)} ms` : `${number(ms / 1000, 1)} s`;
}

export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(Math.floor(Math.log2(value || 1) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${number(scaled, scaled < 100 ? 1 : 0)} ${units[power]}`;
}

export function duration(ms) {
  if (ms < 60_000) return `${number(ms / 1000)} s`;
  return ms < 3_600_000 ? `${number(ms / 60_000)} min` : `${number(ms / 3_600_000, 1)} h`;
}

/** A configured period, exactly, in the largest unit that divides it. */
export function period(seconds) {
  const units = Object.entries({ day: 86_400, hour: 3600, minute: 60, second: 1 });
  const [unit, size] = units.find(([, size]) => seconds % size === 0);
  return counted(seconds / size, unit);
}

/** `micros` are millionths of the main unit. Small amounts keep their digits, so that they do not look free. */
export function money(micros, currency) {
  const digits = micros > 0 && micros < 10_000 && { minimumFractionDigits: 6 };
  return (micros / 1e6).toLocaleString('en', { style: 'currency', currency, ...digits });
}

/** An offer's hourly price, in millionths of the minor unit, as the monthly price that `offer set` accepts. */
export function monthlyPrice(hourly, currency) {
  const digits = NO_DECIMALS.includes(currency) ? 0 : THREE_DECIMALS.includes(currency) ? 3 : 2;
  return `${(Math.round((hourly * HOURS_PER_MONTH) / 1e6) / 10 ** digits).toFixed(digits)} ${currency}`;
}
