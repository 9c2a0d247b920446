/** Expresses the change of a JSON document as commands on the paths that differ. */

import { type ByteString, byteString, equalBytes } from '../../../base/bytes.ts';
import { type Difference, differenceOf } from '../../../json/difference.ts';
import { PATH_BYTES_MAX } from '../../../json/path-parser.ts';
import {
  type Child,
  childrenOf,
  type JsonText,
  nameSpanOf,
  rootOf,
  textAt,
  typeAt,
} from '../../../json/spans.ts';
import { DOCUMENT_BYTES_MAX } from '../../../json/splices.ts';
import type { CommandName } from '../../../rows/feed-rows.ts';
import type { Argument, EffectWriter } from './effect-writer.ts';

/** A value up to this length is always recorded whole. */
const wholeBytesMax = 256;
/** So is one with more changes than this. */
const changesMax = 64;
/** In a longer document, only the innermost value that contains all changes is compared. */
const comparedWholeBytesMax = 2048;
/**
 * A change at or below such a name is recorded as a new value of its object. The implementations of JSONPath disagree about escapes, and
 * valkey-json takes a new name for a JSON Pointer, so that adding "user/role" would overwrite `user.role`.
 */
const ambiguousName = /[\\/~]/;
/** valkey-json cuts both strings of a `JSON.STRAPPEND` at this character. */
const nul = '\\u0000';

type Change = readonly [name: CommandName, path: ByteString, ...rest: readonly Argument[]];

/** What a comparison may still read. Beyond it, a value is recorded whole. */
interface Budget {
  bytes: number;
  /** It also keeps each recorded path within what one command may select and scan. */
  children: number;
}

/**
 * Returns true if the document is recorded whole. valkey-json then drops its expiry.
 * @param before undefined for a new document
 */
export function writeDocumentEffects(
  out: EffectWriter,
  key: ByteString,
  before: JsonText | undefined,
  after: JsonText,
): boolean {
  const isLong = before !== undefined && after.length > comparedWholeBytesMax;
  const part = isLong ? differenceOf(before, after, hasUsablePath) : { keys: [], before, after };
  let changes = changesOf(pathOf(part.keys), part.before, part.after, {
    bytes: 6 * DOCUMENT_BYTES_MAX,
    children: 50_000,
  });
  // A consumer applies one change at a time, so the document must also fit in between.
  if (changes.length > 1 && before!.length + addedBytesOf(changes) > DOCUMENT_BYTES_MAX)
    changes = [['JSON.SET', '$', after]];
  for (const [name, ...args] of changes) out.command(name, key, ...args);
  return changes.some(([name, path]) => name === 'JSON.SET' && path === '$');
}

function pathOf(keys: Difference['keys']): ByteString {
  return `$${keys.map((key) => `[${typeof key === 'number' ? key : byteString(key)}]`).join('')}`;
}

function hasUsablePath(keys: Difference['keys']): boolean {
  const path = pathOf(keys);
  return path.length <= PATH_BYTES_MAX && !ambiguousName.test(path);
}

/** Returns an upper bound. A path has room for the name of a new member. */
function addedBytesOf(changes: readonly Change[]): number {
  return changes
    .flat()
    .reduce<number>((sum, part) => sum + (typeof part === 'number' ? 0 : part.length + 1), 0);
}

function changesOf(
  path: ByteString,
  before: JsonText | undefined,
  after: JsonText,
  budget: Budget,
): readonly Change[] {
  if (before !== undefined && equalBytes(before, after)) return [];
  let changes: readonly Change[] | undefined;
  if (before !== undefined && after.length > wholeBytesMax && before[0] === after[0]) {
    const type = typeAt(after, rootOf(after));
    if (type === 'object') changes = memberChanges(path, before, after, budget);
    else if (type === 'array') changes = elementChanges(path, before, after, budget);
    else if (type === 'string') changes = stringChanges(path, before, after);
  }
  return changes?.every(([, own]) => own.length <= PATH_BYTES_MAX) ? changes : [['JSON.SET', path, after]];
}

function stringChanges(path: ByteString, before: JsonText, after: JsonText): Change[] | undefined {
  if (!equalBytes(before.subarray(0, -1), after.subarray(0, before.length - 1))) return undefined;
  const text = byteString(after);
  return text.includes(nul) ? undefined : [['JSON.STRAPPEND', path, `"${text.slice(before.length - 1)}`]];
}

/** Returns undefined beyond the budget. */
function childrenWithin(value: JsonText, budget: Budget): Child[] | undefined {
  budget.bytes -= value.length;
  if (budget.bytes < 0) return undefined;
  const children = childrenOf(value, rootOf(value))
    .take(budget.children + 1)
    .toArray();
  const fits = children.length <= budget.children;
  budget.children = fits ? budget.children - children.length : 0;
  return fits ? children : undefined;
}

function membersOf(object: JsonText, budget: Budget): Map<ByteString, JsonText> | undefined {
  const children = childrenWithin(object, budget);
  return (
    children &&
    new Map(children.map((child) => [byteString(textAt(object, nameSpanOf(child))), textAt(object, child)]))
  );
}

/** Additions come first, because Redis deletes a document that `JSON.DEL` has emptied. Returns undefined if the order has changed. */
function memberChanges(
  path: ByteString,
  before: JsonText,
  after: JsonText,
  budget: Budget,
): Change[] | undefined {
  const [old, members] = [membersOf(before, budget), membersOf(after, budget)];
  if (old === undefined || members === undefined) return undefined;
  const kept = old.keys().filter((name) => members.has(name));
  const changes: Change[] = [];
  for (const name of [...members.keys(), ...old.keys().filter((each) => !members.has(each))]) {
    if (name !== (kept.next().value ?? name)) return undefined;
    const value = members.get(name);
    const member = `${path}[${name}]`;
    const own =
      value === undefined ? [['JSON.DEL', member] as const] : changesOf(member, old.get(name), value, budget);
    if ((own.length > 0 && ambiguousName.test(name)) || changes.push(...own) > changesMax) return undefined;
  }
  return changes;
}

function elementChanges(
  path: ByteString,
  before: JsonText,
  after: JsonText,
  budget: Budget,
): Change[] | undefined {
  const elementsOf = (array: JsonText): JsonText[] | undefined =>
    childrenWithin(array, budget)?.map((child) => textAt(array, child));
  const [old, elements] = [elementsOf(before), elementsOf(after)];
  if (old === undefined || elements === undefined) return undefined;
  if (old.length === elements.length) {
    const changes: Change[] = [];
    for (const [at, element] of elements.entries())
      if (changes.push(...changesOf(`${path}[${at}]`, old[at], element, budget)) > changesMax)
        return undefined;
    return changes;
  }
  const shorter = Math.min(old.length, elements.length);
  let [head, tail] = [0, 0];
  while (head < shorter && equalBytes(old[head]!, elements[head]!)) head++;
  while (head + tail < shorter && equalBytes(old.at(-1 - tail)!, elements.at(-1 - tail)!)) tail++;
  const count = Math.abs(elements.length - old.length);
  if (head + tail < shorter) return undefined;
  if (elements.length < old.length) return [['JSON.DEL', `${path}[${head}:${head + count}]`]];
  return count > changesMax
    ? undefined
    : [['JSON.ARRINSERT', path, head, ...elements.slice(head, head + count)]];
}
