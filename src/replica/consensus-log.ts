/**
 * The Paxos acceptor's durable state (Multi-Paxos: Lamport 2001): the promised ballot for each group of
 * slots, and the latest accepted record for each slot. Both are stored as metadata records, outside the key
 * space.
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
 * again, which is idempotent. The keys of a record that is replaced before step 3 stay unreadable for
 * linearizable reads (`superseded`). See docs/internals/consensus.md.
 */

import { ByteReader, type ByteString, ByteWriter, transientWriter } from '../base/bytes.ts';
import { appendChecksum, verifiedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import { type Ballot, compareBallots, isBelow, readBallot, writeBallot } from '../paxos/ballot.ts';
import type { Storage } from '../ports/storage.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { META_PREFIX, type RowKey, rowKeySlot } from '../rows/key.ts';
import { type Row, rowTime } from '../rows/row.ts';
import { AllStored } from './all-stored.ts';
import {
  type ConsensusRecord,
  compareRecords,
  NO_BASES,
  NO_ROWS,
  RECEIPTS_KEPT_MS,
  type RecordId,
  readRecord,
  writeRecord,
} from './consensus-record.ts';
import { NO_FLUSHES } from './flush-marks.ts';
import { PersistentMap } from './persistent-map.ts';
import { QuiescentRecords } from './quiescent-records.ts';
import type { Replica } from './replica.ts';
import type { StoredWaiter } from './write-batch.ts';

/** The in-memory state of a slot that is not quiescent (see `quiescent-records.ts`). */
interface SlotState {
  readonly record: ConsensusRecord;
  /** The latest record known to be committed: this one or an earlier one. Not persisted. */
  committed: RecordId | undefined;
  /** The record's rows have been merged into the local key space. Not persisted. */
  isApplied: boolean;
  /** The applied rows are durable. */
  isAppliedDurably: boolean;
  /** A write quorum has applied the rows, so the record no longer needs them. */
  isAppliedOnQuorum: boolean;
  /** When the record was accepted, in monotonic milliseconds; 0 if it was loaded from storage or adopted. */
  readonly acceptedAt: number;
}

/**
 * The acceptor's response to a proposed record: `accepted`, rejected because a higher ballot was
 * promised (`outbid`), or rejected because a later record is already stored (`superseded`).
 */
export type AcceptResult = 'accepted' | 'outbid' | 'superseded';

/** Storage key prefix of accepted records; the slot number follows. */
export const CONSENSUS_RECORD_PREFIX: ByteString = `${META_PREFIX}record`;
/** Storage key prefix of promises; the group number follows. */
const promisePrefix: ByteString = `${META_PREFIX}promise`;
const loadPageSize = 1000;

function storageKeyOf(prefix: ByteString, key: number): ByteString {
  return `${prefix}${String.fromCharCode(key >> 8, key & 0xff)}`;
}

/**
 * Maximum slots in a group: adjacent slots of one partition that share a promise, few enough for their
 * records to fit one message.
 */
const groupSlotsMax = 16;

/** A healthy write is applied on all replicas and truncated within this many milliseconds. */
const writeMsMax = 1000;

/**
 * Milliseconds after which a stale stored record is rewritten without its rows, unless a newer one has
 * replaced it. Every stale record that a restart finds must be committed again.
 */
const staleMsMax = 200;

/** With this many superseded keys, the acceptor takes no further records until some are resolved. */
const supersededMax = 100_000;

export class ConsensusLog {
  readonly #replica: Replica;
  readonly #now: () => number;
  readonly #states: PersistentMap<SlotState>;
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
    this.#states = new PersistentMap({
      metadata,
      storageKeyOf: (slot) => storageKeyOf(CONSENSUS_RECORD_PREFIX, slot),
      encode: ({ record }) => encodeRecord(record),
      // The rows applied since may have been lost along with the later record.
      onRollback: (state) => {
        state.isApplied = state.isAppliedDurably = state.record.rows.size === 0;
      },
    });
    this.#promises = new PersistentMap({
      metadata,
      storageKeyOf: (group) => storageKeyOf(promisePrefix, group),
      encode: encodePromise,
    });
  }

  /** Loads all promises and records from storage. */
  load(storage: Storage, done: LoadCallback): void {
    const loadPromise = (group: number, ballot: Ballot): void => this.#promises.load(group, ballot);
    const loadRecord = (slot: number, record: ConsensusRecord): void => {
      this.hadRecordsAtStart = true;
      // A record accepted since startup is newer than the stored one.
      if (this.#latest(slot) !== undefined) return;
      this.#states.load(slot, stateOf(record, undefined, 0));
      this.#tryQuiesce(slot);
    };
    loadByPrefix(storage, promisePrefix, decodePromise, loadPromise, (arePromisesRead, promisesDamaged) => {
      loadByPrefix(
        storage,
        CONSENSUS_RECORD_PREFIX,
        decodeRecord,
        loadRecord,
        (areRecordsRead, recordsDamaged) => {
          done(arePromisesRead && areRecordsRead, [...promisesDamaged, ...recordsDamaged]);
        },
      );
    });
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
    const state = this.#states.get(slot);
    const quiescent = this.#quiescent.get(slot);
    if (state !== undefined || quiescent === undefined) return state?.record;
    const { ballot, number, receipts } = quiescent;
    return { ballot, number, flushes: NO_FLUSHES, rows: NO_ROWS, bases: NO_BASES, receipts };
  }

  /**
   * Returns the id of the slot's latest record without allocating. The result is mutable, so do not retain
   * it.
   */
  #latest(slot: number): RecordId | undefined {
    return this.#states.get(slot)?.record ?? this.#quiescent.get(slot);
  }

  /** Returns the id of the slot's latest record that is known to be committed. It has been applied here. */
  #committed(slot: number): RecordId | undefined {
    const state = this.#states.get(slot);
    if (state !== undefined) return state.committed;
    const quiescent = this.#quiescent.get(slot);
    return quiescent?.isCommitted ? { ballot: quiescent.ballot, number: quiescent.number } : undefined;
  }

  /** Returns the slot's record if it has rows that are not applied here. It may be committed. */
  unapplied(slot: number): ConsensusRecord | undefined {
    const state = this.#states.get(slot);
    return state === undefined || state.isApplied ? undefined : state.record;
  }

  /** Returns the slots that have an `unapplied` record. */
  unappliedSlots(): readonly number[] {
    return [...this.#states.keys()].filter((slot) => this.unapplied(slot) !== undefined);
  }

  /**
   * Returns true if a record that was `unapplied` no longer is: it or a later one has been applied. Keys that
   * the later one lacked are `superseded`.
   */
  hasAppliedSince(slot: number, id: RecordId): boolean {
    const state = this.#states.get(slot);
    return state === undefined || state.isApplied || compareRecords(state.committed, id) >= 0;
  }

  /**
   * Drops receipts of truncated records: all after `RECEIPTS_KEPT_MS`, and before that those that `prune`
   * omits. Call it about once a second.
   */
  pruneReceipts(prune: (receipts: ByteString) => ByteString): void {
    this.#quiescent.pruneReceipts(this.#now() - RECEIPTS_KEPT_MS, prune);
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
    if (this.#states.size === 0) return false;
    const state = this.#states.get(rowKeySlot(rowKey));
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
    return (this.#states.get(slot)?.record.rows.size ?? 0) > 0;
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
   * replica's key space yet. Stale stored records count, because a restart revives them.
   */
  oldestPendingTime(slotFirst: number, slotEnd: number): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (let slot = slotFirst; slot < slotEnd; slot++) {
      oldest = Math.min(oldest, this.#quiescent.staleTime(slot));
      const state = this.#states.get(slot);
      if (state !== undefined) oldest = Math.min(oldest, oldestTime(state.record));
    }
    return oldest;
  }

  /**
   * Returns one key for each slot whose record was accepted before `acceptedBefore` and is still untruncated.
   */
  untruncated(acceptedBefore: number): readonly RowKey[] {
    const keys: RowKey[] = [];
    for (const slot of this.#states.keys()) {
      const { record, acceptedAt } = this.#states.get(slot)!;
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
    this.#promises.set(this.groupOf(slot), ballot, (error) => waiter.stored(error));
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
      this.#states.whenDurable(slot, waiter);
      return 'accepted';
    }
    if (committed !== undefined) this.apply(slot, committed, undefined);
    const accepted = stateOf(record, this.#committed(slot), this.#now());
    this.#persist(slot, accepted, waiter);
    return 'accepted';
  }

  /**
   * Marks a record as committed and merges its rows into the key space. Notifies `waiter` once they are
   * durable.
   * @returns false if `id` is not the slot's latest record
   */
  apply(slot: number, id: RecordId, waiter: StoredWaiter | undefined): boolean {
    if (compareRecords(this.#latest(slot), id) !== 0) return false;
    const state = this.#states.get(slot);
    if (state === undefined) {
      this.#quiescent.get(slot)!.isCommitted = true;
      waiter?.stored(undefined);
      return true;
    }
    const { record } = state;
    state.committed = { ballot: record.ballot, number: record.number };
    state.isApplied = true;
    const stored = (error: CodedError | undefined): void => {
      // If the write failed, the rows are not applied after all.
      state.isApplied = state.isAppliedDurably = error === undefined;
      this.#tryQuiesce(slot);
      waiter?.stored(error);
    };
    const merged = new AllStored(record.rows.size, { stored });
    for (const [rowKey, row] of record.rows)
      this.#replica.merge(rowKey, row, merged, 'sync', record.bases.get(rowKey));
    return true;
  }

  /**
   * Truncates a committed record whose rows a write quorum has applied, applying them locally first if
   * needed.
   */
  truncate(slot: number, id: RecordId): void {
    const state = this.#states.get(slot);
    if (state === undefined || compareRecords(state.record, id) !== 0) return;
    state.isAppliedOnQuorum = true;
    if (state.isApplied) this.#tryQuiesce(slot);
    else this.apply(slot, id, undefined);
  }

  /** Makes the slot quiescent once its record is durable and its rows are no longer needed. */
  #tryQuiesce(slot: number): void {
    const state = this.#states.get(slot);
    if (state === undefined || !state.isAppliedOnQuorum || !state.isAppliedDurably) return;
    const { record, committed } = state;
    const isCommitted = compareRecords(record, committed) === 0;
    // A quiescent record cannot express that an earlier record is committed, so keep the full state.
    if (!isCommitted && committed !== undefined) return;
    if (!this.#states.release(slot)) return;
    // Share one ballot object per group: every write reads it, so it tends to stay in the CPU cache.
    const promised = this.#promises.get(this.groupOf(slot));
    const isPromised = promised !== undefined && compareBallots(promised, record.ballot) === 0;
    this.#quiescent.set(
      slot,
      isPromised ? promised : record.ballot,
      record.number,
      record.receipts,
      isCommitted,
      this.#now(),
    );
    if (record.rows.size > 0) this.#quiescent.markStale(slot, oldestTime(record), this.#now());
  }

  /**
   * Rewrites the stored records of slots that have stayed quiescent, without their rows. Call periodically.
   */
  trimStaleRecords(): void {
    const now = this.#now();
    for (const slot of this.#quiescent.takeStale(now - staleMsMax)) {
      const time = this.#quiescent.staleTime(slot);
      const stored = (error: CodedError | undefined): void => {
        if (error === undefined) this.#quiescent.clearStale(slot);
        else if (this.#quiescent.get(slot) !== undefined) this.#quiescent.markStale(slot, time, now);
      };
      // A later record is being written, but that write may fail: try again later.
      if (this.#states.get(slot) !== undefined) this.#quiescent.markStale(slot, time, now);
      else {
        const encoded = encodeRecord(this.record(slot)!);
        const refusal = this.#replica.metadata.put(storageKeyOf(CONSENSUS_RECORD_PREFIX, slot), encoded, {
          stored,
        });
        if (refusal !== undefined) stored(refusal);
      }
    }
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
    else this.#promises.set(group, promised, (error) => both.stored(error));
    if (record === undefined || compareRecords(record, this.#latest(slot)) <= 0)
      this.#states.whenDurable(slot, both);
    else this.#persist(slot, stateOf(record, undefined, 0), both);
  }

  /** Deletes the record of a slot that this node no longer replicates. */
  forget(slot: number): void {
    this.#states.delete(slot);
    this.#quiescent.delete(slot);
  }

  #persist(slot: number, state: SlotState, waiter: StoredWaiter): void {
    const replaced = this.#states.get(slot);
    if (replaced !== undefined && !replaced.isApplied) {
      const { ballot, number, rows } = replaced.record;
      const id = { ballot, number };
      for (const rowKey of rows.keys()) if (!state.record.rows.has(rowKey)) this.#superseded.set(rowKey, id);
    }
    this.#states.set(slot, state, (error, later) => {
      if (error === undefined) this.#quiescent.clearStale(slot);
      this.#tryQuiesce(slot);
      // A later write of the same record may still succeed, so the outcome is unknown.
      const mayStillBeStored = error !== undefined && later?.record === state.record;
      waiter.stored(mayStillBeStored ? new CodedError(error.code, 'unknown', error.message) : error);
    });
  }
}

function stateOf(record: ConsensusRecord, committed: RecordId | undefined, acceptedAt: number): SlotState {
  const isEmpty = record.rows.size === 0;
  return {
    record,
    committed,
    isApplied: isEmpty,
    isAppliedDurably: isEmpty,
    isAppliedOnQuorum: isEmpty,
    acceptedAt,
  };
}

/** Returns the time of the record's oldest row, or Infinity if it has none. */
function oldestTime({ rows }: ConsensusRecord): number {
  let oldest = Number.POSITIVE_INFINITY;
  for (const row of rows.values()) oldest = Math.min(oldest, rowTime(row));
  return oldest;
}

/** Returns the rows of a stored record, or none if it is damaged. For test oracles. */
export function rowsOfStoredRecord(encoded: Uint8Array): ReadonlyMap<RowKey, Row> {
  return decodeRecord(encoded)?.rows ?? NO_ROWS;
}

function encodeRecord(record: ConsensusRecord): Uint8Array {
  // Size the buffer up front: a growing writer would copy the rows repeatedly.
  let bytes = 160 + record.receipts.length;
  for (const [rowKey, row] of record.rows) bytes += rowKey.length + row.length + 27;
  const writer = transientWriter(bytes);
  writeRecord(writer, record);
  return appendChecksum(writer);
}

/** Returns undefined if the stored record is damaged. */
export function decodeRecord(encoded: Uint8Array): ConsensusRecord | undefined {
  const body = verifiedBody(encoded);
  return body === undefined ? undefined : readRecord(new ByteReader(body));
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

/** Receives whether every range read succeeded, and the keys of damaged entries. */
type LoadCallback = (areRead: boolean, damaged: readonly ByteString[]) => void;

/** Loads all metadata records under a prefix, one page at a time. */
function loadByPrefix<V>(
  storage: Storage,
  prefix: ByteString,
  decode: (encoded: Uint8Array) => V | undefined,
  load: (key: number, value: V) => void,
  done: LoadCallback,
): void {
  let areRead = true;
  const damaged: ByteString[] = [];
  const loadPage = (from: ByteString): void => {
    storage.range({ from, to: `${prefix}\xff\xff`, limit: loadPageSize }, (error, entries) => {
      if (error !== undefined) areRead = false;
      for (const { key, value } of entries) {
        const at = prefix.length;
        const decoded = decode(value);
        if (decoded === undefined) damaged.push(key);
        else load((key.charCodeAt(at) << 8) | key.charCodeAt(at + 1), decoded);
      }
      if (error === undefined && entries.length === loadPageSize) loadPage(`${entries.at(-1)!.key}\0`);
      else done(areRead, damaged);
    });
  };
  loadPage(prefix);
}
