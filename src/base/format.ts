/** Locale-independent formatting of numbers for humans: `1,204`, `1.1 MiB`, `3m 20s`. */

/** Formats a count with thousands separators: `12,345`. */
export function formatCount(count: number): string {
  return String(Math.round(count)).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Formats a count with its noun: `1 row`, `3 rows`, `no rows`. */
export function plural(count: number, noun: string, nouns: string = `${noun}s`): string {
  return `${count === 0 ? 'no' : formatCount(count)} ${count === 1 ? noun : nouns}`;
}

const byteUnits: readonly string[] = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

/** Formats a size in binary units with at most three digits: `512 B`, `1.5 KiB`, `123 MiB`. */
export function formatBytes(bytes: number): string {
  let size = Math.max(0, bytes);
  let unit = 0;
  while (size >= 999.5 && unit < byteUnits.length - 1) {
    size /= 1024;
    unit++;
  }
  const text = unit === 0 || size >= 99.95 ? String(Math.round(size)) : size.toFixed(1);
  return `${text} ${byteUnits[unit]}`;
}

const secondMs = 1000;
const minuteMs = 60 * secondMs;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

/** Formats a duration with at most two units: `850ms`, `3.2s`, `42s`, `3m 20s`, `5h 2m`, `12d 3h`. */
export function formatDuration(milliseconds: number): string {
  const ms = Math.max(0, milliseconds);
  if (ms < 999.5) return `${Math.round(ms)}ms`;
  if (ms < 9950) return `${(ms / secondMs).toFixed(1)}s`;
  if (ms < minuteMs - 500) return `${Math.round(ms / secondMs)}s`;
  if (ms < hourMs - 500) return twoUnits(ms, minuteMs, 'm', secondMs, 's');
  if (ms < dayMs - minuteMs / 2) return twoUnits(ms, hourMs, 'h', minuteMs, 'm');
  return twoUnits(ms, dayMs, 'd', hourMs, 'h');
}

function twoUnits(
  ms: number,
  majorMs: number,
  majorName: string,
  minorMs: number,
  minorName: string,
): string {
  const minorCount = Math.round(ms / minorMs);
  const minorPerMajor = majorMs / minorMs;
  const rest = minorCount % minorPerMajor;
  const majorText = `${Math.floor(minorCount / minorPerMajor)}${majorName}`;
  return rest === 0 ? majorText : `${majorText} ${rest}${minorName}`;
}

/** Formats a rate, with one decimal if it is below 10. */
export function formatRate(value: number): string {
  return value > 0 && value < 10 ? value.toFixed(1) : formatCount(value);
}

/** Formats an estimate's margin of error, rounded up: `±3%`. It is empty for an exact figure, and for 0. */
export function formatMargin(value: number, margin: number): string {
  return value === 0 || margin === 0 ? '' : `±${formatCount(Math.ceil((100 * margin) / value))}%`;
}

/** Formats a share from 0 to 1 with two digits: `0.39%`, `25%`. Only the whole is `100%`. */
export function formatShare(share: number): string {
  return `${share < 1 ? Math.min(99, Number((100 * share).toPrecision(2))) : 100}%`;
}
