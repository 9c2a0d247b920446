/** Expresses the change of a JSON document as commands on the paths that differ. */

import { type ByteString, byteString, equalBytes } from '../../../base/bytes.ts';
import { childrenOf, type JsonText, nameSpanOf, rootOf, textAt, typeAt } from '../../../json/spans.ts';
import type { CommandName } from '../../../rows/feed-rows.ts';
import type { Argument, EffectWriter } from './effect-writer.ts';

/** A value up to this length is always recorded whole. */
const wholeBytesMax = 256;
/** So is one with more changes than this. */
const changesMax = 64;

type Change = readonly [name: CommandName, path: ByteString, ...rest: readonly Argument[]];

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
  const changes = changesOf('$', before, after);
  for (const [name, ...args] of changes) out.command(name, key, ...args);
  return changes.some(([name, path]) => name === 'JSON.SET' && path === '$');
}

function changesOf(path: ByteString, before: JsonText | undefined, after: JsonText): readonly Change[] {
  if (before !== undefined && equalBytes(before, after)) return [];
  let changes: readonly Change[] | undefined;
  if (before !== undefined && after.length > wholeBytesMax && before[0] === after[0]) {
    const type = typeAt(after, rootOf(after));
    if (type === 'object') changes = memberChanges(path, before, after);
    else if (type === 'array') changes = elementChanges(path, before, after);
    else if (type === 'string' && equalBytes(before.subarray(0, -1), after.subarray(0, before.length - 1)))
      changes = [['JSON.STRAPPEND', path, `"${byteString(after, before.length - 1)}`]];
  }
  return changes ?? [['JSON.SET', path, after]];
}

function membersOf(object: JsonText): Map<ByteString, JsonText> {
  return new Map(
    childrenOf(object, rootOf(object)).map((child) => [
      byteString(textAt(object, nameSpanOf(child))),
      textAt(object, child),
    ]),
  );
}

/** Additions come first, because Redis deletes a document that `JSON.DEL` has emptied. Returns undefined if the order has changed. */
function memberChanges(path: ByteString, before: JsonText, after: JsonText): Change[] | undefined {
  const [old, members] = [membersOf(before), membersOf(after)];
  const kept = old.keys().filter((name) => members.has(name));
  const changes: Change[] = [];
  for (const name of [...members.keys(), ...old.keys().filter((each) => !members.has(each))]) {
    if (name !== (kept.next().value ?? name)) return undefined;
    const value = members.get(name);
    const member = `${path}[${name}]`;
    const own =
      value === undefined ? [['JSON.DEL', member] as const] : changesOf(member, old.get(name), value);
    // The implementations of JSONPath disagree about escapes in names.
    if ((own.length > 0 && name.includes('\\')) || changes.push(...own) > changesMax) return undefined;
  }
  return changes;
}

function elementChanges(path: ByteString, before: JsonText, after: JsonText): Change[] | undefined {
  const elementsOf = (array: JsonText): JsonText[] =>
    Array.from(childrenOf(array, rootOf(array)), (child) => textAt(array, child));
  const [old, elements] = [elementsOf(before), elementsOf(after)];
  if (old.length === elements.length) {
    const changes: Change[] = [];
    for (const [at, element] of elements.entries())
      if (changes.push(...changesOf(`${path}[${at}]`, old[at], element)) > changesMax) return undefined;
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
