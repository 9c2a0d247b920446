/**
 * The commands that only add to a collection, in a way that merges with elements they have not seen. They may take a key
 * for empty when none of its replicas has answered. Any other command that looks at such a key fails, so a command that is
 * missing here is safe. See "Updates without a replica" in docs/internals/requests.md.
 */

import { isWord } from '../arguments.ts';

type Test = (args: readonly Uint8Array[]) => boolean;

const always: Test = () => true;

const conditions = ['NX', 'XX', 'GT', 'LT', 'INCR'];

/** For ZADD and GEOADD, whose only option that changes no effect is CH. */
const isUnconditional: Test = (args) => {
  const first = args.find((arg, at) => at >= 2 && !isWord(arg, 'CH'));
  return first === undefined || !conditions.some((word) => isWord(first, word));
};

/** For XADD. NOMKSTREAM and an explicit id are conditions on the old stream. Trimming removes only entries that it sees. */
const hasAutomaticId: Test = (args) => {
  const isAt = (at: number, ...words: readonly string[]): boolean =>
    at < args.length && words.some((word) => isWord(args[at]!, word));
  let at = 2;
  while (isAt(at, 'MAXLEN', 'MINID', 'LIMIT')) at += isAt(at + 1, '~', '=') ? 3 : 2;
  return isAt(at, '*');
};

const additions: ReadonlyMap<string, Test> = new Map([
  ['sadd', always],
  ['hset', always],
  ['hmset', always],
  ['lpush', always],
  ['rpush', always],
  ['zadd', isUnconditional],
  ['geoadd', isUnconditional],
  ['xadd', hasAutomaticId],
]);

/** Returns true if what a command writes to its only key does not depend on the key's old value. */
export function isAddition(fullName: string, args: readonly Uint8Array[]): boolean {
  return additions.get(fullName)?.(args) === true;
}
