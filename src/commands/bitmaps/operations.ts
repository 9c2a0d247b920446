/** The operations of BITOP. A shorter string counts as padded with zeros. */

import type { ByteString } from '../../base/bytes.ts';
import { refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';

const errorNot = errorReply('ERR BITOP NOT must be called with a single source key.');

/** These combine the first source with the union of the others. */
const withUnion: ReadonlyMap<string, (first: number, union: number) => number> = new Map([
  ['DIFF', (first: number, union: number) => first & ~union],
  ['DIFF1', (first: number, union: number) => ~first & union],
  ['ANDOR', (first: number, union: number) => first & union],
]);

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

/** Returns the result of a valid operation, which is as long as the longest source. */
export function applyBitOperation(name: string, sources: readonly Uint8Array[]): Uint8Array {
  const first = sources[0]!;
  if (name === 'NOT') return first.map((byte) => ~byte);
  const result = new Uint8Array(sources.reduce((most, { length }) => Math.max(most, length), 0));
  const combine = withUnion.get(name);
  if (combine === undefined) result.set(first);
  /** For ONE: the bits that are set in more than one source. */
  const repeated = new Uint8Array(name === 'ONE' ? result.length : 0);
  for (const source of sources.slice(1)) {
    const { length } = source;
    if (name === 'ONE') for (let at = 0; at < length; at++) repeated[at]! |= result[at]! & source[at]!;
    if (name === 'XOR') for (let at = 0; at < length; at++) result[at]! ^= source[at]!;
    else if (name === 'AND') {
      for (let at = 0; at < length; at++) result[at]! &= source[at]!;
      result.fill(0, length);
    } else for (let at = 0; at < length; at++) result[at]! |= source[at]!;
  }
  for (let at = 0; at < repeated.length; at++) result[at]! &= ~repeated[at]!;
  if (combine !== undefined)
    for (let at = 0; at < result.length; at++)
      result[at] = combine(at < first.length ? first[at]! : 0, result[at]!);
  return result;
}
