/**
 * Carries out evictions, as replicated deletes. See "Evicting a key" in docs/internals/eviction.md.
 *
 * A string gets a tombstone that supersedes only the evicted version, and so needs no quorum. Collections, siblings and
 * linearizable keys are deleted by a transaction.
 */

import { type ByteReader, type ByteString, bytesOf } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, isSiblingsPolicy, type Policy, quorumOf } from '../../../policy/policy.ts';
import { reachableNodes } from '../../../quorum/plan.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { evictionTombstone } from '../../../rows/eviction-tombstone.ts';
import { isHeadKey, isRowKey, type RowKey, rowKeySlot, rowKeyUserKey } from '../../../rows/key.ts';
import { KIND_HASH } from '../../../rows/names.ts';
import {
  compareRowTimestamp,
  isTombstone,
  KIND_STRING,
  type Row,
  rowKind,
  rowTimestamp,
  TIMESTAMP_BYTES,
  type Timestamp,
  timestampTime,
} from '../../../rows/row.ts';
import { declaredExpiryOf, firstFieldExpiryOf } from '../../../rows/row-summary.ts';
import { isDerivedTimestamp } from '../../../rows/siblings.ts';
import { EVICT } from '../../../wire/eviction-messages.ts';
import { writeFamilyHeader } from '../../../wire/messages.ts';
import type { RequestOptions } from '../../api/api.ts';
import { isTooFarAhead, observeRow } from '../../cluster/identity/timestamps.ts';
import type { Policies } from '../../cluster/policies/policies.ts';
import { EVICT_KEY_NAME, evictKeyArguments } from '../../execution/transactions/evict-key.ts';
import { readableRowOf } from '../../repair/tombstones/expiry-schedule.ts';
import type { Updates } from '../../requests/updates.ts';
import { backgroundConcurrency } from '../../runtime/in-flight-requests.ts';
import type { EvictionContext } from './dependencies.ts';
import { mayDropRow } from './droppable-rows.ts';
import { isExpiredVictim, type Victim } from './victim-sweep.ts';

const transactionsMax = 512;
/** The parts of an evicted collection count as freed for at most this many milliseconds before the delete is stored here. */
const partsAwaitedMs = 2000;

interface AwaitedParts {
  readonly bytes: number;
  readonly since: number;
}

export interface EvictionsDependencies {
  readonly context: EvictionContext;
  readonly policies: Policies;
  readonly updates: Pick<Updates, 'update'>;
  /** Publishes the `evicted` event. */
  readonly notify: (key: ByteString) => void;
  readonly wake: () => void;
}

export class Evictions {
  /** The keys that this node has reported as evicted. Each eviction is counted by one node. */
  count = 0;
  readonly #deps: EvictionsDependencies;
  readonly #context: EvictionContext;
  /** The keys whose eviction has begun, but is not visible in the replica. */
  readonly #pending: Set<RowKey> = new Set();
  #transactions = 0;
  /** A transaction has failed since the last tick. The next may fail at once too, so it waits for a tick. */
  #hasFailed = false;
  /** The bytes that evictions in progress will free, beyond `DataSize.reservedBytes`. */
  pendingBytes = 0;
  /** The evicted collections whose parts do not count as garbage yet, by head row, oldest first. */
  readonly #awaited: Map<RowKey, AwaitedParts> = new Map();

  constructor(deps: EvictionsDependencies) {
    this.#deps = deps;
    this.#context = deps.context;
  }

  /** Reports that the parts of a collection count as garbage from now on, and so no longer as pending. */
  partsAbandoned(head: RowKey): void {
    this.#awaitParts(head, 0);
  }

  #awaitParts(head: RowKey, bytes: number): void {
    this.pendingBytes += bytes - (this.#awaited.get(head)?.bytes ?? 0);
    this.#awaited.delete(head);
    if (bytes > 0) this.#awaited.set(head, { bytes, since: this.#context.now() });
  }

  tick(now: number): void {
    this.#hasFailed = false;
    for (const [head, { since }] of this.#awaited) {
      if (now - since < partsAwaitedMs) return;
      this.#awaitParts(head, 0);
    }
  }

