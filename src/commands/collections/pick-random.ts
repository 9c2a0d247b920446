/** Random sampling from a collection, for HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER. */

import type { ByteString } from '../../base/bytes.ts';
import { Prng } from '../../base/prng.ts';
import type { Steps } from '../../base/steps.ts';
import type { Collection } from '../../rows/collection.ts';
import { integerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call } from '../table/command.ts';

const errorRange = errorReply('ERR value is out of range');
const errorNotNegatable = errorReply(
  'ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807',
);
/**
 * Limits on the elements and bytes of a reply with duplicates, so that a small collection cannot exhaust
 * memory.
 */
const repeatsMax = 2 ** 20;
const repeatsBytesMax = 16 * 1024 * 1024;

/**
 * Parses a count whose sign selects a mode. As in Redis, its negation must fit in 64 bits. Large values lose
 * precision.
 */
export function signedCountOf(bytes: Uint8Array): number {
  const count = integerOf(bytes);
  return count === -(2n ** 63n) ? refuse(errorNotNegatable) : Number(count);
}

/**
 * Parses the optional count of HRANDFIELD and ZRANDMEMBER.
 * @param word the keyword that requests pairs; with it, Redis requires twice the count to fit in 64 bits
 */
export function pairCountOf(args: readonly Uint8Array[], word: string): number | undefined {
  if (args.length === 2) return undefined;
  const count = signedCountOf(args[2]!);
  if (args.length === 3) return count;
  if (args.length > 4 || !isWord(args[3]!, word)) syntaxError();
  const exact = integerOf(args[2]!);
  return exact >= 2n ** 62n || exact <= -(2n ** 62n) ? refuse(errorRange) : count;
}

/** Returns a random number generator for one execution of a command. */
export function randomOf(call: Call): Prng {
  return new Prng(call.seed());
}

/** Picks one name, or none from an empty collection. */
export function pickOne(random: Prng, items: Collection): ByteString | undefined {
  return items.size === 0 ? undefined : items.nameAt(random.below(items.size));
}

/** A map from and to the integers below `size`. Unlike a `Map`, it never blocks the node to rehash. */
class DenseMap {
  /** Each value plus 1, or 0 for none. */
  readonly #values: Uint32Array;

  constructor(size: number) {
    this.#values = new Uint32Array(size);
  }

  get(key: number): number | undefined {
    return this.#values[key] === 0 ? undefined : this.#values[key]! - 1;
  }

  set(key: number, value: number): void {
    this.#values[key] = value + 1;
  }
}

/** Picks `count` distinct names, or all if there are fewer. */
export function* pickDistinct(random: Prng, items: Collection, count: number): Steps<ByteString[]> {
  if (count >= items.size) return yield* items.namesInSteps();
  // A partial Fisher-Yates shuffle that records only the swapped positions.
  const moved = count > items.size / 16 ? new DenseMap(items.size) : new Map<number, number>();
  const picked: ByteString[] = [];
  const { stepItems } = items;
  for (let left = items.size; picked.length < count; left--) {
    const at = random.below(left);
    picked.push(items.nameAt(moved.get(at) ?? at)!);
    moved.set(at, moved.get(left - 1) ?? left - 1);
    if (picked.length % stepItems === 0) yield;
  }
  return picked;
}

/**
 * Picks as many names as the client requested. A negative `count` allows duplicates.
 * @param withValues the reply includes the values, which then count towards its size
 * @throws CommandError if a reply with duplicates would be too large
 */
export function* pickCounted(
  random: Prng,
  items: Collection,
  count: number,
  withValues = false,
): Steps<ByteString[]> {
  if (count >= 0 || items.size === 0) return yield* pickDistinct(random, items, Math.abs(count));
  if (-count > repeatsMax) refuse(errorRange);
  const picked: ByteString[] = [];
  const { stepItems } = items;
  for (let bytes = 0; picked.length < -count;) {
    const name = pickOne(random, items)!;
    bytes += name.length + (withValues ? items.get(name)!.value.length : 0);
    if (bytes > repeatsBytesMax) refuse(errorRange);
    if (picked.push(name) % stepItems === 0) yield;
  }
  return picked;
}
