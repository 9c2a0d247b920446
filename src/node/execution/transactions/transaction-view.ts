/**
 * The state of a batch's keys, and each transaction's isolated view of it.
 *
 * A `KeyState` holds the row that was read for a key, overlaid with the writes of the batch's earlier
 * transactions. A transaction runs on a `TransactionView`, which buffers its writes until `commit`, so a
 * failed transaction leaves nothing behind. Collections are changed in place, and rolled back on failure.
 */

import { AssertionError, assertInCommand } from '../../../base/assert.ts';
import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { appended } from '../../../base/short-list.ts';
import type { Stepwise } from '../../../base/steps.ts';
import { type CausalContext, contextOf } from '../../../causality/version-set.ts';
import {
  isLinearizablePolicy,
  isLoggedPolicy,
  isSiblingsPolicy,
  type Policy,
  quorumOf,
} from '../../../policy/policy.ts';
import { reachableNodes, reachableOthers } from '../../../quorum/plan.ts';
import type { Replica } from '../../../replica/replica.ts';
import { databaseOf } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { ChunkedString, missingChunksError } from '../../../rows/chunked-string.ts';
import { Collection, type TransactionUsage, type WriterMark } from '../../../rows/collection.ts';
import { isEvictionTombstone } from '../../../rows/eviction-tombstone.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import { COUNTER_NAME, isCollectionKind, KIND_CHUNKED, KIND_JSON } from '../../../rows/names.ts';
import {
  BODY_DELETE_UNSEEN,
  BODY_TOMBSTONE,
  compareRowTimestamp,
  compareRowTimestamps,
  encodeTimestamp,
  isRowLive,
  isTombstone,
  KIND_STRING,
  KIND_TOMBSTONE,
  liveBody,
  ROW_HEADER_BYTES,
  type Row,
  type RowBody,
  rowExpireAt,
  rowKind,
  rowTimestamp,
  type Timestamp,
} from '../../../rows/row.ts';
import { seriesNamedBy } from '../../../rows/row-summary.ts';
import { lazyVersionsOfRow, type RowVersions, versionsOfBody } from '../../../rows/siblings.ts';
import type { Visibility } from '../../../rows/visibility.ts';
import type { Flush, ListingRequests } from '../../api/api.ts';
import {
  KeyNotLoaded,
  type Keyspace,
  type KeysView,
  type Versions,
  type WriteProgress,
} from '../../api/api.ts';
import { LARGE_BYTES } from '../../api/large-values.ts';
import { isTooFarAhead, nextTimestamp } from '../../cluster/identity/timestamps.ts';
import { quorumError } from '../../runtime/request-errors.ts';
import { pairError } from '../admission/size-limit.ts';
import { newestOf, type PendingRows } from '../collections/collections.ts';
import type { ExecutionLane } from '../dependencies.ts';
import type { EffectRecorder } from '../effects/effect-recorder.ts';
import { returnedFor } from '../remote/returned-request.ts';
import { checkMayStoreDocument } from './document-rules.ts';
import { ERROR_NO_REPLICA } from './no-replica.ts';
import { openChunks } from './open-chunks.ts';
import { stringCounterOf, visibleString } from './string-counter.ts';
import { visibleRow, visibleVersions, withDefaultExpiry } from './visible-value.ts';

/** The most bytes that one transaction may write, since its writes travel in one frame. */
const writtenBytesMax = 24 * 1024 * 1024;

/** A transaction's write to a key. */
interface KeyWrite {
  /** Absent for a collection. */
  readonly body?: RowBody;
  /** Set if `body` is a counter (`string-counter.ts`). */
  readonly counter?: Uint8Array;
  readonly collection?: Collection;
  /** See `KeysView.versions`. */
  readonly context: Uint8Array;
}

/** A collection that a transaction has opened. */
interface OpenedCollection {
  readonly collection: Collection;
  /** The collection's change count when it was opened: the rollback point. */
  readonly changes: number;
  /** Its size then. */
  readonly bytes: number;
}

const noBytes = new Uint8Array(0);

function isChanged({ collection, changes }: OpenedCollection): boolean {
  return collection.changes > changes;
}

/** Returns a collection as a row body without a value, for commands that need only its type and expiry. */
function bodyOf({ kind, expireAt }: Collection): RowBody | undefined {
  return kind === 0 ? undefined : { kind, value: noBytes, expireAt };
}

/**
 * A separate function, so that a cached collection that retains the closure does not retain the whole batch.
 */
