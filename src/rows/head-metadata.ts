/** The reserved values that a write puts into a collection's head row: series digests, and markers (`names.ts`). */

import { BYTES_EMPTY, type ByteString } from '../base/bytes.ts';
import { mergeVectors, prunedByHorizon, type Sibling } from '../causality/version-set.ts';
import { type CollectionWrite, isCollectionKind, originOf } from './collection-write.ts';
import type { NameSet } from './layout.ts';
import { isLoadMark } from './load-mark.ts';
import {
  ANCHOR_NAME,
  DELETED_NAME,
  EXPIRY_NAME,
  expiryValue,
  isSeriesName,
  KIND_CHUNKED,
  KIND_HASH,
  partsLetterOf,
} from './names.ts';
import type { Entry, NamedValue } from './part.ts';
import {
  deletedIn,
  deletedValue,
  digestValue,
  isSameDigest,
  type Parts,
  seriesIn,
  UNKNOWN_DIGEST,
} from './parts.ts';
import type { RowVersions, SiblingValue } from './siblings.ts';

function metadataSibling(
  write: CollectionWrite,
  name: ByteString,
  value: Uint8Array,
  expireAt = 0,
): Sibling<SiblingValue> {
  const { event, kind } = write;
  return { event, name, value: { kind, expireAt, value, origin: originOf(write) } };
}

/** Returns the series digests that differ from those among `siblings`, as head row entries. See `lastFieldExpiry` for the last parameters. */
export function digestsOf(
  write: CollectionWrite,
  siblings: RowVersions['siblings'],
  inHead: readonly Entry[],
  changed: NameSet,
): Sibling<SiblingValue>[] {
  const metadata: Sibling<SiblingValue>[] = [];
  const { parts } = write.layout;
  if (parts === undefined || !isCollectionKind(write.kind) || write.layout.isClosed) return metadata;
  const declared = seriesIn(siblings, write.kind);
  const expireAt = lastFieldExpiry(write, parts, inHead, changed);
  for (const [series, digest] of parts.series) {
    const name = partsLetterOf(write.kind) + series;
    const isSame = isSameDigest(declared.get(series), digest);
    if (isSame && siblings.find((sibling) => sibling.name === name)?.value.expireAt === expireAt) continue;
    const value = write.layout.mayLackParts ? UNKNOWN_DIGEST : digestValue(digest);
    metadata.push(metadataSibling(write, name, value, expireAt));
  }
  return metadata;
}

/**
 * Returns when the last field of a large hash expires, or 0 if one may stay. The digests get that expiry, so that the head
 * row alone shows when the key is gone. The header of an unfinished load must show its mark instead.
 * @param inHead the entries that the write adds to the head row
 * @param changed the names that it removes there
 */
function lastFieldExpiry(
  write: CollectionWrite,
  parts: Parts,
  inHead: readonly Entry[],
  changed: NameSet,
): number {
  if (write.kind !== KIND_HASH || write.layout.mayLackParts || isLoadMark(write.expireAt)) return 0;
  let last = parts.lastExpiry;
  if (last === Number.POSITIVE_INFINITY) return 0;
  for (const { value } of [
    ...inHead,
    ...write.layout.head.entries.filter(({ name }) => !changed.has(name)),
  ]) {
    const { expireAt } = value as NamedValue;
    if (expireAt === 0) return 0;
    last = Math.max(last, expireAt);
  }
  return last;
}

/** Returns the markers that changed, as head row entries. */
export function markersOf(write: CollectionWrite, seen: RowVersions): Sibling<SiblingValue>[] {
  const metadata: Sibling<SiblingValue>[] = [];
  // An existing expiry marker is always rewritten, because the latest one wins.
  const needsExpiryMarker = write.expireAt !== 0 || seen.siblings.some(({ name }) => name === EXPIRY_NAME);
  // After an expiry, write the marker even for an empty key: other replicas may still deliver expired
  // values.
  if (
    write.isWholeKeyChange &&
    ((needsExpiryMarker && isCollectionKind(write.kind)) || write.begunAt !== 0)
  ) {
    const lifetime = { expireAt: storedExpiryOf(write), begunAt: write.begunAt, offsetMs: write.offsetMs };
    metadata.push(metadataSibling(write, EXPIRY_NAME, expiryValue(lifetime)));
  }
  if (write.kind === KIND_CHUNKED && !write.layout.isAnchored)
    metadata.push(metadataSibling(write, ANCHOR_NAME, BYTES_EMPTY));
  const declared = seen.siblings.filter(({ name }) => isSeriesName(name ?? ''));
  if (declared.length > 0 && !declared.some((digest) => isRetained(write, digest))) {
    const deleted = deletedValue(prunedByHorizon(mergeVectors(deletedIn(seen), seen.vector), []));
    metadata.push(metadataSibling(write, DELETED_NAME, deleted));
  }
  return metadata;
}

/** Returns the key's expiry as the write stores it. */
export function storedExpiryOf(write: CollectionWrite): number {
  const { kind, expireAt, begunAt, offsetMs, event } = write;
  if (expireAt === 0 || !write.isWholeKeyChange || !(isCollectionKind(kind) || begunAt !== 0))
    return expireAt;
  // A value timestamped after the expiry time would outlive it, and timestamps follow the fastest clock.
  return Math.max(expireAt, event.time + 1 - offsetMs);
}

/** Returns true if the write removes a series from the head row. */
export function abandonsSeries(write: CollectionWrite, { siblings }: RowVersions): boolean {
  for (const sibling of siblings)
    if (isSeriesName(sibling.name ?? '') && !isRetained(write, sibling)) return true;
  return false;
}

function isRetained({ kind, layout }: CollectionWrite, { name, value }: Sibling<SiblingValue>): boolean {
  return value.kind === kind && layout.parts?.series.has(name!.slice(1)) === true;
}
