/** Expresses the changes of a collection since a savepoint as commands. */

import type { ByteString } from '../../../base/bytes.ts';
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
import type { Argument, EffectWriter } from './effect-writer.ts';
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
export function writeCollectionEffects(out: EffectWriter, key: ByteString, before: Savepoint): void {
  const { collection } = before;
  const { kind } = collection;
  if (collection.changes <= before.changes) return;
  const { isCleared, elements } = collection.changesSince(before.changes);
  const isNew = isCleared || kind !== before.kind;
  // A consumer may still hold a value that has expired, even if no row is left of it here.
  if (isNew) out.command('DEL', key);
  if (kind === 0) return;
  const changes = isNew ? additionsAmong(elements) : elements;
  let mayHaveLostExpiry = false;
  if (kind === KIND_LIST) writeListEffects(out, key, collection, changes);
  else if (kind === KIND_STREAM) writeStreamEffects(out, key, collection, changes, isNew);
  else if (kind === KIND_CHUNKED) writeChunkEffects(out, key, collection, changes);
  else if (kind === KIND_HASH) writeHashEffects(out, key, collection, changes);
  else if (kind === KIND_JSON)
    for (const { before: old } of changes)
      mayHaveLostExpiry = writeDocumentEffects(
        out,
        key,
        old && collection.valueOfEntry(old).value,
        documentOf(collection)!,
      );
  else writeMemberEffects(out, key, collection, changes);
  const expireAt = visibleExpiry(collection.expireAt);
  const isChanged = expireAt !== (isNew ? 0 : visibleExpiry(before.expireAt));
  if (isChanged || (mayHaveLostExpiry && expireAt !== 0)) out.expiry(key, expireAt);
}

function additionsAmong(changes: readonly ElementChange[]): ElementChange[] {
  return changes.flatMap((change) => (change.after === undefined ? [] : { ...change, before: undefined }));
}

/** A collection that is being loaded has a mark in place of its expiry. */
function visibleExpiry(expireAt: number): number {
  return isLoadMark(expireAt) ? 0 : expireAt;
}

function removedAmong(collection: Collection, changes: readonly ElementChange[]): ByteString[] {
  return changes.flatMap(({ before, after }) => (after === undefined ? collection.nameOf(before!) : []));
}

/** Additions come first in all types, so that the key is never empty in between. */
function writeMemberEffects(
  out: EffectWriter,
  key: ByteString,
  set: Collection,
  changes: readonly ElementChange[],
): void {
  const isSorted = set.kind === KIND_SORTED_SET;
  const added: Argument[] = [];
  for (const { after } of changes) {
    if (after === undefined) continue;
    if (isSorted) added.push(formatDouble(scoreOfEntry(after)));
    added.push(set.nameOf(after));
  }
  out.commands(isSorted ? 'ZADD' : 'SADD', key, added);
  out.commands(isSorted ? 'ZREM' : 'SREM', key, removedAmong(set, changes));
}

function writeHashEffects(
  out: EffectWriter,
  key: ByteString,
  hash: Collection,
  changes: readonly ElementChange[],
): void {
  const pairs: Argument[] = [];
  const expiries: [field: ByteString, expireAt: number][] = [];
  for (const { before, after } of changes) {
    if (after === undefined) continue;
    const field = hash.nameOf(after);
    const { value, expireAt, origin } = hash.valueOfEntry(after);
    // Only a change of the expiry alone keeps the origin of a value.
    const isValueKept = before !== undefined && origin !== undefined;
    // HSET also removes an expiry. HPERSIST would not do: a Redis 8 replica ignores it once the former expiry has passed there.
    if (!isValueKept || expireAt === 0) pairs.push(field, value);
    if (expireAt !== 0) expiries.push([field, expireAt]);
  }
  out.commands('HSET', key, pairs);
  for (const [field, expireAt] of expiries) out.command('HPEXPIREAT', key, expireAt, 'FIELDS', 1, field);
  out.commands('HDEL', key, removedAmong(hash, changes));
}

/** Records the expired fields that the last write of a hash has removed from its rows. No command has caused that. */
export function writeExpiredFields(out: EffectWriter, key: ByteString, hash: Collection): void {
  if (hash.kind === 0) out.command('DEL', key);
  else if (hash.kind === KIND_HASH)
    out.commands(
      'HDEL',
      key,
      hash.expiredNames.filter((field) => hash.entryOf(field) === undefined),
    );
}