function marksOf(lane: ExecutionLane): () => WriterMark {
  const { identity, links, now } = lane.node;
  let reading: number | undefined;
  return () => {
    if (reading === undefined) {
      const wall = lane.node.wall();
      // If peers doubt this node's clock, the write will be refused. The HLC must not absorb the wrong time.
      reading = links.isClockSkewed(now(), wall) ? 0 : wall + identity.offset.ms;
    }
    const { time, logical } = identity.hlc.next(reading);
    return { time, logical, actor: identity.actor };
  };
}

/** An unexpected exception of the log or the store must stop the node, although it passes through a command. */
function failureOfBatch(thrown: unknown): Error {
  if (thrown instanceof CodedError || thrown instanceof AssertionError) return thrown;
  const cause = (thrown instanceof Error && thrown.stack) || String(thrown);
  return new AssertionError(`a batch could not load a key: ${cause}`);
}

/** The result of writing a key. */
export interface KeyWriteResult {
  readonly error: CodedError | undefined;
  readonly progress: WriteProgress | undefined;
}

/** The state of one key within a batch. */
export class KeyState {
  readonly key: ByteString;
  readonly rowKey: RowKey;
  /** The policy whose quorums apply to the key. */
  readonly policy: Policy;
  /** Why transactions cannot access the key: its read failed, or its rows are damaged. */
  error: CodedError | undefined = undefined;
  row: Row | undefined = undefined;
  timestamp: Timestamp | undefined = undefined;
  /** True if the key was not read, because the batch only writes it. */
  isBlind = false;
  /** True if `row` was read without a leader, and may come from no authoritative replica. */
  lacksReplica = false;
  /** The result of the batch's writes so far. */
  written: KeyWrite | undefined = undefined;
  /** True if a transaction deleted the key and found it absent. */
  isDeletedUnseen = false;
  /** How many replicas did not answer a read of all replicas; undefined if only a quorum was read. */
  silentReplicas: number | undefined = undefined;
  /** Set when the write has succeeded or failed. */
  outcome: KeyWriteResult | undefined = undefined;
  /** The slot's pending rows: written, but not yet applied on this replica. */
  pending: PendingRows | undefined = undefined;
  /** See `Head.batch`. Without one, the transaction only reads, and `row` is part of a snapshot. */
  batch: object | undefined = undefined;
  /** The view of the latest transaction that accessed the key. */
  lastView: TransactionView | undefined = undefined;
  /** What the running transaction has written or opened. Transactions run one at a time. */
  uncommitted: KeyWrite | undefined = undefined;
  opened: OpenedCollection | undefined = undefined;
  #versions: RowVersions | undefined = undefined;
  #collection: Collection | undefined = undefined;

  constructor(key: ByteString, rowKey: RowKey, policy: Policy) {
    this.key = key;
    this.rowKey = rowKey;
    this.policy = policy;
  }

  get versions(): RowVersions {
    this.#versions ??= lazyVersionsOfRow(this.row);
    return this.#versions;
  }

  /**
   * Returns the key as a collection, including the batch's changes so far. A large one may be closed.
   * @param needsValues the caller has no use for a closed one
   */
  collection(lane: ExecutionLane, wall: number, needsValues: boolean): Collection {
    const { limits, replica } = lane.node;
    const known = this.#collection;
    // A closed collection may have been loaded into memory since, or may have expired.
    if (known !== undefined && (!known.isClosed || known.changes > 0)) return known;
    const indexed = this.#indexed(lane, needsValues);
    if (indexed !== undefined && indexed.kind !== 0) this.#collection = indexed;
    else {
      const head = new Collection(this.versions, replica.visibilityOf(this.rowKey, wall), limits.parts);
      // The index of a hash outlives its last field. A write to that index would make the dead parts those of the next collection.
      this.#collection = head.isClosed ? (indexed ?? head) : head;
    }
    return this.#collection;
  }

