/** The facts that are fixed for one write of a collection, and the values that they give its entries. */

import type { HlcReading } from '../causality/hlc.ts';
import type { Sibling, WriteEvent } from '../causality/version-set.ts';
import { fullNameOf } from './abbreviations.ts';
import type { RowKey } from './key.ts';
import type { Layout } from './layout.ts';
import { KIND_HASH, kindOfName, letterOf } from './names.ts';
import type { Entry, NamedValue } from './part.ts';
import { KIND_STRING } from './row.ts';
import type { SiblingValue } from './siblings.ts';
import type { Prune } from './splice.ts';
import type { Visibility } from './visibility.ts';

export interface CollectionWrite {
  /** Of the head row. */
  readonly rowKey: RowKey;
  readonly event: WriteEvent;
  readonly prune: Prune;
  readonly layout: Layout;
  /** The kind and the lifetime after the write. See `Lifetime`. */
  readonly kind: number;
  readonly expireAt: number;
  readonly begunAt: number;
  readonly offsetMs: number;
  /** See `UndoLog.isWholeKeyChange`. */
  readonly isWholeKeyChange: boolean;
  /** The wall-clock time by which fields count as expired. */
  readonly wall: number;
  readonly visibility: Visibility;
  /** True if the key did not exist before the write. */
  readonly wasMissing: boolean;
  /** Every value in the version set that was read is a visible entry; none is dead or metadata. */
  readonly isAllVisible: boolean;
}

export function isCollectionKind(kind: number): boolean {
  return kind !== 0 && kind !== KIND_STRING;
}

/** Returns true for a field with an expiry of its own that has passed, and for a digest whose fields all have one. */
export function hasExpired({ name, value: { expireAt } }: Sibling<SiblingValue>, wall: number): boolean {
  return expireAt !== 0 && expireAt <= wall && kindOfName(name) === KIND_HASH;
}

export function siblingOf(write: CollectionWrite, entry: Entry): Sibling<SiblingValue> {
  const { value: bytes, expireAt, origin = originOf(write), counter } = entry.value as NamedValue;
  const { kind, event } = write;
  return {
    event,
    name: letterOf(kind) + fullNameOf(entry),
    value: { kind, expireAt, value: bytes, origin, counter },
  };
}

/**
 * Returns the origin for a value added to a live collection, so that it expires with the collection.
 * Timestamps can run ahead of the wall clock, so the origin is capped at the collection's last live moment.
 */
export function originOf(write: CollectionWrite): HlcReading | undefined {
  const endsAt = write.expireAt + write.offsetMs;
  if (write.expireAt === 0 || write.event.time < endsAt || write.isWholeKeyChange) return undefined;
  return { time: Math.max(endsAt - 1, write.begunAt), logical: 0 };
}
