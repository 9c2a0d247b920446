/**
 * Software `long double` arithmetic for INCRBYFLOAT.
 *
 * Redis adds in the 80-bit `long double` of x86 (a 64-bit mantissa) and prints 17 decimal places, so that
 * `INCRBYFLOAT x 0.1` on `3` gives `3.1` and not `3.1000000000000001`. JavaScript has only 64-bit doubles, so
 * this module emulates the format with bigints: a value is `mantissa × 2^exponent`, rounded to nearest, ties
 * to even (IEEE 754), after each operation. Every node produces the same digits on any hardware.
 */

/** A finite value, `mantissa × 2^exponent`, or an infinity (`mantissa` is then its sign). */
export interface LongDouble {
  readonly mantissa: bigint;
  readonly exponent: number;
  readonly infinite: boolean;
}

export const LONG_DOUBLE_ZERO: LongDouble = { mantissa: 0n, exponent: 0, infinite: false };

const mantissaBits = 64;
/** The exponent of the smallest subnormal, and the bit length of the largest finite value. */
const exponentMin = -16445;
const magnitudeBitsMax = 16384;
/** Powers of ten beyond which a value is infinite, or zero. */
const decimalExponentMax = 4934;
const decimalExponentMin = -4971;
const charsMax = 5 * 1024;
const places = 17;

const decimalPattern = /^([+-]?)(?:(\d+)\.?(\d*)|\.(\d+))(?:[eE]([+-]?\d+))?$/;
const infinitePattern = /^([+-]?)inf(?:inity)?$/i;

/**
 * Parses the whole text as `strtold` does, except for hexadecimal. Returns undefined on invalid input,
 * overflow or underflow to zero.
 */
export function parseLongDouble(text: string): LongDouble | undefined {
  if (text.length >= charsMax) return undefined;
  const infinite = infinitePattern.exec(text);
  if (infinite !== null) return { mantissa: infinite[1] === '-' ? -1n : 1n, exponent: 0, infinite: true };
  const match = decimalPattern.exec(text);
  if (match === null) return undefined;
  const fraction = match[3] ?? match[4] ?? '';
  const digits = `${match[2] ?? ''}${fraction}`.replace(/^0+/, '');
  if (digits === '') return LONG_DOUBLE_ZERO;
  const power = Number(match[5] ?? 0) - fraction.length;
  if (digits.length + power > decimalExponentMax || digits.length + power < decimalExponentMin)
    return undefined;
  const size = BigInt(digits);
  const value =
    power >= 0 ? rounded(size * 10n ** BigInt(power), 1n, 0) : rounded(size, 10n ** BigInt(-power), 0);
  if (value.infinite || value.mantissa === 0n) return undefined;
  return match[1] === '-' ? { ...value, mantissa: -value.mantissa } : value;
}

/** Returns the sum, or undefined if it is infinite or NaN. */
export function addLongDoubles(a: LongDouble, b: LongDouble): LongDouble | undefined {
  if (a.infinite || b.infinite) return undefined;
  const exponent = Math.min(a.exponent, b.exponent);
  const exact = (a.mantissa << BigInt(a.exponent - exponent)) + (b.mantissa << BigInt(b.exponent - exponent));
  const sum = rounded(exact < 0n ? -exact : exact, 1n, exponent);
  if (sum.infinite) return undefined;
  return exact < 0n ? { ...sum, mantissa: -sum.mantissa } : sum;
}

/** Formats a finite value like `%.17Lf` in C, without trailing zeros. */
export function formatLongDouble(value: LongDouble): string {
  const negative = value.mantissa < 0n;
  const size = negative ? -value.mantissa : value.mantissa;
  const scaled =
    value.exponent >= 0
      ? (size * 10n ** BigInt(places)) << BigInt(value.exponent)
      : dividedToEven(size * 10n ** BigInt(places), 1n << BigInt(-value.exponent));
  const digits = scaled.toString().padStart(places + 1, '0');
  const fraction = digits.slice(-places).replace(/0+$/, '');
  const text = fraction === '' ? digits.slice(0, -places) : `${digits.slice(0, -places)}.${fraction}`;
  return negative && text !== '0' ? `-${text}` : text;
}

/** Rounds the non-negative value `numerator / denominator × 2^exponent` to a long double. */
function rounded(numerator: bigint, denominator: bigint, exponent: number): LongDouble {
  if (numerator === 0n) return LONG_DOUBLE_ZERO;
  let shift = mantissaBits - (bitLength(numerator) - bitLength(denominator));
  // The quotient now has 64 or 65 bits. Reduce the shift if it has 65, or if the value is subnormal.
  const quotientBits = bitLength(shiftedQuotient(numerator, denominator, shift));
  shift = Math.min(shift - (quotientBits - mantissaBits), exponent - exponentMin);
  const mantissa =
    shift >= 0
      ? dividedToEven(numerator << BigInt(shift), denominator)
      : dividedToEven(numerator, denominator << BigInt(-shift));
  const result = exponent - shift;
  const infinite = mantissa !== 0n && bitLength(mantissa) + result > magnitudeBitsMax;
  return { mantissa, exponent: result, infinite };
}

function shiftedQuotient(numerator: bigint, denominator: bigint, shift: number): bigint {
  return shift >= 0
    ? (numerator << BigInt(shift)) / denominator
    : numerator / (denominator << BigInt(-shift));
}

/** Divides and rounds to the nearest integer, ties to even. */
function dividedToEven(numerator: bigint, denominator: bigint): bigint {
  const quotient = numerator / denominator;
  const twice = (numerator % denominator) * 2n;
  const up = twice > denominator || (twice === denominator && (quotient & 1n) === 1n);
  return up ? quotient + 1n : quotient;
}

function bitLength(value: bigint): number {
  const hex = value.toString(16);
  return (hex.length - 1) * 4 + (32 - Math.clz32(Number.parseInt(hex[0]!, 16)));
}
