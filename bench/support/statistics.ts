/** Medians over rounds. NaN stands for a missing measurement, and is ignored. */

function sortedOf(numbers: readonly number[]): number[] {
  return numbers.filter((number) => !Number.isNaN(number)).toSorted((a, b) => a - b);
}

export function median(numbers: readonly number[]): number {
  const sorted = sortedOf(numbers);
  if (sorted.length === 0) return Number.NaN;
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
}

/**
 * Returns the 95 % confidence interval of a median, from order statistics, so it assumes no distribution. For fewer
 * than nine numbers, that is their range.
 */
export function medianInterval(numbers: readonly number[]): [number, number] {
  const sorted = sortedOf(numbers);
  const { length } = sorted;
  // The count of numbers below the true median is binomial, and is approximated by a normal distribution.
  const outside = Math.max(0, Math.floor((length - 1 - 1.96 * Math.sqrt(length)) / 2));
  return [sorted[outside] ?? Number.NaN, sorted[length - 1 - outside] ?? Number.NaN];
}
