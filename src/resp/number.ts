/**
 * Parses and formats decimal numbers as RESP and the Redis commands do.
 *
 * Redis parses integers strictly (`string2ll` in util.c): signed 64 bits, an optional minus, and no plus,
 * leading zeros or spaces. Only the canonical form is accepted, so `01`, `+1`, `-0` and ` 1` are not
 * integers.
 *
 * Up to 15 digits are exact in a JavaScript number and take the fast path. Longer integers are parsed in two
 * halves and combined as a bigint.
 */

const ZERO = 0x30;
const MINUS = 0x2d;
const digitsFast = 15;
const digitsMax = 19;
const integerMin = -(2n ** 63n);
const integerMax = 2n ** 63n - 1n;
const half = 1_000_000_000n;

/**
 * Parses the signed 64-bit integer in `bytes[start..end)` by Redis's strict rules. Returns a number for a
 * safe integer, a bigint for a larger one, and `undefined` if it is malformed or out of range.
 */
export function parseInteger(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
): number | bigint | undefined {
  if (start >= end) return undefined;
  const negative = bytes[start] === MINUS;
  const first = negative ? start + 1 : start;
  const count = end - first;
  if (count === 0 || count > digitsMax) return undefined;
  if (bytes[first] === ZERO) return count === 1 && !negative ? 0 : undefined;
  if (count <= digitsFast) {
    const value = digits(bytes, first, end);
    if (value < 0) return undefined;
    return negative ? -value : value;
  }
  const high = digits(bytes, first, end - 9);
  const low = digits(bytes, end - 9, end);
  if (high < 0 || low < 0) return undefined;
  const size = BigInt(high) * half + BigInt(low);
  const value = negative ? -size : size;
  if (value < integerMin || value > integerMax) return undefined;
  return size <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : value;
}

/** Like `parseInteger`, but always returns a bigint, for exact 64-bit arithmetic. */
export function parseInteger64(bytes: Uint8Array): bigint | undefined {
  const value = parseInteger(bytes);
  return value === undefined ? undefined : BigInt(value);
}

/** Like `parseInteger`, but returns `undefined` beyond the safe integer range. */
export function parseSafeInteger(bytes: Uint8Array): number | undefined {
  const value = parseInteger(bytes);
  return typeof value === 'number' ? value : undefined;
}

/** Parses up to 15 digits. Returns -1 if a byte is not a digit. */
function digits(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let i = start; i < end; i++) {
    const digit = bytes[i]! - ZERO;
    if (digit >>> 0 > 9) return -1;
    value = value * 10 + digit;
  }
  return value;
}

/** Returns true if a bigint fits in a signed 64-bit integer, the range of Redis integers. */
export function fitsInteger64(value: bigint): boolean {
  return value >= integerMin && value <= integerMax;
}

/**
 * Writes the decimal digits of `value` (an integer from 0 to 2^31 - 1) at `at`, and returns the end offset.
 * The caller must have reserved ten bytes.
 */
export function writeDigits(out: Uint8Array, at: number, value: number): number {
  let end = at + digitCount(value);
  const stop = end;
  let left = value | 0;
  do {
    const next = (left / 10) | 0;
    out[--end] = ZERO + (left - next * 10);
    left = next;
  } while (left !== 0);
  return stop;
}

function digitCount(value: number): number {
  if (value < 10) return 1;
  if (value < 100) return 2;
  if (value < 1000) return 3;
  if (value < 10_000) return 4;
  if (value < 100_000) return 5;
  if (value < 1_000_000) return 6;
  if (value < 10_000_000) return 7;
  if (value < 100_000_000) return 8;
  return value < 1_000_000_000 ? 9 : 10;
}

const decimal = /^[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?$/;
const infinite = /^([+-]?)inf(?:inity)?$/i;
const floatCharsMax = 5 * 1024;

/**
 * Parses a double as Redis does with `strtod`: a decimal with optional fraction and exponent, or `inf`.
 * Returns `undefined` for anything else, including spaces, NaN, overflow and underflow. Unlike `strtod`, it
 * rejects hexadecimal.
 */
export function parseDouble(text: string): number | undefined {
  if (text.length > floatCharsMax) return undefined;
  if (decimal.test(text)) {
    const value = Number(text);
    const isUnderflow = value === 0 && /^[^eE]*[1-9]/.test(text);
    return Number.isFinite(value) && !isUnderflow ? value : undefined;
  }
  const match = infinite.exec(text);
  if (match === null) return undefined;
  return match[1] === '-' ? -Infinity : Infinity;
}

/**
 * Formats a double as Redis 7.2 does: all digits for an integer up to 2^62, otherwise the shortest form that
 * round-trips. Non-finite values are `inf`, `-inf` and `nan`, as in RESP3.
 */
export function formatDouble(value: number): string {
  if (Number.isNaN(value)) return 'nan';
  if (value === Infinity) return 'inf';
  if (value === -Infinity) return '-inf';
  if (Number.isSafeInteger(value)) return Object.is(value, -0) ? '-0' : String(value);
  const size = Math.abs(value);
  if (size >= 0.001 && size < 10_000) return String(value);
  if (size >= 2 ** 53 && size <= 2 ** 62) return BigInt(value).toString();
  // Use an exponent if the plain form needs more than 7 trailing zeros or more than 6 decimal places.
  const short = value.toExponential();
  const [mantissa, exponent] = short.split('e') as [string, string];
  const significand = mantissa.replace('.', '');
  const zeros = Number(exponent) - significand.replace('-', '').length + 1;
  if (zeros >= 0) return zeros <= 7 ? significand + '0'.repeat(zeros) : short;
  return zeros >= -6 ? String(value) : short;
}
