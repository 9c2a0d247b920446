/** The operations of BITOP. A shorter string counts as padded with zeros. */

import type { ByteString } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import { STRING_STEP_BYTES, type StringBytes } from '../../rows/chunked-string.ts';
import { refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

const errorNot = errorReply('ERR BITOP NOT must be called with a single source key.');

/** These combine the first source with the union of the others. */
const withUnion: ReadonlySet<string> = new Set(['DIFF', 'DIFF1', 'ANDOR']);

/** Rejects an unknown operation, or a number of sources that it does not take. */
export function checkOperation(name: string, sourceCount: number): void {
  if (withUnion.has(name)) {
    if (sourceCount < 2)
      refuse(errorReply(`ERR BITOP ${name} must be called with at least two source keys.`));
  } else if (name === 'NOT') {
    if (sourceCount !== 1) refuse(errorNot);
  } else if (!['AND', 'OR', 'XOR', 'ONE'].includes(name)) syntaxError();
}

/**
 * Returns sources with the same result, in which a key occurs at most twice, because each read may copy the value. Under
 * XOR, two occurrences cancel out. The first source stays first.
 */
export function withoutDuplicates(name: string, sources: readonly ByteString[]): ByteString[] {
  const counts = new Map<ByteString, number>();
  for (const key of sources) counts.set(key, (counts.get(key) ?? 0) + 1);
  const isTwice = (count: number): boolean =>
    name === 'XOR' ? count % 2 === 0 : count > 1 && name !== 'AND' && name !== 'OR';
  return [...counts].flatMap(([key, count]) => (isTwice(count) ? [key, key] : [key]));
}

/** Applies an operation to 32 bits at a time. Each has a loop of its own, which is many times faster than a call for each word. */
function combineWords(name: string, result: Int32Array, source: Int32Array): void {
  const { length } = result;
  if (name === 'OR') for (let at = 0; at < length; at++) result[at]! |= source[at]!;
  else if (name === 'XOR') for (let at = 0; at < length; at++) result[at]! ^= source[at]!;
  else if (name === 'AND' || name === 'ANDOR') for (let at = 0; at < length; at++) result[at]! &= source[at]!;
  else if (name === 'DIFF1') for (let at = 0; at < length; at++) result[at]! &= ~source[at]!;
  else if (name === 'DIFF') for (let at = 0; at < length; at++) result[at] = source[at]! & ~result[at]!;
  else for (let at = 0; at < length; at++) result[at] = ~source[at]!;
}

/** Returns the result of a valid operation, which is as long as the longest source. A step reads one range of one source. */
export function* applyBitOperation(name: string, sources: readonly StringBytes[]): Steps<Uint8Array> {
  const length = sources.reduce((most, source) => Math.max(most, source.length), 0);
  const result = new Int32Array(Math.ceil(length / 4));
  const piece = new Int32Array(Math.min(result.length, STRING_STEP_BYTES / 4));
  const pieceBytes = new Uint8Array(piece.buffer);
  /** For ONE: the bits that are set in more than one source. */
  const repeated = new Int32Array(name === 'ONE' ? piece.length : 0);
  // The first source comes last, when the result holds the union of the others.
  const ordered = [...sources.slice(1), sources[0]!];
  let stepBytes = 0;
  for (let from = 0; from < length; from += pieceBytes.length) {
    const words = result.subarray(from / 4, from / 4 + piece.length);
    words.fill(name === 'AND' ? -1 : 0);
    repeated.fill(0);
    for (const [at, source] of ordered.entries()) {
      const isUnion = name === 'ONE' || (withUnion.has(name) && at < ordered.length - 1);
      const operation = isUnion ? 'OR' : name;
      if (from >= source.length && (operation === 'OR' || operation === 'XOR')) continue;
      const bytes = source.read(from, from + pieceBytes.length);
      pieceBytes.set(bytes);
      pieceBytes.fill(0, bytes.length);
      if (name === 'ONE')
        for (let word = 0; word < words.length; word++) repeated[word]! |= words[word]! & piece[word]!;
      combineWords(operation, words, piece);
      stepBytes += pieceBytes.length;
      if (stepBytes < STRING_STEP_BYTES) continue;
      stepBytes = 0;
      yield;
    }
    if (name === 'ONE') combineWords('DIFF1', words, repeated);
  }
  return new Uint8Array(result.buffer, 0, length);
}
