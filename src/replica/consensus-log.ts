/**
 * The Paxos acceptor's durable state (Multi-Paxos: Lamport 2001): the promised ballot for each group of
 * slots, and the latest accepted record for each slot. Both are stored outside the key space, the records in
 * a journal (`record-journal.ts`).
 *
 * Each hash slot has its own log, whose entries ("records") are committed one at a time. A record holds the
 * rows of one update batch, plus any earlier rows that a write quorum may not have applied yet. It therefore
 * subsumes its predecessors, and an acceptor keeps only the latest one: a new leader finds every committed
 * write either there or in the key space of a majority.
 *
 * A slot goes through these steps:
 * 1. `promise` (phase 1b): the acceptor durably promises to reject lower ballots.
 * 2. `accept` (phase 2b): it durably replaces the slot's record. The rows are not visible yet.
 * 3. `apply`: the record is known to be committed, and its rows are merged into the key space.
 * 4. `truncate`: a write quorum has applied the rows, so only the record's id and receipts are kept. The slot
 *    is quiescent.
 *
 * Uncommitted rows never enter the key space, so anti-entropy, hints and rebalancing cannot spread them.
 * Knowledge of what is committed is not persisted: after a restart, a record that still has rows is committed
 * again, which is idempotent. The keys of a record that is replaced before step 3 are withheld from
 * quorum reads (`superseded`). See docs/internals/consensus.md.
 */

import { ByteReader, type ByteString, ByteWriter } from '../base/bytes.ts';
import { verifiedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import { type Ballot, isBelow, readBallot, writeBallot } from '../paxos/ballot.ts';
import type { Storage } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX, type RowKey, rowKeySlot } from '../rows/key.ts';
import { ActiveRecord, type ActiveRecordEvents, RowsApplied } from './active-record.ts';
import { AllStored } from './all-stored.ts';
import {
  type ConsensusRecord,
  compareRecords,
  oldestRowTime,
  RECEIPTS_KEPT_MS,
  type RecordId,
  withoutRows,
} from './consensus-record.ts';
import { type LoadCallback, loadEntries } from './load-entries.ts';
import { MemoryReservations } from './memory-reservations.ts';
import { PersistentMap } from './persistent-map.ts';
import { QuiescentRecords } from './quiescent-records.ts';
import { numberedKey, numberOfKey } from './record-entries.ts';
import { RecordJournal } from './record-journal.ts';
import { RecordSnapshot } from './record-snapshot.ts';
import type { Replica } from './replica.ts';
import type { StoredWaiter } from './write-batch.ts';

/**
 * The acceptor's response to a proposed record: `accepted`, rejected because a higher ballot was
 * promised (`outbid`), or rejected because a later record is already stored (`superseded`).
 */
export type AcceptResult = 'accepted' | 'outbid' | 'superseded';

/** Storage key prefix of promises; the group number follows. */
const promisePrefix: ByteString = `${META_PREFIX}promise`;

/**
 * Maximum slots in a group: adjacent slots of one partition that share a promise, few enough for their
 * records to fit one message.
 */
const groupSlotsMax = 16;

/** A healthy write is applied on all replicas and truncated within this many milliseconds. */
const writeMsMax = 1000;

/** With this many superseded keys, the acceptor takes no further records until some are resolved. */
const supersededMax = 100_000;

export class ConsensusLog {
  readonly #replica: Replica;
  readonly #now: () => number;
  readonly #journal: RecordJournal;
  readonly #reservations: MemoryReservations = new MemoryReservations();
  /** The latest record of each slot that is not quiescent. */
  readonly #states: (ActiveRecord | undefined)[] = new Array(SLOT_COUNT).fill(undefined);
  #stateCount = 0;
  /** The latest record of each slot that has no entry in `#states`. */
  readonly #quiescent: QuiescentRecords = new QuiescentRecords();
  /** The promised ballot per group. Records of lower ballots are rejected. */
  readonly #promises: PersistentMap<Ballot>;
  readonly #superseded: Map<RowKey, RecordId> = new Map();
  /** The number of slots in a group. */
  readonly groupSlots: number;
  /** True if `load` found any record from before the restart. */
  hadRecordsAtStart = false;

