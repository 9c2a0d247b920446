/**
 * The definition of a metric. Names follow the conventions of Prometheus: base units (seconds, bytes), and the suffix
 * `_total` for a counter. Every other metric is a gauge, or one of the two histograms of `metrics.ts`.
 */

/** @param suffix is appended to the metric's name, as `_bucket` is in a histogram */
export type Sample = readonly [labels: Readonly<Record<string, string>>, value: number, suffix?: string];

/** A flag counts as 0 or 1. A value that is not known has no sample, so that it is not mistaken for 0. */
type Value = number | boolean | null | undefined;

/** Reads the single value of a metric from a `T`, or its labelled samples. */
export type Metric<T> = readonly [name: string, help: string, read: (from: T) => Value | readonly Sample[]];

export function samplesOf(read: Value | readonly Sample[]): readonly Sample[] {
  if (read === undefined || read === null) return [];
  return typeof read === 'object' ? read : [[{}, Number(read)]];
}

/** Returns a sample for each known value, with its key as the label. */
export function labelled(label: string, values: Iterable<readonly [key: string, value: Value]>): Sample[] {
  return [...values].flatMap(([key, read]) =>
    samplesOf(read).map(([, value]): Sample => [{ [label]: key }, value]),
  );
}

/** Converts milliseconds. */
export function seconds(ms: number | null | undefined): number | undefined {
  return ms === undefined || ms === null ? undefined : ms / 1000;
}
