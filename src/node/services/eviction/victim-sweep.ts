/**
 * Finds the keys to evict. See "Choosing keys" in docs/internals/eviction.md.
 *
 * A cursor cycles through the row headers. Each evictable key gets a rank under the policy, and a random sample of the
 * ranks of about one pass gives the threshold below which a key is a victim. The threshold is not that of the page,
 * because neighboring keys of one slot may all be hot. On its way, the sweep frees expired, flushed and collectable rows.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage, StorageEntry } from '../../../ports/storage.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { isFeedRowKey } from '../../../rows/feed-rows.ts';
import { isHeadKey, type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import { isCollectionKind } from '../../../rows/names.ts';
import {
  isTombstone,
  KIND_STRING,
  KIND_TOMBSTONE,
  type Row,
  rowExpireAt,
  rowKind,
  rowTime,
  rowTimestamp,
  type Timestamp,
} from '../../../rows/row.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { isSoleMember } from '../../cluster/topology/sole-member.ts';
import { ACCESS_TICK_MS } from '../../execution/capacity/access-table.ts';
import { EXPIRED_UNDER_PRESSURE_MS } from '../../repair/tombstones/sweep.ts';
import type { EvictionContext } from './dependencies.ts';
import { mayDropRow } from './droppable-rows.ts';
import { SweepCursor } from './sweep-cursor.ts';

const sampleSize = 256;
/**
 * The share of the sampled ranks that lie below the threshold. A lower one is more exact, and reads more rows. It matters
 * more under LFU, where evicting a key also discards its count.
 */
const victimShare = 1 / 2;
const victimShareByFrequency = 1 / 3;
/** Above every time in milliseconds. */
const timeSpan = 2 ** 43;
const expiredRank = -1;
/** If this share of a page's values was dead, the next pages are likely to make room without eviction. */
const deadShareMin = 1 / 16;

export interface Victim {
  readonly rowKey: RowKey;
  /** The header of its row when the sweep passed it. */
  readonly header: Row;
  /** The lowest rank is evicted first. */
  readonly rank: number;
  readonly bytes: number;
  /** The bytes of its part rows, if it is a large collection. */
  partBytes: number;
}

/** Returns a victim that only the expiry of its collection makes one. Its parts already count as garbage. */
export function expiredVictim(rowKey: RowKey, header: Row): Victim {
  return { rowKey, header, rank: expiredRank, bytes: 0, partBytes: 0 };
}

export function isExpiredVictim({ rank }: Victim): boolean {
  return rank === expiredRank;
}

/** What a page held. */
export interface SweptPage {
  /** The expired and flushed values that the next write batch frees. */
  readonly valuesFreed: number;
  readonly tombstonesFreed: number;
  /** True if it had values of a slot of which this node is not yet, or no longer, a replica. */
  readonly hasMovingRows: boolean;
  readonly endsPass: boolean;
}

export interface SweepDependencies {
  readonly context: EvictionContext;
  readonly storage: Pick<Storage, 'range'>;
  readonly policies: Policies;
  readonly random: Random;
  /** See `KeyEvents.needsExpiredRows`. */
  readonly needsExpiredRows: () => boolean;
  /** Receives the row headers of every page. */
  readonly onSwept: (entries: readonly StorageEntry[]) => void;
}

export class VictimSweep {
  /** The recent share of tombstones among the rows. */
  tombstoneShare = 0;
  /** The number of evictable keys in the last pass. */
  keysOfLastPass = 0;
  readonly #context: EvictionContext;
  readonly #storage: Pick<Storage, 'range'>;
  readonly #policies: Policies;
  readonly #random: Random;
  readonly #deps: SweepDependencies;
  readonly #cursor: SweepCursor;
  isReading = false;
  #keysOfPass = 0;
  #victimsOfPass = 0;
  #sample: number[] = [];
  /** Best last. */
  #victims: Victim[] = [];
  /** The last key of the previous page, whose parts may continue on the next. */
  #open: Victim | undefined = undefined;

  constructor(deps: SweepDependencies) {
    const { context, storage, policies, random } = deps;
    this.#deps = deps;
    this.#context = context;
    this.#storage = storage;
    this.#policies = policies;
    this.#random = random;
    this.#cursor = new SweepCursor(random);
  }

  /** Forgets all ranks, because a policy has changed. */
  reset(): void {
    this.#sample = [];
    this.#victims = [];
    this.#open = undefined;
  }

  /** Returns the best victim that has not been accessed since it was ranked. */
  take(mustBeExpired: boolean): Victim | undefined {
    for (let victim = this.#victims.at(-1); victim !== undefined; victim = this.#victims.at(-1)) {
      if (mustBeExpired && !isExpiredVictim(victim)) return undefined;
      this.#victims.pop();
      const isRanked = this.#context.accesses.isShared && !isExpiredVictim(victim);
      if (!isRanked || this.#rankOf(victim.rowKey, victim.header) <= victim.rank + ACCESS_TICK_MS)
        return victim;
    }
    return undefined;
  }

  /** Reads the next page, whose victims replace those that are left. */
  next(done: (page: SweptPage | undefined) => void): void {
    this.isReading = true;
    this.#storage.range(this.#cursor.query, (error, entries) => {
      this.isReading = false;
      done(error === undefined ? this.#examine(entries) : undefined);
    });
  }

