/** Exact sums of decimal numbers in text. Unlike floating-point sums, they do not depend on the order of the terms. */

const decimalPattern = /^([+-]?)(?=\.?\d)(\d*)\.?(\d*)(?:e([+-]?\d{1,4}))?$/i;
/** Up to eight such integers have a sum that a double holds exactly. */
const shortIntegerPattern = /^-?\d{1,15}$/;
const shortTermsMax = 8;

/** A number as `units` × 10^−`scale`. */
interface Decimal {
  readonly units: bigint;
  readonly scale: number;
}

/** Returns true for a finite number in decimal notation, with or without an exponent. */
export function isDecimal(text: string): boolean {
  return decimalPattern.test(text);
}

function parse(text: string): Decimal {
  const [, sign, whole, fraction, exponent = '0'] = decimalPattern.exec(text)!;
  return { units: BigInt(`${sign}${whole}${fraction}`), scale: fraction!.length - Number(exponent) };
}

/**
 * Returns the sum of `added` minus that of `subtracted`, without an exponent or trailing zeros.
 * All terms must satisfy `isDecimal`.
 */
export function decimalSum(added: readonly string[], subtracted: readonly string[] = []): string {
  const texts = [...added, ...subtracted];
  if (texts.length <= shortTermsMax && texts.every((text) => shortIntegerPattern.test(text)))
    return String(texts.reduce((sum, text, at) => sum + (at < added.length ? 1 : -1) * Number(text), 0));
  const terms = texts.map(parse);
  const scale = Math.max(0, ...terms.map((term) => term.scale));
  let sum = 0n;
  for (const [at, term] of terms.entries())
    sum += (at < added.length ? term.units : -term.units) * 10n ** BigInt(scale - term.scale);
  const digits = String(sum < 0n ? -sum : sum).padStart(scale + 1, '0');
  const point = digits.length - scale;
  let end = digits.length;
  while (end > point && digits[end - 1] === '0') end--;
  return `${sum < 0n ? '-' : ''}${digits.slice(0, point)}${end > point ? '.' : ''}${digits.slice(point, end)}`;
}