  /** @param now monotonic milliseconds */
  constructor(replica: Replica, now: () => number) {
    this.#replica = replica;
    this.#now = now;
    const { metadata, horizons } = replica;
    const { slotFirst, slotEnd } = horizons.slotsOf(0);
    this.groupSlots = Math.min(groupSlotsMax, slotEnd - slotFirst);
    this.#journal = new RecordJournal(metadata, {
      active: (slot) => this.#states[slot]?.record,
      quiescent: (slot) => this.#quiescent.get(slot),
    });
    this.#promises = new PersistentMap({
      metadata,
      storageKeyOf: (group) => numberedKey(promisePrefix, group),
      encode: encodePromise,
    });
  }

  /** Loads all promises and records from storage. No record can be stored before `done` is called. */
  load(storage: Storage, done: LoadCallback): void {
    this.#reservations.storage = storage;
    const loadPromise = (key: ByteString, value: Uint8Array): boolean => {
      const ballot = decodePromise(value);
      if (ballot !== undefined) this.#promises.load(numberOfKey(promisePrefix, key), ballot);
      return ballot !== undefined;
    };
    const loadRecord = (slot: number, record: ConsensusRecord): void => {
      this.hadRecordsAtStart = true;
      this.#setState(slot, new ActiveRecord(this.#events, slot, record, undefined, 0));
      this.#tryQuiesce(slot);
    };
    loadEntries(storage, [promisePrefix], loadPromise, (arePromisesRead, promisesDamaged) => {
      this.#journal.load(storage, loadRecord, (areRecordsRead, recordsDamaged) => {
        done(arePromisesRead && areRecordsRead, [...promisesDamaged, ...recordsDamaged]);
      });
    });
  }

  /** Stores all records again, because storage may have lost some. */
  storageReopened(): void {
    this.#journal.distrustStorage();
  }

  /** Call it when the node stops; see `RecordJournal.stop`. */
  stop(): void {
    this.#journal.stop();
  }

  /** Returns the records of the write batches submitted so far. Read it only after they have completed. */
  snapshot(): RecordSnapshot {
    const snapshot = new RecordSnapshot();
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const quiescent = this.#quiescent.get(slot);
      if (quiescent !== undefined) snapshot.setQuiescent(slot, quiescent);
      for (let state = this.#states[slot]; state !== undefined; state = state.previous)
        if (!this.#replica.metadata.isOpen(state.writeBatch)) snapshot.addSubmitted(slot, state);
    }
    return snapshot;
  }

  /** Returns the number of the group that the slot shares its promise with. */
  groupOf(slot: number): number {
    return Math.floor(slot / this.groupSlots);
  }

  /** Returns the ballot promised for the slot, if any. Accepting a record implies a promise to its ballot. */
  promised(slot: number): Ballot | undefined {
    const promised = this.#promises.get(this.groupOf(slot));
    const accepted = this.#latest(slot)?.ballot;
    return accepted === undefined || isBelow(accepted, promised) ? promised : accepted;
  }

  /** Returns the highest ballot promised for any slot in this slot's group. */
  highestPromised(slot: number): Ballot | undefined {
    let highest = this.#promises.get(this.groupOf(slot));
    for (const { ballot } of this.recordsOfGroup(slot).values())
      if (!isBelow(ballot, highest)) highest = ballot;
    return highest;
  }

  record(slot: number): ConsensusRecord | undefined {
    const state = this.#states[slot];
    if (state !== undefined) return state.record;
    const quiescent = this.#quiescent.get(slot);
    return quiescent === undefined ? undefined : withoutRows(quiescent);
  }

  /**
   * Returns the id of the slot's latest record without allocating. The result is mutable, so do not retain
   * it.
   */
  #latest(slot: number): RecordId | undefined {
    return this.#states[slot]?.record ?? this.#quiescent.get(slot);
  }

  /** Returns the id of the slot's latest record that is known to be committed. It has been applied here. */
  #committed(slot: number): RecordId | undefined {
    const state = this.#states[slot];
    if (state !== undefined) return state.committed;
    const quiescent = this.#quiescent.get(slot);
    return quiescent?.isCommitted ? { ballot: quiescent.ballot, number: quiescent.number } : undefined;
  }

  isLatest(slot: number, id: RecordId): boolean {
    return compareRecords(this.#latest(slot), id) === 0;
  }

  /** Returns the slot's record if it has rows that are not applied here. It may be committed. */
  unapplied(slot: number): ConsensusRecord | undefined {
    const state = this.#states[slot];
    return state === undefined || state.isApplied ? undefined : state.record;
  }

  /** Returns one key for each slot whose record has rows that are not in storage yet, applied or not. */
  unstoredKeys(): readonly RowKey[] {
    // A record's rows are applied together, so one key stands for all.
    return this.#activeRecords().flatMap(({ record, isAppliedDurably }) =>
      isAppliedDurably ? [] : [record.rows.keys().next().value!],
    );
  }

  #activeRecords(): readonly ActiveRecord[] {
    const states: ActiveRecord[] = [];
    for (let slot = 0; states.length < this.#stateCount; slot++) {
      const state = this.#states[slot];
      if (state !== undefined) states.push(state);
    }
    return states;
  }

  /**
   * Returns true if a record that was `unapplied` no longer is: it or a later one has been applied. Keys that
   * the later one lacked are `superseded`.
   */
  hasAppliedSince(slot: number, id: RecordId): boolean {
    const state = this.#states[slot];
    return state === undefined || state.isApplied || compareRecords(state.committed, id) >= 0;
  }

  /**
   * Drops receipts of truncated records: all after `RECEIPTS_KEPT_MS`, and before that those that `prune`
   * omits. Call it about once a second.
   */
  pruneReceipts(prune: (receipts: ByteString) => ByteString): void {
    this.#quiescent.pruneReceipts(this.#now() - RECEIPTS_KEPT_MS, prune, (slot) =>
      this.#journal.markDirty(slot),
    );
  }

  /** Returns the latest record of every slot in this slot's group, as reported in a PROMISE. */
  recordsOfGroup(slot: number): ReadonlyMap<number, ConsensusRecord> {
    const records: Map<number, ConsensusRecord> = new Map();
    const first = this.groupOf(slot) * this.groupSlots;
    for (let member = first; member < first + this.groupSlots; member++) {
      const record = this.record(member);
      if (record !== undefined) records.set(member, record);
    }
    return records;
  }

  /** Deletes the records and promises of slots that this node no longer replicates. */
  retainOwned(isOwned: (slot: number) => boolean): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++)
      if (this.#latest(slot) !== undefined && !isOwned(slot)) this.forget(slot);
    for (const group of [...this.#promises.keys()])
      if (!isOwned(group * this.groupSlots)) this.#promises.delete(group);
  }

  /**
   * Returns true if an accepted, unapplied record contains the key, or did before it was replaced. That write
   * may be committed, so a linearizable read must not be served from the local row.
   */
  hasUnappliedWrite(rowKey: RowKey): boolean {
    if (this.#superseded.size > 0 && this.#superseded.has(rowKey)) return true;
    if (this.#stateCount === 0) return false;
    const state = this.#states[rowKeySlot(rowKey)];
    return state !== undefined && !state.isApplied && state.record.rows.has(rowKey);
  }

  /**
   * The keys of records that were replaced before they were applied here, and that the replacement does not
   * carry, each with that record. Either it never committed, or other replicas have applied it. A read that
   * asked those replicas earlier still depends on this one, so the key stays unreadable until it is resolved.
   * Not persisted: reads in flight start again when a replica restarts.
   */
  get superseded(): ReadonlyMap<RowKey, RecordId> {
    return this.#superseded;
  }

  get hasTooManySuperseded(): boolean {
    return this.#superseded.size >= supersededMax;
  }

  /** Allows reads of the key again, unless a record after `record` has been superseded meanwhile. */
  resolveSuperseded(rowKey: RowKey, record: RecordId): void {
    if (this.#superseded.get(rowKey) === record) this.#superseded.delete(rowKey);
  }

  /** Returns true if the slot's record is not truncated: a write quorum may not have applied its rows. */
  hasPendingRows(slot: number): boolean {
    return (this.#states[slot]?.record.rows.size ?? 0) > 0;
  }

  /**
   * True if a record has stayed untruncated for longer than a healthy write takes, so another replica may
   * lack its rows.
   */
  get hasStalledRecords(): boolean {
    return this.untruncated(this.#now() - writeMsMax).length > 0;
  }

  /**
   * Returns the time of the oldest row in any record of these slots, or Infinity. Such a row may be in no
   * replica's key space yet. Rows that only storage still holds count, because a restart may revive them.
   */
  oldestPendingTime(slotFirst: number, slotEnd: number): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (let slot = slotFirst; slot < slotEnd; slot++) {
      oldest = Math.min(oldest, this.#journal.oldestRetiredTime(slot));
      const state = this.#states[slot];
      if (state !== undefined) oldest = Math.min(oldest, oldestRowTime(state.record));
    }
    return oldest;
  }

  /**
   * Returns one key for each slot whose record was accepted before `acceptedBefore` and is still untruncated.
   */
  untruncated(acceptedBefore: number): readonly RowKey[] {
    const keys: RowKey[] = [];
    for (const { record, acceptedAt } of this.#activeRecords()) {
      const { value: rowKey } = record.rows.keys().next();
      if (rowKey !== undefined && acceptedAt < acceptedBefore) keys.push(rowKey);
    }
    return keys;
  }

  /**
   * Phase 1b: promises the slot's whole group to `ballot`, and notifies `waiter` once the promise is durable.
   * @returns false if a higher ballot was promised
   */
  promise(slot: number, ballot: Ballot, waiter: StoredWaiter): boolean {
    if (isBelow(ballot, this.highestPromised(slot))) return false;
    this.#promises.set(this.groupOf(slot), ballot, waiter);
    return true;
  }

  /**
   * Phase 2b: replaces the slot's record, and notifies `waiter` once the new one is durable. A retransmission
   * is acknowledged again. `waiter` is not called if the record is rejected.
   * @param committed a record known to be committed; if it is the one being replaced, its rows are applied
   *   first
   */
  accept(
    slot: number,
    record: ConsensusRecord,
    committed: RecordId | undefined,
    waiter: StoredWaiter,
  ): AcceptResult {
    if (isBelow(record.ballot, this.promised(slot))) return 'outbid';
    const order = compareRecords(record, this.#latest(slot));
    if (order < 0) return 'superseded';
    if (order === 0) {
      this.#whenDurable(slot, waiter);
      return 'accepted';
    }
    if (committed !== undefined) this.apply(slot, committed, undefined);
    const accepted = new ActiveRecord(this.#events, slot, record, this.#committed(slot), this.#now());
    const refusal = this.#reservations.reserve(accepted, this.#states[slot]);
    if (refusal !== undefined) waiter.stored(refusal);
    else this.#persist(slot, accepted, waiter);
    return 'accepted';
  }

  /**
   * Marks a record as committed and merges its rows into the key space. Notifies `waiter` once they are
   * durable.
   * @returns false if `id` is not the slot's latest record
   */
  apply(slot: number, id: RecordId, waiter: StoredWaiter | undefined): boolean {
    if (compareRecords(this.#latest(slot), id) !== 0) return false;
    const state = this.#states[slot];
    if (state === undefined) {
      this.#quiescent.get(slot)!.isCommitted = true;
      waiter?.stored(undefined);
      return true;
    }
    const { record } = state;
    state.committed = { ballot: record.ballot, number: record.number };
    if (state.isAppliedDurably) {
      this.#tryQuiesce(slot);
      waiter?.stored(undefined);
      return true;
    }
    if (state.isApplied && waiter === undefined) return true;
    state.isApplied = true;
    const merged = new RowsApplied(this.#events, state, waiter);
    for (const [rowKey, row] of record.rows)
      this.#replica.merge(rowKey, row, merged, 'sync', record.bases.get(rowKey));
    return true;
  }

  /**
   * Truncates a committed record whose rows a write quorum has applied, applying them locally first if
   * needed.
   */
  truncate(slot: number, id: RecordId): void {
    const state = this.#states[slot];
    if (state === undefined || compareRecords(state.record, id) !== 0) return;
    state.isAppliedOnQuorum = true;
    if (state.isApplied) this.#tryQuiesce(slot);
    else this.apply(slot, id, undefined);
  }

  /** Makes the slot quiescent once its record is durable and its rows are no longer needed. */
  #tryQuiesce(slot: number): void {
    const state = this.#states[slot];
    if (state === undefined || !state.isAppliedOnQuorum || !state.isAppliedDurably) return;
    if (state.writeBatch !== undefined) return;
    const { record, committed } = state;
    const isCommitted = compareRecords(record, committed) === 0;
    // A quiescent record cannot express that an earlier record is committed, so keep the full state.
    if (!isCommitted && committed !== undefined) return;
    this.#setState(slot, undefined);
    this.#quiescent.set(slot, record, isCommitted, this.#now());
    if (record.rows.size > 0) this.#journal.markChanged(slot);
  }

  /** Takes a checkpoint when one is due, which removes the rows of truncated records from storage. Call several times a second. */
  trimStaleRecords(): void {
    this.#journal.tick(this.#now());
  }

  /**
   * State transfer: adopts a peer's promise and record where they are later than the local ones. Used after
   * data loss, and when the slot moves to this node.
   */
  adopt(slot: number, promised: Ballot, record: ConsensusRecord | undefined, waiter: StoredWaiter): void {
    const group = this.groupOf(slot);
    const both = new AllStored(2, waiter);
    const own = this.#promises.get(group);
    if (own !== undefined && !isBelow(own, promised)) this.#promises.whenDurable(group, both);
    else this.#promises.set(group, promised, both);
    if (record === undefined || compareRecords(record, this.#latest(slot)) <= 0)
      this.#whenDurable(slot, both);
    else this.#persist(slot, new ActiveRecord(this.#events, slot, record, undefined, 0), both);
  }

  /** Deletes the record of a slot that this node no longer replicates. */
  forget(slot: number): void {
    this.#setState(slot, undefined);
    this.#quiescent.delete(slot);
    this.#journal.markDirty(slot);
  }

  #setState(slot: number, state: ActiveRecord | undefined): void {
    const replaced = this.#states[slot];
    this.#states[slot] = state;
    if (state !== undefined) this.#stateCount++;
    if (replaced === undefined) return;
    this.#stateCount--;
    this.#journal.retire(slot, replaced.record);
    if (!replaced.isApplied) this.#reservations.release(replaced);
  }

  /** Notifies `waiter` once the slot's record is durable, synchronously if it already is. */
  #whenDurable(slot: number, waiter: StoredWaiter): void {
    const writeBatch = this.#states[slot]?.writeBatch;
    if (writeBatch === undefined) waiter.stored(undefined);
    else writeBatch.waiters.push(waiter);
  }

  #persist(slot: number, state: ActiveRecord, waiter: StoredWaiter): void {
    const writeBatch = this.#journal.append(slot, state.record);
    if (writeBatch instanceof CodedError) {
      this.#reservations.release(state);
      waiter.stored(writeBatch);
      return;
    }
    const replaced = this.#states[slot];
    if (replaced !== undefined && !replaced.isApplied) {
      const { ballot, number, rows } = replaced.record;
      const id = { ballot, number };
      for (const rowKey of rows.keys()) if (!state.record.rows.has(rowKey)) this.#superseded.set(rowKey, id);
    }
    state.previous = replaced;
    state.writeBatch = writeBatch;
    this.#setState(slot, state);
    writeBatch.waiters.push(state, waiter);
  }

  readonly #events: ActiveRecordEvents = {
    written: (state) => {
      if (state.isLost && this.#states[state.slot] === state) this.#setState(state.slot, state.rollBack());
      this.#tryQuiesce(state.slot);
    },
    applied: (state) => {
      if (state.isApplied || this.#states[state.slot] !== state) this.#reservations.release(state);
      this.#tryQuiesce(state.slot);
    },
  };
}

function encodePromise(ballot: Ballot): Uint8Array {
  const writer = new ByteWriter(64);
  writeBallot(writer, ballot);
  return withChecksum(writer.view());
}

function decodePromise(encoded: Uint8Array): Ballot | undefined {
  const body = verifiedBody(encoded);
  return body === undefined ? undefined : readBallot(new ByteReader(body));
}
