/** Expresses the change of a string as commands. */

import { BYTES_EMPTY, type ByteString, equalBytes, isTextAt } from '../../../base/bytes.ts';
import type { Steps } from '../../../base/steps.ts';
import { offsetOfChunk } from '../../../rows/chunked-string.ts';
import type { Collection, ElementChange } from '../../../rows/collection.ts';
import { KIND_STRING, KIND_TOMBSTONE, type RowBody } from '../../../rows/row.ts';
import type { EffectWriter } from './effect-writer.ts';

/** A string up to this length is always recorded whole, which is easier to consume. */
const wholeBytesMax = 256;
/** Two changes that fewer equal bytes separate share a command. */
const gapBytesMin = 64;
/** The header of a HyperLogLog caches its count. A replica fills that cache by itself, so every change must overwrite it. */
const hyperLogLogMagic = 'HYLL';
const hyperLogLogHeaderBytes = 16;

type Range = [from: number, to: number];

/** @param before the value from which `after` is derived, if any */
export function writeStringEffects(
  out: EffectWriter,
  key: ByteString,
  before: RowBody | undefined,
  after: RowBody,
): void {
  const { value, expireAt } = after;
  if (after.kind === KIND_TOMBSTONE) {
    out.command('DEL', key);
    return;
  }
  const ranges = before?.kind === KIND_STRING ? smallChangeOf(before.value, value) : undefined;
  if (ranges !== undefined) {
    for (const [from, to] of ranges) out.command('SETRANGE', key, from, value.subarray(from, to));
    if (expireAt !== before!.expireAt) out.expiry(key, expireAt);
    if (ranges.length > 0 || expireAt !== before!.expireAt) return;
  }
  if (ranges !== undefined && value.length > wholeBytesMax) return;
  out.set(key, value, expireAt);
}

/** Returns the ranges to overwrite, or undefined if the string is better recorded whole. */
function smallChangeOf(before: Uint8Array, after: Uint8Array): readonly Range[] | undefined {
  if (before === after || equalBytes(before, after)) return [];
  if (after.length <= wholeBytesMax || after.length < before.length) return undefined;
  const ranges = changedRanges(
    before,
    after,
    isTextAt(after, 0, hyperLogLogMagic) ? hyperLogLogHeaderBytes : 0,
  );
  const bytes = ranges.reduce((sum, [from, to]) => sum + to - from + gapBytesMin, 0);
  return 2 * bytes < after.length ? ranges : undefined;
}

/** @param changedUpTo the bytes below this position count as changed */
function changedRanges(before: Uint8Array, after: Uint8Array, changedUpTo = 0): Range[] {
  const ranges: Range[] = [];
  const add = (from: number, to: number): void => {
    const last = ranges.at(-1);
    if (last !== undefined && from - last[1] < gapBytesMin) last[1] = to;
    else ranges.push([from, to]);
  };
  if (changedUpTo > 0) add(0, changedUpTo);
  for (let at = changedUpTo; at < before.length; at++) if (before[at] !== after[at]) add(at, at + 1);
  // SETRANGE pads with zeros, so the last byte gives the length.
  for (let at = before.length; at < after.length; at++)
    if (after[at] !== 0 || at === after.length - 1) add(at, at + 1);
  return ranges;
}

/** A chunk never shrinks, and a hole holds zeros. */
export function* writeChunkEffects(
  out: EffectWriter,
  key: ByteString,
  chunks: Collection,
  changes: readonly ElementChange[],
): Steps<void> {
  for (const { name, before, after } of changes) {
    const offset = offsetOfChunk(name);
    if (offset === undefined || after === undefined) continue;
    const { value } = chunks.valueOfEntry(after);
    for (const [from, to] of changedRanges(before ? chunks.valueOfEntry(before).value : BYTES_EMPTY, value))
      out.command('SETRANGE', key, offset + from, value.subarray(from, to));
    yield;
  }
}
