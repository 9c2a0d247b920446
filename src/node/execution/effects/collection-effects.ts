/** Expresses the changes of a collection since a savepoint as commands. */

import type { ByteString } from '../../../base/bytes.ts';
import { filterInSteps, forEachInSteps, mapInSteps, runToEnd, type Steps } from '../../../base/steps.ts';
import { formatDouble } from '../../../resp/number.ts';
import type { Collection, ElementChange } from '../../../rows/collection.ts';
import { documentOf } from '../../../rows/document.ts';
import { scoreOfEntry } from '../../../rows/entry-index.ts';
import { isLoadMark } from '../../../rows/load-mark.ts';
import {
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_LIST,
  KIND_SORTED_SET,
  KIND_STREAM,
} from '../../../rows/names.ts';
import { writeDocumentEffects } from './document-effects.ts';
import type { EffectWriter } from './effect-writer.ts';
import { writeListEffects } from './list-effects.ts';
import { writeStreamEffects } from './stream-effects.ts';
import { writeChunkEffects } from './string-effects.ts';

/** A collection as it was before a command. */
export interface Savepoint {
  readonly collection: Collection;
  readonly changes: number;
  readonly kind: number;
  readonly expireAt: number;
}

export function savepointOf(collection: Collection): Savepoint {
  return { collection, changes: collection.changes, kind: collection.kind, expireAt: collection.expireAt };
}

/** @throws as `Collection.get` */
export function* writeCollectionEffects(out: EffectWriter, key: ByteString, before: Savepoint): Steps<void> {
  const { collection } = before;
  const { kind } = collection;
  if (collection.changes <= before.changes) return;
  const { isCleared, elements } = yield* collection.changesSince(before.changes);
  const isNew = isCleared || kind !== before.kind;
  // A consumer may still hold a value that has expired, even if no row is left of it here.
  if (isNew) out.command('DEL', key);
  if (kind === 0) return;
  const changes = isNew ? yield* additionsAmong(elements) : elements;
  let mayHaveLostExpiry = false;
  if (kind === KIND_LIST) yield* writeListEffects(out, key, collection, changes);
  else if (kind === KIND_STREAM) yield* writeStreamEffects(out, key, collection, changes, isNew);
  else if (kind === KIND_CHUNKED) yield* writeChunkEffects(out, key, collection, changes);
  else if (kind === KIND_HASH) yield* writeHashEffects(out, key, collection, changes);
  else if (kind === KIND_JSON)
    for (const { before: old } of changes)
      mayHaveLostExpiry = writeDocumentEffects(
        out,
        key,
        old && collection.valueOfEntry(old).value,
        documentOf(collection)!,
      );
  else yield* writeMemberEffects(out, key, collection, changes);
  const expireAt = visibleExpiry(collection.expireAt);
  const isChanged = expireAt !== (isNew ? 0 : visibleExpiry(before.expireAt));
  if (isChanged || (mayHaveLostExpiry && expireAt !== 0)) out.expiry(key, expireAt);
}

function* additionsAmong(changes: readonly ElementChange[]): Steps<ElementChange[]> {
  const present = yield* filterInSteps(changes, ({ after }) => after !== undefined);
  return yield* mapInSteps(present, (change) => (change.before ? { ...change, before: undefined } : change));
}

/** A collection that is being loaded has a mark in place of its expiry. */
function visibleExpiry(expireAt: number): number {
  return isLoadMark(expireAt) ? 0 : expireAt;
}

function removedName(collection: Collection, { before, after }: ElementChange): [ByteString] | undefined {
  return after === undefined ? [collection.nameOf(before!)] : undefined;
}

/** Additions come first in all types, so that the key is never empty in between. */
function* writeMemberEffects(
  out: EffectWriter,
  key: ByteString,
  set: Collection,
  changes: readonly ElementChange[],
): Steps<void> {
  const isSorted = set.kind === KIND_SORTED_SET;
  yield* out.commands(isSorted ? 'ZADD' : 'SADD', key, changes, ({ after }) => {
    if (after === undefined) return undefined;
    return isSorted ? [formatDouble(scoreOfEntry(after)), set.nameOf(after)] : [set.nameOf(after)];
  });
  yield* out.commands(isSorted ? 'ZREM' : 'SREM', key, changes, (change) => removedName(set, change));
}

function* writeHashEffects(
  out: EffectWriter,
  key: ByteString,
  hash: Collection,
  changes: readonly ElementChange[],
): Steps<void> {
  const expiries: [field: ByteString, expireAt: number][] = [];
  yield* out.commands('HSET', key, changes, ({ before, after }) => {
    if (after === undefined) return undefined;
    const field = hash.nameOf(after);
    const { value, expireAt, origin } = hash.valueOfEntry(after);
    if (expireAt !== 0) expiries.push([field, expireAt]);
    // Only a change of the expiry alone keeps the origin of a value.
    const isValueKept = before !== undefined && origin !== undefined;
    // HSET also removes an expiry. HPERSIST would not do: a Redis 8 replica ignores it once the former expiry has passed there.
    return !isValueKept || expireAt === 0 ? [field, value] : undefined;
  });
  yield* forEachInSteps(expiries, ([field, at]) => out.command('HPEXPIREAT', key, at, 'FIELDS', 1, field));
  yield* out.commands('HDEL', key, changes, (change) => removedName(hash, change));
}

/** Records the expired fields that the last write of a hash has removed from its rows. No command has caused that. */
export function writeExpiredFields(out: EffectWriter, key: ByteString, hash: Collection): void {
  if (hash.kind === 0) out.command('DEL', key);
  else if (hash.kind === KIND_HASH)
    runToEnd(
      out.commands('HDEL', key, hash.expiredNames, (field) => (hash.entryOf(field) ? undefined : [field])),
    );
}
