/**
 * Reads many values of a large collection. Any value may be in any part, so in name order nearly each would cost a
 * row read. The values are therefore read part by part. Many values are copied into chunks, which adds no heap object for
 * each. One growing buffer would take up to three times the memory.
 */

import { BYTES_EMPTY } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { copyBytes } from '../base/slab.ts';
import { extentOf, type Spans } from '../base/spans.ts';
import { forEachInSteps, type Steps } from '../base/steps.ts';
import type { Layout } from './layout.ts';
import type { Entry, NamedValue, Part } from './part.ts';

/** A chunk is as large as all earlier ones together, within these limits, unless a value needs more. */
const chunkBytesMin = 1024;
const chunkBytesMax = 256 * 1024;

/** Up to this many values are not copied. The rows that their views keep in memory are few. */
const viewsMax = 512;

/** See `Collection.valuesOf`. */
export function* readValues(
  layout: Layout,
  entries: readonly Entry[],
  bytesMax: number,
): Steps<(at: number) => NamedValue> {
  /** The positions of the values that the index does not hold. */
  const byPart: Map<Part | undefined, number[]> = new Map();
  const isFew = entries.length <= viewsMax;
  yield* forEachInSteps(entries, ({ value, part }, at) => {
    if (value !== undefined) return;
    // A few values of cached parts may be read in any order.
    const group = isFew && part!.cached?.values !== undefined ? undefined : part;
    byPart.getOrInsertComputed(group, () => []).push(at);
  });
  if (byPart.size === 0) return (at) => layout.valueOf(entries[at]!);
  const read = yield* (isFew ? views : copies)(layout, entries, byPart.values(), bytesMax);
  return (at) => (entries[at]!.value === undefined ? read(at) : layout.valueOf(entries[at]!));
}

function* views(
  layout: Layout,
  entries: readonly Entry[],
  parts: Iterable<readonly number[]>,
  bytesMax: number,
): Steps<(at: number) => NamedValue> {
  const values = new Array<NamedValue>(entries.length);
  let total = 0;
  let stepEnd = chunkBytesMax;
  for (const positions of parts) {
    for (const at of positions) {
      values[at] = layout.valueOf(entries[at]!);
      total += values[at].value.length;
    }
    if (total > bytesMax) throw tooManyBytesError(bytesMax);
    if (total < stepEnd) continue;
    stepEnd = total + chunkBytesMax;
    yield;
  }
  return (at) => values[at]!;
}

function* copies(
  layout: Layout,
  entries: readonly Entry[],
  parts: Iterable<readonly number[]>,
  bytesMax: number,
): Steps<(at: number) => NamedValue> {
  const chunks = [BYTES_EMPTY];
  let total = 0;
  let used = 0;
  const chunkAt = new Uint32Array(entries.length);
  const starts = new Uint32Array(entries.length);
  const ends = new Uint32Array(entries.length);
  const expiries = new Float64Array(entries.length);
  for (const positions of parts) {
    for (const at of positions) {
      const { value, expireAt } = layout.valueOf(entries[at]!);
      if (total + value.length > bytesMax) throw tooManyBytesError(bytesMax);
      if (used + value.length > chunks.at(-1)!.length) {
        chunks.push(new Uint8Array(Math.max(value.length, chunkBytesMin, Math.min(total, chunkBytesMax))));
        used = 0;
      }
      copyBytes(value, chunks.at(-1)!, used);
      chunkAt[at] = chunks.length - 1;
      starts[at] = used;
      used += value.length;
      total += value.length;
      ends[at] = used;
      expiries[at] = expireAt;
    }
    yield;
  }
  return (at) => ({ value: chunks[chunkAt[at]!]!.subarray(starts[at], ends[at]), expireAt: expiries[at]! });
}

/** See `Collection.spansBetween`. */
export function readSpans(layout: Layout, entries: readonly Entry[], bytesMax: number): Spans[] | undefined {
  const runs: Spans[] = [];
  let bytes = 0;
  for (let from = 0, to = 1; from < entries.length; from = to++) {
    const { part, value } = entries[from]!;
    while (
      value === undefined &&
      to < entries.length &&
      entries[to]!.part === part &&
      entries[to]!.value === undefined
    )
      to++;
    for (const run of layout.spansOf(entries.slice(from, to))) {
      runs.push(run);
      bytes += extentOf(run);
    }
    if (bytes > bytesMax) return undefined;
  }
  return runs;
}

function tooManyBytesError(bytesMax: number): CodedError {
  const message = `the values are more than ${bytesMax} bytes in total; nothing was written; request less data at a time`;
  return new CodedError('invalid', 'fail', message);
}