  #examine(entries: readonly StorageEntry[]): SweptPage {
    const { replica, plans, links, now, wall } = this.#context;
    const ended = this.#cursor.advance(entries);
    const endsPass = ended === 'pass';
    const mayExpire = links.isClockConfirmed(now(), wall()) && !this.#deps.needsExpiredRows();
    const expiredBefore = mayExpire ? wall() - EXPIRED_UNDER_PRESSURE_MS : 0;
    const tombstones: StorageEntry[] = [];
    const deadValues: StorageEntry[] = [];
    const ranked: Victim[] = this.#open === undefined ? [] : [this.#open];
    let hasMovingRows = false;
    for (const entry of entries) {
      const { key, value } = entry;
      if (isHeadKey(key)) this.#open = undefined;
      const expireAt = rowExpireAt(value);
      const isExpired = expireAt !== 0 && expireAt < expiredBefore;
      if (isTombstone(value)) tombstones.push(entry);
      else if (replica.isGone(key, value) || (isExpired && rowKind(value) === KIND_STRING))
        deadValues.push(entry);
      else if (!plans.of(rowKeySlot(key)).selfIsReplica) hasMovingRows = true;
      else if (isHeadKey(key)) {
        this.#open = this.#victimOf(entry, isExpired && isCollectionKind(rowKind(value)));
        if (this.#open !== undefined) ranked.push(this.#open);
      } else if (this.#open !== undefined && key.startsWith(this.#open.rowKey))
        this.#open.partBytes += replica.size.bytesOfEntry(entry);
    }
    if (ended !== 'page') this.#open = undefined;
    else if (this.#open !== undefined) ranked.pop();
    this.#deps.onSwept(entries);
    this.tombstoneShare += (tombstones.length / Math.max(1, entries.length) - this.tombstoneShare) / 8;
    const valuesFreed = replica.cleaner.cleanUp(deadValues, expiredBefore);
    this.#choose(ranked, valuesFreed > (entries.length - tombstones.length) * deadShareMin, endsPass);
    return { valuesFreed, tombstonesFreed: this.#collect(tombstones), hasMovingRows, endsPass };
  }

  /** Returns the key as a possible victim, or undefined if it must stay. */
  #victimOf(entry: StorageEntry, isExpired: boolean): Victim | undefined {
    const { capacity, replica } = this.#context;
    const { key: rowKey, value: header } = entry;
    const isVolatileOnly = capacity.limit.policy.startsWith('volatile');
    const isEvictable = this.#mayEvict(rowKey) && !(isVolatileOnly && rowExpireAt(header) === 0);
    if (!isEvictable && !isExpired) return undefined;
    const rank = isExpired ? expiredRank : this.#rankOf(rowKey, header);
    if (isEvictable) this.#addToSample(rank);
    return { rowKey, header, rank, bytes: replica.size.bytesOfEntry(entry), partBytes: 0 };
  }

  #mayEvict(rowKey: RowKey): boolean {
    const { evicts, limit } = this.#context.capacity;
    const policies = this.#policies;
    if (!evicts || isFeedRowKey(rowKey)) return false;
    // A request id may belong to a write of any key.
    if (isInternalKey(rowKey, 2)) return !policies.hasProtectedPrefix && limit.policy.startsWith('allkeys');
    return !policies.hasProtectedPrefix || policies.mayEvict(rowKeyUserKey(rowKey));
  }

  #rankOf(rowKey: RowKey, header: Row): number {
    const { accesses, capacity } = this.#context;
    if (capacity.limit.policy === 'volatile-ttl') return rowExpireAt(header);
    if (!accesses.isShared) return this.#random.u32();
    const { ageMs, frequency } = accesses.withWrite(accesses.of(murmur3(rowKey)), rowTime(header));
    return (accesses.countsFrequency ? frequency * timeSpan : 0) + accesses.now - ageMs;
  }

  #addToSample(rank: number): void {
    const keys = Math.max(sampleSize, this.keysOfLastPass, ++this.#keysOfPass);
    // Sampling at twice the rate of a uniform sample lets the threshold follow the ranks, which rise with time.
    const at = this.#random.u32() % Math.max(sampleSize, keys >>> 1);
    if (this.#sample.length < sampleSize) this.#sample.push(rank);
    else if (at < sampleSize) this.#sample[at] = rank;
  }

  #choose(ranked: readonly Victim[], onlyExpired: boolean, endsPass: boolean): void {
    const sorted = Float64Array.from(this.#sample).sort();
    const share = this.#context.accesses.countsFrequency ? victimShareByFrequency : victimShare;
    const threshold = onlyExpired ? expiredRank : (sorted[Math.floor(sorted.length * share)] ?? 0);
    this.#victims = ranked.filter(({ rank }) => rank <= threshold).sort((a, b) => b.rank - a.rank);
    this.#victimsOfPass += this.#victims.length;
    if (!endsPass) return;
    // In a small store the sample spans many passes, and its keys may all be gone.
    if (this.#victimsOfPass === 0 || this.#keysOfPass <= sampleSize) this.#sample = [];
    this.keysOfLastPass = this.#keysOfPass;
    this.#keysOfPass = this.#victimsOfPass = 0;
  }

  /** Removes the tombstones that are no longer needed. A sole member needs none for a key that it may evict. */
  #collect(tombstones: readonly StorageEntry[]): number {
    const { replica, capacity } = this.#context;
    if (!capacity.evicts || !isSoleMember(this.#context)) return replica.cleaner.cleanUp(tombstones, 0);
    const unneeded: { key: RowKey; timestamp: Timestamp }[] = [];
    const others: StorageEntry[] = [];
    for (const entry of tombstones) {
      const { key, value } = entry;
      if (rowKind(value) === KIND_TOMBSTONE && this.#mayEvict(key) && mayDropRow(this.#context, key))
        unneeded.push({ key, timestamp: rowTimestamp(value) });
      else others.push(entry);
    }
    return replica.cleaner.dropRows(unneeded, undefined) + replica.cleaner.cleanUp(others, 0);
  }
}
