/** HRANDFIELD, SRANDMEMBER, SPOP and ZRANDMEMBER: some values of a collection, by chance. */

import type { ByteString } from '../../base/bytes.ts';
import { Prng } from '../../base/prng.ts';
import type { Collection } from '../../rows/collection.ts';
import { integerOf, isWord, refuse, syntaxError } from './arguments.ts';
import type { Call } from './command.ts';
import { errorReply } from './error-replies.ts';

const errorRange = errorReply('ERR value is out of range');
const errorNoOpposite = errorReply(
  'ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807',
);
/** One reply with repeats has so many values at most, and so many bytes of them: a small collection must not fill the memory. */
const repeatsMax = 2 ** 20;
const repeatsBytesMax = 16 * 1024 * 1024;

/** A number whose sign says how it is meant: Redis takes none whose opposite does not fit 64 bits. Large ones are not exact. */
export function signedCountOf(bytes: Uint8Array): number {
  const count = integerOf(bytes);
  return count === -(2n ** 63n) ? refuse(errorNoOpposite) : Number(count);
}

/**
 * The count of HRANDFIELD and ZRANDMEMBER; undefined where there is none.
 * @param word may follow it, and asks for pairs: Redis must be able to count both halves then
 */
export function pairCountOf(args: readonly Uint8Array[], word: string): number | undefined {
  if (args.length === 2) return undefined;
  const count = signedCountOf(args[2]!);
  if (args.length === 3) return count;
  if (args.length > 4 || !isWord(args[3]!, word)) syntaxError();
  const exact = integerOf(args[2]!);
  return exact >= 2n ** 62n || exact <= -(2n ** 62n) ? refuse(errorRange) : count;
}

/** A source of chance for one run of a command. */
export function randomOf(call: Call): Prng {
  return new Prng(call.context.scripts.seed());
}

/** What is picked from: the names of a collection, which are not to be listed for that. */
export interface Choice {
  readonly size: number;
  names(): ByteString[];
  nameAt(place: number): ByteString | undefined;
}

/** `count` different ones of `items`; all of them where there are fewer. */
export function pickSome(random: Prng, items: Choice, count: number): ByteString[] {
  if (count >= items.size) return items.names();
  // Whatever was drawn gives its place to one that was not (Fisher and Yates), and only what moved is written down.
  const moved: Map<number, number> = new Map();
  const picked: ByteString[] = [];
  for (let left = items.size; picked.length < count; left--) {
    const at = random.below(left);
    picked.push(items.nameAt(moved.get(at) ?? at)!);
    moved.set(at, moved.get(left - 1) ?? left - 1);
  }
  return picked;
}

/**
 * As many as a client asked for. With `count` below 0 any may come again.
 * @param withValues the reply has them beside the names
 * @throws CommandError for more repeats than one reply may have
 */
export function pickCounted(
  random: Prng,
  items: Collection,
  count: number,
  withValues = false,
): ByteString[] {
  if (count >= 0 || items.size === 0) return pickSome(random, items, Math.abs(count));
  if (-count > repeatsMax) refuse(errorRange);
  const picked = pickWithRepeats(random, items, -count);
  let bytes = 0;
  for (const name of picked) {
    bytes += name.length + (withValues ? items.get(name)!.value.length : 0);
    if (bytes > repeatsBytesMax) refuse(errorRange);
  }
  return picked;
}

/** `count` of `items`, of which any may come again. */
export function pickWithRepeats(random: Prng, items: Choice, count: number): ByteString[] {
  if (items.size === 0) return [];
  return Array.from({ length: count }, () => items.nameAt(random.below(items.size))!);
}
