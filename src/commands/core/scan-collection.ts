/**
 * HSCAN, SSCAN and ZSCAN: a collection in pages. The cursor is a place in the order of the hashes of the names, so whatever is there from
 * the first page to the last is met, however the collection changes meanwhile.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { matchesAll, matchesGlob } from '../../base/glob.ts';
import { murmur3 } from '../../base/murmur3.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection, NamedValue } from '../../rows/collection.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from './arguments.ts';
import { expectKind, readingAny } from './collections.ts';
import type { Call, Handler } from './command.ts';
import { encodingOf } from './encodings.ts';
import { errorReply } from './error-replies.ts';

const errorCursor = errorReply('ERR invalid cursor');
const countDefault = 10;
/** What Redis would keep so is one page there, whatever the cursor. */
const packed: ReadonlySet<string> = new Set(['listpack', 'intset']);

/** Any unsigned number of 64 bits, and nothing for 0, as in Redis. One that was never given out here may lie behind the last page. */
function cursorOf(bytes: Uint8Array): number {
  const text = byteString(bytes);
  return /^(\+?\d{1,20})?$/.test(text) && BigInt(text) < 2n ** 64n ? Number(text) : refuse(errorCursor);
}

/** What follows key and cursor: a pattern, a number, and a word of its own that a command may know. */
function optionsOf(args: readonly Uint8Array[], word: string | undefined) {
  let pattern: ByteString = '*';
  let count = countDefault;
  let hasWord = false;
  for (let at = 3; at < args.length; at++) {
    const value = args[at + 1];
    if (word !== undefined && isWord(args[at]!, word)) hasWord = true;
    else if (value === undefined) syntaxError();
    else if (isWord(args[at]!, 'COUNT')) {
      count = clampedIntegerOf(value);
      if (count < 1) syntaxError();
      at++;
    } else if (isWord(args[at]!, 'MATCH')) {
      pattern = byteString(value);
      at++;
    } else syntaxError();
  }
  return { pattern, count, hasWord };
}

/** What is answered of a name; `isBrief` where the client gave the word. */
type Show = (name: ByteString, value: NamedValue, isBrief: boolean) => readonly RespValue[];

/**
 * The command that scans collections of one kind.
 * @param word of the command: NOVALUES
 */
export function scanning(kind: number, show: Show, word?: string): Handler {
  return readingAny((call, collection) => page(call, collection!, kind, show, word));
}

function page({ args }: Call, collection: Collection, kind: number, show: Show, word?: string): RespValue {
  const cursor = cursorOf(args[2]!);
  expectKind(collection, kind);
  // Nobody looks at the options then, as in Redis.
  if (collection.kind === 0) return [bytesOf('0'), []];
  const { pattern, count, hasWord } = optionsOf(args, word);
  let names: readonly ByteString[] = [];
  let next = 0;
  if (!packed.has(encodingOf(collection))) {
    const { byHash, size } = collection;
    const from = byHash.placeOf(byHash.find(({ name }) => murmur3(name) < cursor));
    const placeAt = (at: number): number => murmur3(byHash.at(at)!.name);
    let end = Math.min(from + count, size);
    // A page ends between two places, never between two names at one.
    while (end > from && end < size && placeAt(end) === placeAt(end - 1)) end++;
    next = end < size ? placeAt(end) : 0;
    names = byHash.slice(from, end).map(({ name }) => name);
  } else names = collection.names();
  const isAll = matchesAll(pattern);
  const shown: RespValue[] = [];
  for (const name of names) {
    if (isAll || matchesGlob(pattern, name)) shown.push(...show(name, collection.get(name)!, hasWord));
  }
  return [bytesOf(String(next)), shown];
}
