/**
 * Divides a node's rows into *segments*, the units in which storage is sampled.
 *
 * A segment is normally one slot, which holds a hash sample of all keys. A slot with far more rows than the average holds a numbered
 * database, a popular hash tag or a large collection. As one segment it would usually be missed, and otherwise take too long and
 * count many times over. So it is divided at keys that the engine samples from its indexes.
 */

import type { ByteString } from '../../base/bytes.ts';
import { rowKeySlot, slotStart } from '../../rows/key.ts';

/** A range of row keys, or of slots, without its end. */
export type Range<T> = readonly [from: T, to: T];

/** With fewer sampled keys, storage has less than about one row in each slot, and reading slots singly would take longer. */
const sampledKeysFew = 128;

/**
 * Returns segments that cover the slots exactly, in order.
 * @param sampledKeys from `Storage.sampleKeys`, about one for two slots
 */
export function segmentsOf(
  slots: readonly Range<number>[],
  sampledKeys: readonly ByteString[],
): Range<ByteString>[] {
  const bySlot = Map.groupBy(sampledKeys, rowKeySlot);
  const segments: Range<ByteString>[] = [];
  for (const [first, end] of slots) {
    let from = slotStart(first);
    const cut = (to: ByteString): void => {
      if (to > from) segments.push([from, to]);
      from = to;
    };
    for (let slot = first; slot < end; slot++) {
      // An ordinary slot has up to two sampled keys by chance.
      for (const key of bySlot.get(slot)?.sort().slice(2) ?? []) cut(key);
      if (sampledKeys.length >= sampledKeysFew || slot === end - 1) cut(slotStart(slot + 1));
    }
  }
  return segments;
}

/**
 * Returns the items in an order in which every beginning is spread evenly over all of them. It advances by the golden ratio of
 * their number. Each item has the same chance of each position.
 * @param random from 0 to below 1
 */
export function evenlyShuffled<T>(items: readonly T[], random: number): T[] {
  const { length } = items;
  let step = Math.round((length * (Math.sqrt(5) - 1)) / 2);
  while (greatestCommonDivisor(step, length) > 1) step++;
  const start = Math.floor(random * length);
  return items.map((_, at) => items[(start + at * step) % length]!);
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