  /** Returns the index of a large collection, if this node has it. */
  #indexed({ collections, node }: ExecutionLane, needsValues: boolean): Collection | undefined {
    if (this.row === undefined || seriesNamedBy(this.row).length === 0) return undefined;
    if (this.batch !== undefined) {
      this.#refreshHead(node.replica);
      return collections.getIfLoaded(this, this.pending, needsValues);
    }
    // The index hides what has expired by now, and the snapshot may be older. Only the leader has a budget for large replies.
    const view = needsValues ? collections.view(this.rowKey, this.row, LARGE_BYTES) : undefined;
    return view?.mayHaveExpiringValues === false ? view : undefined;
  }

  /**
   * Refreshes the head row. Parts are read at their current version, so the head row must be current too: a
   * delete removes what the head row covers, which must include everything that the transaction observed.
   */
  #refreshHead(replica: Replica): void {
    let local: Row | undefined;
    try {
      local = newestOf(replica, this.rowKey, this.pending?.pendingRow(this.rowKey));
    } catch (error) {
      // The local row is corrupt. Keep the one from the quorum read.
      if (!(error instanceof CodedError)) throw error;
    }
    if (local === undefined || this.row === undefined || compareRowTimestamps(local, this.row) === 0) return;
    this.row = mergeRows(this.rowKey, this.row, local);
    this.timestamp = rowTimestamp(this.row);
    this.#versions = undefined;
  }

  /** Returns true if the key was read, and the local row has a later timestamp by now. */
  isOlderThanLocal(replica: Replica): boolean {
    if (this.isBlind || this.timestamp === undefined) return false;
    try {
      const local = replica.current(this.rowKey);
      return local !== undefined && compareRowTimestamp(local, this.timestamp) > 0;
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return true;
    }
  }

  /** Discards the batch's writes before its transactions run again. */
  reset(): void {
    this.written = undefined;
    this.isDeletedUnseen = false;
    this.#collection?.rollBack(0);
    if (this.#collection?.isLost) this.#collection = undefined;
  }

  /** Called when the batch is done with the key. A write's progress retains this state, but must not retain an index. */
  release(): void {
    this.lastView = this.written = this.#collection = undefined;
  }

  /**
   * Applies the result of reading all replicas. Returns true if the row differs from the one that the
   * transactions ran on.
   */
  applyReplicaRead(row: Row | undefined, silent: number): boolean {
    this.silentReplicas = silent;
    if (row === undefined || row === this.row) return false;
    this.reset();
    this.row = row;
    this.timestamp = rowTimestamp(row);
    this.#versions = this.#collection = undefined;
    return true;
  }

  /** The causal context for a write of the key; undefined under `last-write-wins`. */
  get seen(): CausalContext | undefined {
    return isSiblingsPolicy(this.policy) ? contextOf(this.versions) : undefined;
  }
}

/** A batch's exclusive access to whole databases. */
export interface DatabaseLock {
  readonly databases: ReadonlySet<number>;
  /** See `Keyspace`. A listing is exact only for as long as the lock under which it was made. */
  readonly memo: Map<string, unknown>;
  /** The time of the first listing. All later runs keep it, so that they agree with the listing on which keys have expired. */
  wall?: number;
}

/** The state that all views of one batch share. */
export interface BatchKeys {
  readonly listings: ListingRequests;
  /** Set while the batch has locked whole databases. */
  readonly lock?: DatabaseLock | undefined;
  readonly wall: number;
  /** Returns the state of a key that the batch has accessed. */
  find(key: ByteString): KeyState | undefined;
  readonly states: readonly KeyState[];
  /** Reads an undeclared key. Returns undefined if the read does not complete synchronously. */
  read(key: ByteString, policy: Policy): KeyState | undefined;
  /** Starts loading all parts of a large collection, for the next run of the transactions. */
  open(state: KeyState): void;
  /** Counts a collection that a transaction opens. Returns `Collection.argumentBytes`. @throws CodedError beyond the limit */
  chargeCollection?(size: number): number;
  /** See `KeysView`. Returns false if the transaction must start again. */
  takeTurn?(): boolean;
}

export interface KeyPolicies {
  /** The policy of the request, whose write quorum its origin has found reachable. */
  readonly policy: Policy;
  /** Returns the policy under which a transaction reads and writes a key. @throws CodedError if it must not */
  policyOf(key: ByteString): Policy;
  /** See `KeysView`. */
  isLong?: boolean;
  readonly hasWaited?: boolean;
  /** See `Keyspace`. */
  memo?: Map<string, unknown>;
  /** Returns true if the transaction may list a database only while its batch locks that. */
  requireLock?(database: number): boolean;
  /** The declared keys. The transaction may access others. */
  readonly keys: readonly ByteString[];
  readonly mayCrossSlots: boolean;
  /** Its writes are committed by a log, and not by a quorum for each key. */
  readonly isLogged: boolean;
  /** False if its origin records the access, or the command does not count as one. */
  readonly touchesKeys?: boolean;
  readonly isReadOnly?: boolean;
  /** See `PreparedTransaction`. */
  readonly areWritesIndependent?: boolean;
}

export class TransactionView implements KeysView {
  readonly #lane: ExecutionLane;
  readonly #keys: BatchKeys;
  readonly #policies: KeyPolicies;
  /** The key that was accessed last. */
  #latest: KeyState | undefined = undefined;
  #usage: TransactionUsage | undefined = undefined;
  #exemptKeys: readonly ByteString[] | undefined = undefined;
  /** Keys that the transaction deleted and found absent. */
  deletedUnseen: Set<KeyState> | undefined = undefined;
  /** Keys that the transaction read or wrote. */
  touched: KeyState[] = [];
  /** Bytes of keys and values written, including those overwritten within the transaction. */
  bytesWritten = 0;
  /** Keys that the transaction wrote. Valid after `commit`. */
  changed: KeyState[] = [];
  /** See `KeysView`. */
  additionKey: ByteString | undefined = undefined;
  /** The transaction's flushes. Its leader logs them in the entry of its rows. */
  flushed: Flush | undefined = undefined;
  /** Set while the change feed is on, unless the transaction only reads. */
  effects: EffectRecorder | undefined = undefined;

