/**
 * Tracks the keys for which the replication stream cannot simply be replayed.
 *
 * A key is *dirty* if its value in Dure is doubtful. It is then copied from the master, together with the master's
 * offset. The copy is *ahead* of the stream up to that offset: it already contains those commands, so they are
 * skipped. Any other key is *current*.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import { emptyFilter, fillFilter, mayContain } from '../../../engine/bloom-filter.ts';
import { type DatabaseKey, idOf, keyOfId } from '../database-key.ts';

interface DirtyKey extends DatabaseKey {
  /** The stream is applied to the key up to this offset. */
  readonly since: number;
  /** The earliest time for its copy. */
  dueAt: number;
}

export interface LedgerLimits {
  readonly dirtyBytesMax: number;
  readonly aheadBytesMax: number;
}

const dirtyBytesMax = 8 * 2 ** 20;
const aheadBytesMax = 16 * 2 ** 20;
/** An estimate of the memory of an entry, without its key. */
const entryBytes = 100;
const evictedKeysExpected = 4_000_000;

export class KeyLedger {
  readonly #limits: LedgerLimits;
  /** By id, in the order of `since`. */
  readonly #dirty = new Map<string, DirtyKey>();
  #dirtyBytes = 0;
  /** The offset of each key's copy, by id, oldest first. */
  readonly #ahead = new Map<string, number>();
  #aheadBytes = 0;
  /** A Bloom filter of keys that may be ahead, up to `offset` at most, but did not fit into `#ahead`. */
  #evicted: { readonly filter: Uint8Array; offset: number } | undefined;
  #offset: number;

  constructor(offset: number, limits: LedgerLimits = { dirtyBytesMax, aheadBytesMax }) {
    this.#offset = offset;
    this.#limits = limits;
  }

  /** The offset up to which the stream has been processed. */
  get offset(): number {
    return this.#offset;
  }

  /** The offset up to which Dure has the effects of the stream, for all keys. */
  get appliedOffset(): number {
    return this.#dirty.values().next().value?.since ?? this.#offset;
  }

  get hasDirtyKeys(): boolean {
    return this.#dirty.size > 0;
  }

  /** True if the stream must wait until dirty keys have been copied. */
  get isFull(): boolean {
    return this.#dirtyBytes > this.#limits.dirtyBytesMax;
  }

  isDirty(key: DatabaseKey): boolean {
    return this.#dirty.size > 0 && this.#dirty.has(idOf(key));
  }

  /** Returns the state of a key for the command that ends at `offset`. */
  stateOf(key: DatabaseKey, offset: number): 'current' | 'ahead' | 'dirty' {
    const evicted = this.#evicted;
    if (this.#dirty.size === 0 && this.#ahead.size === 0 && evicted === undefined) return 'current';
    const id = idOf(key);
    if (this.#dirty.has(id)) return 'dirty';
    const copiedAt = this.#ahead.get(id);
    if (copiedAt !== undefined) return offset <= copiedAt ? 'ahead' : 'current';
    const isUnsure =
      evicted !== undefined && offset <= evicted.offset && mayContain(evicted.filter, murmur3(id));
    return isUnsure ? 'dirty' : 'current';
  }

  /** @param dueAt the key is not copied before this time */
  markDirty({ database, key }: DatabaseKey, dueAt = 0): void {
    const id = idOf({ database, key });
    const known = this.#dirty.get(id);
    if (known !== undefined) {
      known.dueAt = Math.max(known.dueAt, dueAt);
      return;
    }
    this.#dropAhead(id);
    this.#dirty.set(id, { database, key, since: this.#offset, dueAt });
    this.#dirtyBytes += entryBytes + 2 * id.length;
  }

  /** Returns the oldest dirty keys that may be copied now. */
  dueKeys(now: number, countMax: number): DatabaseKey[] {
    const due: DatabaseKey[] = [];
    for (const key of this.#dirty.values()) if (key.dueAt <= now && due.push(key) === countMax) break;
    return due;
  }

  /** Records that a dirty key now has the value that it had at the master's `offset`. */
  markCopied(key: DatabaseKey, offset: number): void {
    const id = idOf(key);
    if (this.#dirty.delete(id)) this.#dirtyBytes -= entryBytes + 2 * id.length;
    if (offset <= this.#offset) return;
    this.#ahead.set(id, offset);
    this.#aheadBytes += entryBytes + id.length;
    if (this.#aheadBytes > this.#limits.aheadBytesMax) this.#evict();
  }

  /** Records that the stream has been processed up to `offset`. */
  advance(offset: number): void {
    this.#offset = offset;
    for (const [id, copiedAt] of this.#ahead) {
      if (copiedAt > offset) break;
      this.#dropAhead(id);
    }
    if (this.#evicted !== undefined && this.#evicted.offset <= offset) this.#evicted = undefined;
  }

  /** Records that a database, or all, was flushed. That deleted the copies, so later commands apply to their keys. */
  flush(database: number | undefined): void {
    const prefix = database === undefined ? '' : idOf({ database, key: '' });
    for (const id of this.#ahead.keys()) if (id.startsWith(prefix)) this.#dropAhead(id);
  }

  /**
   * Makes the keys that are ahead dirty, because a failover may have lost the history that their copies came from.
   * Returns false if some of these keys are no longer known.
   */
  distrustCopies(): boolean {
    for (const id of this.#ahead.keys()) this.markDirty(keyOfId(id));
    return this.#evicted === undefined;
  }

  #dropAhead(id: string): void {
    if (this.#ahead.delete(id)) this.#aheadBytes -= entryBytes + id.length;
  }

  /** Moves the older copies into the filter. A command on one of them then costs another copy. */
  #evict(): void {
    this.#evicted ??= { filter: emptyFilter(evictedKeysExpected), offset: 0 };
    for (const [id, copiedAt] of this.#ahead) {
      if (2 * this.#aheadBytes <= this.#limits.aheadBytesMax) break;
      fillFilter(this.#evicted.filter, [murmur3(id)], 0, 1);
      this.#evicted.offset = Math.max(this.#evicted.offset, copiedAt);
      this.#dropAhead(id);
    }
  }
}
