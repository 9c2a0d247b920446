/**
 * Reads many values of a large collection. Any value may be in any part, so in name order nearly each would cost a
 * row read. The values are therefore read part by part, and copied into one buffer, which adds no heap object for each.
 */

import { type ByteString, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { forEachInSteps, type Steps } from '../base/steps.ts';
import type { Layout } from './layout.ts';
import type { Entry, NamedValue, Part } from './part.ts';

/** See `Collection.valuesOf`. */
export function* readValues(
  layout: Layout,
  kind: number,
  names: readonly ByteString[],
  bytesMax: number,
): Steps<(at: number) => NamedValue> {
  const entries: Entry[] = [];
  /** The positions of the values that the index does not hold. */
  const byPart: Map<Part, number[]> = new Map();
  yield* forEachInSteps(names, (name, at) => {
    const entry = layout.entries.get(layout.keyOf(name, kind))!;
    entries.push(entry);
    if (entry.value !== undefined) return;
    const known = byPart.get(entry.part!);
    if (known === undefined) byPart.set(entry.part!, [at]);
    else known.push(at);
  });
  if (byPart.size === 0) return (at) => layout.valueOf(entries[at]!);
  const buffer = new ByteWriter();
  const [starts, ends] = [new Uint32Array(names.length), new Uint32Array(names.length)];
  const expiries = new Float64Array(names.length);
  for (const positions of byPart.values()) {
    for (const at of positions) {
      const { value, expireAt } = layout.valueOf(entries[at]!);
      if (buffer.length + value.length > bytesMax) throw tooManyBytesError(bytesMax);
      starts[at] = buffer.length;
      buffer.raw(value);
      ends[at] = buffer.length;
      expiries[at] = expireAt;
    }
    yield;
  }
  return (at) => {
    const entry = entries[at]!;
    if (entry.value !== undefined) return layout.valueOf(entry);
    return { value: buffer.bytes.subarray(starts[at], ends[at]), expireAt: expiries[at]! };
  };
}

function tooManyBytesError(bytesMax: number): CodedError {
  const message = `the values are more than ${bytesMax} bytes in total; nothing was written; request less data at a time`;
  return new CodedError('invalid', 'fail', message);
}