  constructor(lane: ExecutionLane, keys: BatchKeys, policies: KeyPolicies) {
    this.#lane = lane;
    this.#keys = keys;
    this.#policies = policies;
  }

  get wall(): number {
    return this.#keys.wall;
  }

  get pairBytesMax(): number {
    return this.#lane.node.limits.pairBytesMax;
  }

  get isLong(): boolean {
    return this.#policies.isLong === true;
  }

  get hasWaited(): boolean {
    return this.#policies.hasWaited === true;
  }

  get mayCrossSlots(): boolean {
    return this.#policies.mayCrossSlots;
  }

  /** This node's site, if other sites may change the same keys. */
  get #sharingSite(): string | undefined {
    const { sites, topology } = this.#lane;
    const { self } = this.#lane.node;
    return sites?.hasOthers === true ? topology.siteOf(self) : undefined;
  }

  isWrittenBySeveralSites(key: ByteString): boolean {
    return this.#lane.sites?.plans.isWrittenBySeveral(key) === true;
  }

  get keyspace(): Keyspace {
    const kindOf = (state: KeyState | undefined): number | undefined => {
      const written = state && this.#writtenOf(state);
      return written?.collection === undefined ? written?.body?.kind : written.collection.kind;
    };
    this.#policies.memo ??= new Map();
    const flushed = (): Flush | undefined => this.flushed;
    return {
      lock: (database) => this.#lock(database),
      flush: (database) => this.#flush(database),
      get flushed() {
        return flushed();
      },
      countChange: (database) => this.#countChange(database),
      requests: this.#keys.listings,
      memo: this.#keys.lock?.memo ?? this.#policies.memo,
      writtenKeys: () =>
        this.#keys.states.filter((state) => kindOf(state) !== undefined).map(({ key }) => key),
      writtenKind: (key) => kindOf(this.#keys.find(key)),
    };
  }

  #lock(database: number): void {
    if (this.#policies.requireLock?.(database) !== true) return;
    if (this.#keys.lock?.databases.has(database) !== true) throw new KeyNotLoaded();
  }

  /**
   * The mark deletes the keys that the transaction never accesses. Its rows are all later than the mark, so it deletes the
   * others itself: now those that it has accessed, and each further one at its first access.
   */
  #flush(database: number): void {
    assertInCommand(this.#keys.lock?.databases.has(database) === true, 'a flush has locked its database');
    const mark = this.flushed?.mark ?? encodeTimestamp(nextTimestamp(this.#lane.node, 'flushed'));
    this.flushed = { mark, databases: [...new Set([...(this.flushed?.databases ?? []), database])] };
    this.effects?.flush(database);
    for (const { key } of this.touched) if (databaseOf(key) === database) this.#deleteFlushed(key);
  }

  /** The idempotency record of an earlier command must stay, or a retry would run that command again. */
  #deleteFlushed(key: ByteString): void {
    if (isInternalKey(key) || this.clearExpiredCollection(key)) return;
    if (this.peek(key) !== undefined) this.put(key, BODY_TOMBSTONE, true);
  }

  #countChange(database: number): number {
    let change = 0;
    for (const state of this.#keys.states) {
      const { key, rowKey, row } = state;
      const written = this.#writtenOf(state);
      if (written === undefined || databaseOf(key) !== database || isInternalKey(key)) continue;
      if ((written.collection ?? written.body)?.kind !== KIND_TOMBSTONE) change++;
      if (row !== undefined && isRowLive(row, this.wall) && !this.#lane.node.replica.isFlushed(rowKey, row))
        change--;
    }
    return change;
  }

  #state(key: ByteString, isWrite = false): KeyState {
    let state = this.#latest?.key === key ? this.#latest : this.#keys.find(key);
    // The batch may have the key for another transaction.
    if (state?.lastView !== this) this.#policies.policyOf(key);
    const isUnread = state?.isBlind === true && !isWrite && this.#writtenOf(state) === undefined;
    if (state === undefined || isUnread) state = this.#read(key);
    if (state === undefined) throw new KeyNotLoaded();
    const isFirstAccess = state.lastView !== this;
    if (isFirstAccess) this.touched = appended(this.touched, state);
    state.lastView = this;
    this.#latest = state;
    if (state.error !== undefined) throw state.error;
    if (isFirstAccess && this.flushed?.databases.includes(databaseOf(key))) this.#deleteFlushed(key);
    return state;
  }

  #read(key: ByteString): KeyState | undefined {
    try {
      return this.#keys.read(key, this.#policies.policyOf(key));
    } catch (thrown) {
      throw failureOfBatch(thrown);
    }
  }

  /** Has the batch load a large collection, for the next run. */
  #open(state: KeyState): never {
    try {
      this.#keys.open(state);
    } catch (thrown) {
      throw failureOfBatch(thrown);
    }
    throw new KeyNotLoaded();
  }

  /** Like `#state`, for every method that reveals a key's value. @throws CodedError if that is unknown */
  #knownState(key: ByteString): KeyState {
    const state = this.#state(key);
    if (state.lacksReplica && key !== this.additionKey && this.isUnknown(key)) throw ERROR_NO_REPLICA;
    return state;
  }

  /**
   * See `KeysView`. A transaction that only reads may be stale, like any read without a majority. A first attempt expects
   * no idempotency record, and a retry needs a majority.
   */
  isUnknown(key: ByteString): boolean {
    const { lacksReplica, uncommitted } = this.#state(key, true);
    if (!lacksReplica || uncommitted !== undefined || this.#policies.isReadOnly === true) return false;
    return !isInternalKey(key) && isLoggedPolicy(this.#policies.policyOf(key), this.#lane.n);
  }

  #writtenOf(state: KeyState): KeyWrite | undefined {
    const { opened } = state;
    if (opened !== undefined && isChanged(opened)) {
      return { collection: opened.collection, context: opened.collection.state };
    }
    return state.uncommitted ?? state.written;
  }

  /** See `KeysView.collection`. */
  collection(key: ByteString): Collection {
    const collection = this.#collection(key, true);
    return collection.isClosed ? this.#open(this.#state(key)) : collection;
  }

  /** Opens a collection. For a large one, only the head row may be loaded. */
  #collection(key: ByteString, needsValues = false): Collection {
    const state = this.#knownState(key);
    const collection = state.opened?.collection ?? this.#openCollection(state, needsValues);
    this.effects?.open(key, collection);
    return collection;
  }

  #openCollection(state: KeyState, needsValues: boolean): Collection {
    const { key } = state;
    const written = this.#writtenOf(state);
    const { collections, topology, n } = this.#lane;
    const { limits } = this.#lane.node;
    const collection =
      written === undefined
        ? state.collection(this.#lane, this.wall, needsValues)
        : (written.collection ??
          new Collection(versionsOfBody(written.body!), this.#visibilityOf(state), limits.parts));
    collection.argumentBytes = this.#keys.chargeCollection?.(collection.size) ?? 0;
    collection.maySplit = collections.maySplit(state.rowKey, this.#policies.isLogged);
    // Assigned through a local: V8 would allocate a directly assigned closure in the old generation, where it
    // would retain the whole batch.
    const onLost = (): never => this.#open(state);
    collection.onLost = onLost;
    collection.mark = marksOf(this.#lane);
    collection.site = this.#sharingSite;
    this.#usage ??= { nameBytesRead: 0, documentBytes: 0 };
    collection.reader = this.#usage;
    const policy = this.#policies.policyOf(key);
    // Even with a single replica, a fallback node may change the collection concurrently.
    const hasOtherWriters = topology.members.length > 1 || this.#lane.sites?.hasOthers === true;
    collection.mayReaffirm = hasOtherWriters && !isLinearizablePolicy(policy, n);
    const { ttlMs = 0 } = policy;
    collection.expireAtNew = ttlMs === 0 ? 0 : this.wall + ttlMs;
    if (collection.kind === KIND_JSON) collection.beginTransaction();
    state.opened = { collection, changes: collection.changes, bytes: collection.bytes };
    return collection;
  }

  /**
   * See `KeysView`. Parts that differ from the head row's digests may belong to different writes, so they are not read.
   * This happens if the replicas that answered lack a part, or if a node that is not the leader has received a later one.
   */
  chunks(key: ByteString): ChunkedString {
    const collection = this.collection(key);
    const state = this.#state(key);
    if (collection.hasParts && !collection.hasAll(state.versions, this.#visibilityOf(state)))
      throw missingChunksError();
    return new ChunkedString(collection);
  }

  chunksToChange(key: ByteString, length: number, isReplaced = false): ChunkedString | undefined {
    if (!this.#isOnlyWriterOfChunks(key)) return undefined;
    return openChunks(this.#lane, this, key, length, isReplaced);
  }

  /**
   * Returns true if this transaction may write chunks. Concurrent writers would merge chunk by chunk, into a string that
   * neither wrote. So only a site's log or a single node writes them, and only if there is no other site.
   */
  #isOnlyWriterOfChunks(key: ByteString): boolean {
    const { sites, topology } = this.#lane;
    if (sites?.hasOthers === true) return false;
    if (isSiblingsPolicy(this.#policies.policyOf(key))) return false;
    return this.#policies.isLogged || topology.members.length === 1;
  }

  get(key: ByteString): RowBody | undefined {
    const body = this.peek(key);
    if (body?.kind !== KIND_CHUNKED) return body;
    return { kind: KIND_STRING, value: this.chunks(key).whole(), expireAt: body.expireAt };
  }

  peek(key: ByteString): RowBody | undefined {
    const state = this.#knownState(key);
    const written = this.#writtenOf(state);
    if (written?.collection !== undefined) return bodyOf(written.collection);
    if (written?.body !== undefined) return written.body.kind === KIND_TOMBSTONE ? undefined : written.body;
    const visible = visibleRow(this.#lane, state.rowKey, state.row, this.#policies.policyOf(key), this.wall);
    if (visible instanceof CodedError) throw new CodedError(visible.code, 'fail', visible.message);
    return liveBody(visible, this.wall);
  }

  versions(key: ByteString, isValueUnused = false): Versions {
    const stored = this.#storedVersions(key);
    const [newest] = stored.versions;
    if (isValueUnused || newest?.kind !== KIND_CHUNKED) return stored;
    const value = this.chunks(key).whole();
    return { versions: [{ ...newest, kind: KIND_STRING, value }], context: stored.context };
  }

  #visibilityOf({ rowKey }: KeyState): Visibility {
    return this.#lane.node.replica.visibilityOf(rowKey, this.wall);
  }

  isFlushedSince(key: ByteString, mark: Timestamp): boolean {
    return this.#lane.node.replica.flushes.isAbove(this.#knownState(key).rowKey, mark);
  }

  #storedVersions(key: ByteString): Versions {
    const state = this.#knownState(key);
    const written = this.#writtenOf(state);
    if (written === undefined || written.collection?.differsSince(0) === false)
      return visibleVersions(this.#lane, state.rowKey, state.row, state.policy);
    const { context } = written;
    const body = this.peek(key);
    return { versions: body === undefined ? [] : [{ ...body, time: this.wall }], context };
  }

  /**
   * Returns the stored row, even if it is deleted or expired. Only for transactions that run before any write
   * of their batch.
   */
  rowOf(key: ByteString): Row | undefined {
    return this.#knownState(key).row;
  }

  put(key: ByteString, newBody: RowBody, isNew: boolean, isSum = false): void {
    const lane = this.#lane;
    const state = this.#state(key, true);
    if (newBody === BODY_DELETE_UNSEEN) {
      this.#deleteAbsent(key, state);
      return;
    }
    const tooLarge = pairError(key, newBody, lane.node.limits.pairBytesMax);
    if (tooLarge !== undefined) throw tooLarge;
    if (state.timestamp !== undefined && isTooFarAhead(lane.node, state.timestamp, this.wall)) {
      // The new row would have a lower timestamp than the stored one, and would never be visible.
      const message = 'the newest row of this key has a timestamp too far ahead; nothing was written';
      throw new CodedError('clock-offset', 'fail', message);
    }
    this.bytesWritten += key.length + newBody.value.length;
    if (this.bytesWritten > writtenBytesMax) {
      const message = `a transaction or script may write at most ${writtenBytesMax} bytes; nothing was written`;
      throw new CodedError('invalid', 'fail', message);
    }
    if (this.#putCollection(key, newBody)) return;
    // A change of a value depends on that value, which must therefore be known.
    if (!isNew) this.#knownState(key);
    const expiring = withDefaultExpiry(newBody, this.#policies.policyOf(key), this.wall);
    const body = expiring === newBody || isNew || this.peek(key) === undefined ? expiring : newBody;
    const counter = isSum || !isNew ? this.#counterOf(state, body, isSum) : undefined;
    this.effects?.put(key, isNew ? undefined : this.peek(key), body);
    this.#close(state);
    state.uncommitted =
      counter === undefined ? { body, context: noBytes } : { body, counter, context: noBytes };
  }

  /**
   * Returns the counter of a string that is derived from the stored one, if other sites may add to that too. A change of the
   * expiry alone also gets one if a later write may be unseen, because a plain row would replace that write by the old value.
   */
  #counterOf(state: KeyState, body: RowBody, isSum: boolean): Uint8Array | undefined {
    const site = this.#sharingSite;
    if (site === undefined && (isSum || !this.#mayMissWrites(state))) return undefined;
    if (body.kind !== KIND_STRING || isSiblingsPolicy(state.policy)) return undefined;
    if (state.row !== undefined && rowKind(state.row) === KIND_CHUNKED) return undefined;
    const written = this.#writtenOf(state);
    // The batch assigns the string, and later increments become part of that value.
    if (written !== undefined && written.counter === undefined) return undefined;
    const before =
      written === undefined
        ? visibleString(state.versions, this.#visibilityOf(state))
        : { ...written.body!, counter: written.counter };
    return stringCounterOf(before, body, isSum ? site : undefined, marksOf(this.#lane)(), this.wall);
  }

  #mayMissWrites({ policy }: KeyState): boolean {
    const { n } = this.#lane;
    const { unseenWrites } = this.#lane.node;
    return unseenWrites.mayExist && !isLinearizablePolicy(policy, n);
  }

  /**
   * Removes the observed values of a string that is stored as a counter, and returns false for any other key. Unlike a
   * tombstone, that supersedes no concurrent write.
   */
  removeCounter(key: ByteString): boolean {
    const state = this.#state(key, true);
    const isCounter = state.versions.siblings.some(({ name }) => name === COUNTER_NAME);
    if (!isCounter || this.#writtenOf(state) !== undefined) return false;
    this.#collection(key).clear();
    return true;
  }

  /**
   * Deletes a key that reads as absent. An expired value gets a tombstone, because a node with a slower clock would
   * still return it. The tombstone keeps the expiry, for the `expired` event. An evicted value gets one too, because
   * no quorum has acknowledged its eviction.
   */
  #deleteAbsent(key: ByteString, state: KeyState): void {
    const { row } = state;
    this.deletedUnseen ??= new Set();
    this.deletedUnseen.add(state);
    if (row === undefined || this.#writtenOf(state) !== undefined || this.clearExpiredCollection(key)) return;
    if (isEvictionTombstone(row) || !(isTombstone(row) || isRowLive(row, this.wall)))
      this.put(key, { ...BODY_TOMBSTONE, expireAt: rowExpireAt(row) }, false);
  }

  /** Removes the elements of a collection that has expired. Returns false if the key is anything else. */
  clearExpiredCollection(key: ByteString): boolean {
    const state = this.#state(key, true);
    const { row } = state;
    if (row === undefined || this.#writtenOf(state) !== undefined) return false;
    if (!isCollectionKind(rowKind(row)) || isRowLive(row, this.wall)) return false;
    this.#collection(key).clear();
    return true;
  }

  /**
   * Applies a whole-key write, a delete or a change of expiry, to a collection. Returns false if the write is
   * not of that kind.
   */
  #putCollection(key: ByteString, { kind, expireAt }: RowBody): boolean {
    if (kind !== KIND_TOMBSTONE && !isCollectionKind(kind)) return false;
    const current = this.#state(key, true).isBlind ? undefined : this.peek(key);
    if (current === undefined || !isCollectionKind(current.kind)) return false;
    const collection = this.#collection(key);
    if (kind === KIND_TOMBSTONE) collection.clear();
    else collection.expireAt = expireAt;
    return true;
  }

  /** Rolls back this transaction's changes to the key's collection, and releases it. */
  #close(state: KeyState): void {
    const { opened } = state;
    if (opened === undefined) return;
    opened.collection.rollBack(opened.changes);
    opened.collection.onLost = undefined;
    state.opened = undefined;
  }

  /**
   * Each key is written with its own quorum. If the quorums differ, some keys might be written and others rejected. The policy in a
   * key's state does not count, since it may be that of an earlier transaction of the batch.
   * @throws CodedError if one of them is unreachable
   */
  #checkWriteQuorums(): void {
    const checked = this.#policies.policy;
    let isMixed = false;
    for (const { key } of this.touched) {
      const { w, strict } = this.#policies.policyOf(key);
      isMixed ||= w !== checked.w || strict !== checked.strict;
    }
    if (!isMixed) return;
    for (const state of this.touched) {
      const { opened, uncommitted } = state;
      if (uncommitted === undefined && (opened === undefined || !isChanged(opened))) continue;
      const { w, strict } = this.#policies.policyOf(state.key);
      const plan = this.#lane.plans.of(rowKeySlot(state.rowKey));
      if (this.#policies.isLogged) {
        if (reachableNodes(plan, false) < quorumOf(w, plan.replicas.length)) throw returnedFor('unavailable');
        continue;
      }
      for (const [reachable, needed] of [
        [reachableNodes(plan, !strict), quorumOf(w, plan.replicas.length)],
        [reachableOthers(plan, !strict), quorumOf(w, plan.otherLength)],
      ] as const)
        if (reachable < needed) throw quorumError(this.#lane, 'write', reachable, needed, 'fail');
    }
  }

  endCommand(): Stepwise<void> {
    return this.effects?.endCommand();
  }

  takeTurn(): void {
    if (this.#keys.takeTurn?.() !== true) throw new KeyNotLoaded();
  }

  discardEffects(): void {
    this.effects?.discard();
  }

  exemptFromSizeLimit(key: ByteString): void {
    if (this.#lane.node.capacity.isLimited) this.#exemptKeys = [...(this.#exemptKeys ?? []), key];
  }

  /**
   * Admits the transaction if it adds no data in total, as a move does, or if the keys that it enlarges have room.
   * @throws CodedError `storage-full`
   */
  #checkCapacity(): void {
    const { plans } = this.#lane;
    const { capacity } = this.#lane.node;
    const growths = this.touched.map((state) => this.#growthOf(state));
    let total = this.#policies.areWritesIndependent
      ? Infinity
      : growths.reduce((sum, bytes) => sum + bytes, 0);
    for (const [at, growth] of growths.entries()) {
      const bytes = Math.min(growth, total);
      if (bytes <= 0) continue;
      const refusal = capacity.admit(plans.of(rowKeySlot(this.touched[at]!.rowKey)), bytes);
      if (refusal !== undefined) throw refusal;
      total -= bytes;
    }
  }

  /** Estimates the bytes that the transaction adds to a key. An idempotency record must not block a delete. */
  #growthOf({ key, rowKey, row, written, uncommitted, opened }: KeyState): number {
    if (this.#exemptKeys?.includes(key) || isInternalKey(key)) return 0;
    const { size } = this.#lane.node.replica;
    const bytesOf = (valueBytes: number): number => size.bytesOf(rowKey, ROW_HEADER_BYTES + valueBytes);
    const bytesOfBody = ({ kind, value }: RowBody): number =>
      kind === KIND_TOMBSTONE ? 0 : bytesOf(value.length);
    const bytesBefore = (): number => {
      if (written?.body !== undefined) return bytesOfBody(written.body);
      if (row === undefined) return size.liveBytesOf(rowKey);
      return isTombstone(row) ? 0 : size.bytesOf(rowKey, row.length);
    };
    if (opened !== undefined && isChanged(opened)) {
      const { collection, bytes } = opened;
      // A collection that began empty may replace a string, as the chunks of that string do.
      const replaced = uncommitted?.body === undefined ? 0 : bytesBefore();
      return (
        (collection.kind === 0 ? 0 : bytesOf(collection.bytes)) - (bytes === 0 ? replaced : bytesOf(bytes))
      );
    }
    return uncommitted?.body === undefined ? 0 : bytesOfBody(uncommitted.body) - bytesBefore();
  }

  /**
   * Makes the transaction's writes visible to the later transactions of the batch.
   * @throws CodedError if only some of them could be written, or they exceed the size limit
   */
  commit(): void {
    const { capacity, accesses } = this.#lane.node;
    this.#checkWriteQuorums();
    for (const { key, opened } of this.touched)
      if (opened?.collection.kind === KIND_JSON && isChanged(opened))
        checkMayStoreDocument(this.#policies.policyOf(key));
    if (capacity.isLimited) this.#checkCapacity();
    if (this.deletedUnseen !== undefined)
      for (const state of this.deletedUnseen) state.isDeletedUnseen = true;
    for (const state of this.touched) {
      const { uncommitted, opened } = state;
      state.uncommitted = state.opened = undefined;
      const exists = state.row !== undefined && !isTombstone(state.row);
      if (uncommitted === undefined && exists && this.#policies.touchesKeys !== false)
        accesses.touch(state.rowKey);
      if (uncommitted !== undefined || (opened !== undefined && isChanged(opened)))
        this.changed = appended(this.changed, state);
      if (uncommitted !== undefined) {
        accesses.written(state.rowKey, exists);
        state.written = uncommitted;
      }
      if (opened === undefined) continue;
      const { collection } = opened;
      // The transaction has finished, so it can no longer be restarted.
      collection.onLost = undefined;
      if (!isChanged(opened)) continue;
      this.bytesWritten +=
        collection.kind === KIND_JSON ? collection.takeUncountedBytes() : collection.bytesToWrite;
      state.written = { collection, context: collection.state };
    }
  }

  /** Valid after `commit`. */
  get hasWritten(): boolean {
    return this.changed.length > 0 || this.flushed !== undefined;
  }

  /** Rolls back a failed transaction. */
  rollBack(): void {
    this.flushed = this.effects = undefined;
    for (const state of this.touched) {
      state.uncommitted = undefined;
      this.#close(state);
    }
  }
}