  get isSaturated(): boolean {
    if (this.#hasFailed) return true;
    return this.#transactions >= backgroundConcurrency(transactionsMax, this.#context.limits.requestsMax);
  }

  /**
   * Starts to evict a key, unless it has changed since the sweep passed it. Returns true if it did.
   * @param needsRoom if false, an expired collection is protected, as if the policy could not evict it
   */
  evict(victim: Victim, needsRoom = true): boolean {
    const { replica, groups, n } = this.#context;
    const { rowKey, header } = victim;
    const timestamp = rowTimestamp(header);
    if (this.#pending.has(rowKey) || groups.unapplied.includes(rowKey)) return false;
    const current = replica.currentHeader(rowKey);
    if (current === undefined || isTombstone(current) || compareRowTimestamp(current, timestamp) !== 0)
      return false;
    const policy = this.#deps.policies.policyOf(rowKeyUserKey(rowKey));
    if (rowKind(header) !== KIND_STRING) return this.#delete(victim, policy, needsRoom);
    if (mayDropRow(this.#context, rowKey) && !this.#deps.policies.isInFeed(rowKeyUserKey(rowKey)))
      this.#drop(rowKey, timestamp);
    else if (isLinearizablePolicy(policy, n)) return this.#delete(victim, policy, needsRoom);
    else if (!this.#evictString(rowKey, timestamp)) return false;
    replica.size.reservedBytes -= victim.bytes;
    return true;
  }

  /** No other node and no record holds an older version, so no tombstone is needed. */
  #drop(rowKey: RowKey, timestamp: Timestamp): void {
    this.#pending.add(rowKey);
    this.#context.replica.cleaner.dropRows([{ key: rowKey, timestamp }], {
      stored: (error) => {
        this.#pending.delete(rowKey);
        if (error === undefined) this.#report(rowKey);
      },
    });
  }

  #evictString(rowKey: RowKey, evicted: Timestamp): boolean {
    const { plans, links } = this.#context;
    const tombstone = this.#storeTombstone(rowKey, evicted, true);
    if (tombstone === undefined) return false;
    // Anti-entropy delivers it to a replica that misses the message.
    for (const id of plans.of(rowKeySlot(rowKey)).targets) {
      const link = links.get(id);
      const writer = link?.live === true ? links.deferredWriter(link) : undefined;
      if (writer === undefined) continue;
      writeFamilyHeader(writer, EVICT, 0);
      writer.text(rowKey);
      writer.raw(evicted);
    }
    return true;
  }

  /** Handles EVICT. */
  onEvict(reader: ByteReader): void {
    const { replica, plans } = this.#context;
    const rowKey = reader.text();
    const evicted = reader.raw(TIMESTAMP_BYTES);
    if (!isRowKey(rowKey) || !isHeadKey(rowKey) || isDerivedTimestamp(evicted))
      throw new CodedError('protocol', 'none', 'an EVICT of a row that is not a string');
    if (!plans.of(rowKeySlot(rowKey)).selfIsTarget || isTooFarAhead(this.#context, evicted)) return;
    const header = replica.currentHeader(rowKey);
    if (header !== undefined && compareRowTimestamp(header, evicted) > 0) return;
    this.#storeTombstone(rowKey, evicted, header !== undefined && !isTombstone(header));
  }

  /**
   * Returns the tombstone, or undefined if it might supersede a protected write that this replica lacks.
   * @param isLive this replica holds a value of the key. If it is the first live replica, it reports the eviction
   */
  #storeTombstone(rowKey: RowKey, evicted: Timestamp, isLive: boolean): Row | undefined {
    const context = this.#context;
    const { replica, capacity, plans, self } = context;
    const slot = rowKeySlot(rowKey);
    const fence = replica.horizons.fence(slot);
    // The tombstone of a row behind the fence gets a timestamp above the fence, and so supersedes every write in
    // between. This replica is known to hold all writes only up to the horizon. If it lacks a later PERSIST, the
    // tombstone would delete a key that a `volatile` policy must keep.
    const isUnproved = fence > replica.horizons.horizonOf(replica.horizons.partitionOf(slot));
    if (timestampTime(evicted) <= fence && isUnproved && !capacity.limit.policy.startsWith('allkeys'))
      return undefined;
    const tombstone = evictionTombstone(rowKey, evicted, fence);
    const stored = (error: CodedError | undefined): void => {
      if (error === undefined) this.#report(rowKey);
    };
    observeRow(context, tombstone);
    replica.merge(rowKey, tombstone, isLive && plans.of(slot).primary === self ? { stored } : undefined);
    return tombstone;
  }

  #delete(victim: Victim, policy: Policy, needsRoom: boolean): boolean {
    const { capacity, n } = this.#context;
    const { rowKey, bytes, partBytes } = victim;
    const key = rowKeyUserKey(rowKey);
    const isVolatile = !capacity.limit.policy.startsWith('allkeys');
    const condition = isExpiredVictim(victim) ? 'expired' : isVolatile ? 'volatile' : 'any';
    if (condition === 'volatile' && this.#hasOnlyFieldExpiries(victim)) return false;
    const options = this.#optionsOf(key, policy, needsRoom);
    if (options === undefined || !this.#isReachable(rowKey, options.policy ?? policy)) return false;
    // A delete of any other string could supersede a concurrent SET, which may have no expiry.
    const mayBeString = condition === 'any' || isLinearizablePolicy(policy, n) || isSiblingsPolicy(policy);
    this.#pending.add(rowKey);
    this.#transactions++;
    this.pendingBytes += bytes;
    if (condition !== 'expired') this.#awaitParts(rowKey, partBytes);
    const args = evictKeyArguments(bytesOf(key), condition, mayBeString);
    this.#deps.updates.update(key, EVICT_KEY_NAME, args, options, false, (error, isDeleted) => {
      this.#pending.delete(rowKey);
      this.#transactions--;
      this.pendingBytes -= bytes;
      this.#hasFailed ||= error !== undefined;
      if (error !== undefined || isDeleted !== 1) return this.#awaitParts(rowKey, 0);
      if (condition !== 'expired') this.#report(rowKey);
      this.#deps.wake();
    });
    return true;
  }

  /** The header of a hash has an expiry also if all its fields have one. Its transaction would delete nothing. */
  #hasOnlyFieldExpiries({ rowKey, header }: Victim): boolean {
    const row = rowKind(header) === KIND_HASH ? readableRowOf(this.#context.replica, rowKey) : undefined;
    return row !== undefined && firstFieldExpiryOf(row) !== 0 && declaredExpiryOf(row) === 0;
  }

  /**
   * Returns the options of a key's transaction. If it depends on the key's expiry, it must see every acknowledged change
   * of that. Returns undefined if no quorum would.
   */
  #optionsOf(key: ByteString, policy: Policy, needsRoom: boolean): RequestOptions | undefined {
    const { topology, capacity, n } = this.#context;
    const { policies } = this.#deps;
    const isEvictable = needsRoom && capacity.evicts && policies.mayEvict(key);
    if ((isEvictable && capacity.limit.policy.startsWith('allkeys')) || isLinearizablePolicy(policy, n))
      return {};
    // A fallback node or another site may hold the only copy of a write that extended the expiry, and no quorum of this site's
    // replicas would see it. Deleting the collection now could delete a live key, so it is left until the horizon has passed its
    // expiry.
    const hasFallbackNodes = !policy.strict && topology.members.length > n;
    const hasOtherSites = topology.read.sites.length > 1;
    if (!isEvictable && (hasFallbackNodes || hasOtherSites)) return undefined;
    const r = isEvictable ? Math.max(policy.r, n + 1 - Math.min(n, policies.leastW(key))) : n;
    return { policy: { ...policy, r: Math.min(r, n) }, needsMajority: true };
  }

  /** A linearizable key has its quorum among the replicas of all sites, and any other key in this site. */
  #isReachable(rowKey: RowKey, policy: Policy): boolean {
    const { plans, nearPlans, n } = this.#context;
    const plan = (isLinearizablePolicy(policy, n) ? plans : nearPlans).of(rowKeySlot(rowKey));
    return reachableNodes(plan, false) >= quorumOf(Math.max(policy.r, policy.w), plan.replicas.length);
  }

  #report(rowKey: RowKey): void {
    if (isInternalKey(rowKey, 2)) return;
    this.count++;
    this.#deps.notify(rowKeyUserKey(rowKey));
  }
}
