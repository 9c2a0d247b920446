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
 * 4. `truncate`: a write quorum has applied the rows, so only the record's id and receipts are kept.
 *
 * Records that a leader proposes together form a bundle, and take steps 2 to 4 together (`record-bundle.ts`).
 *
 * A record of `WIDE_SLOT` may hold rows of any slots. The acceptor applies those that it replicates.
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
import { databaseOf } from '../ring/databases.ts';
import { SLOT_COUNT, WIDE_KEY, WIDE_SLOT } from '../ring/slots.ts';
import { isHeadKey, META_PREFIX, type RowKey, rowKeyOf, rowKeySlot } from '../rows/key.ts';
import { AllStored } from './all-stored.ts';
import {
  type ConsensusRecord,
  compareRecords,
  isLent,
  oldestRowTime,
  type RecordId,
  withoutRows,
} from './consensus-record.ts';
import { LatestRecords } from './latest-records.ts';
import { inNamespace, type LoadCallback, loadEntries } from './load-entries.ts';
import { PersistentMap } from './persistent-map.ts';
import { RecordBundle, type ReplacedRecord } from './record-bundle.ts';
import { numberedKey, numberOfKey } from './record-entries.ts';
import { RecordJournal } from './record-journal.ts';
import type { RecordPieces } from './record-pieces.ts';
import { NO_ROWS, needsPieces, piecesOf, type RecordRow, rowIn } from './record-rows.ts';
import { RecordSnapshot } from './record-snapshot.ts';
import type { Replica } from './replica.ts';
import type { StoredWaiter } from './write-batch.ts';

/**
 * The acceptor's response to a proposed record: `accepted`, rejected because a higher ballot was
 * promised (`outbid`), or rejected because a later record is already stored (`superseded`).
 */
export type AcceptResult = 'accepted' | 'outbid' | 'superseded';

/** A record that a leader proposes for a slot. */
export interface ProposedRecord {
  readonly slot: number;
  readonly record: ConsensusRecord;
  /** A record of the slot that is known to be committed. If it is the one being replaced, it is applied first. */
  readonly lastCommitted: RecordId | undefined;
}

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
const pieceBytesDefault = 512 * 1024;

export class ConsensusLog {
  readonly #replica: Replica;
  readonly #now: () => number;
  readonly #namespace: ByteString;
  readonly #isOwned: (slot: number) => boolean;
  readonly #journal: RecordJournal;
  readonly #latest: LatestRecords = new LatestRecords();
  /** The promised ballot per group. Records of lower ballots are rejected. */
  readonly #promises: PersistentMap<Ballot>;
  readonly #superseded: Map<RowKey, RecordId> = new Map();
  /** The number of slots in a group. */
  readonly groupSlots: number;
  /** A record with more bytes of part rows is sent, stored and applied in pieces of about this size. */
  readonly pieceBytes: number;
  /** True if `load` found any record from before the restart. */
  hadRecordsAtStart = false;

  /**
   * @param now monotonic milliseconds
   * @param isOwned returns true if this node stores the slot's rows
   * @param namespace see `inNamespace`
   */
  constructor(
    replica: Replica,
    now: () => number,
    isOwned: (slot: number) => boolean = () => true,
    namespace: ByteString = '',
    pieceBytes: number = pieceBytesDefault,
  ) {
    this.pieceBytes = pieceBytes;
    this.#namespace = namespace;
    this.#isOwned = isOwned;
    this.#replica = replica;
    this.#now = now;
    const { metadata, horizons } = replica;
    const { slotFirst, slotEnd } = horizons.slotsOf(0);
    this.groupSlots = Math.min(groupSlotsMax, slotEnd - slotFirst);
    this.#journal = new RecordJournal(metadata, this.#latest, namespace);
    this.#promises = new PersistentMap({
      metadata,
      keyCount: SLOT_COUNT / this.groupSlots,
      storageKeyOf: (group) => inNamespace(namespace, numberedKey(promisePrefix, group)),
      encode: encodePromise,
    });
  }

  get pieces(): RecordPieces {
    return this.#journal.pieces;
  }

  /** Loads all promises and records from storage. No record can be stored before `done` is called. */
  load(storage: Storage, done: LoadCallback): void {
    const loadPromise = (key: ByteString, value: Uint8Array): boolean => {
      const ballot = decodePromise(value);
      if (ballot !== undefined) this.#promises.load(numberOfKey(promisePrefix, key), ballot);
      return ballot !== undefined;
    };
    const loadRecord = (slot: number, record: ConsensusRecord): void => {
      this.hadRecordsAtStart = true;
      this.#addDurable(slot, record, undefined);
    };
    loadEntries(
      storage,
      this.#namespace,
      [promisePrefix],
      loadPromise,
      (arePromisesRead, promisesDamaged) => {
        this.#journal.load(storage, loadRecord, (areRecordsRead, recordsDamaged) => {
          done(arePromisesRead && areRecordsRead, [...promisesDamaged, ...recordsDamaged]);
        });
      },
    );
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
      const truncated = this.#latest.truncated(slot);
      if (truncated !== undefined) snapshot.setTruncated(slot, truncated);
      for (let each = this.#historyOf(slot); each !== undefined; each = each.previous)
        if (!this.#replica.metadata.isOpen(each.bundle.writeBatch)) snapshot.addSubmitted(slot, each);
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
    const accepted = this.#latest.ballotOf(slot);
    return accepted === undefined || isBelow(accepted, promised) ? promised : accepted;
  }

  /** Returns the highest ballot promised for any slot in this slot's group. */
  highestPromised(slot: number): Ballot | undefined {
    let highest = this.#promises.get(this.groupOf(slot));
    const first = this.groupOf(slot) * this.groupSlots;
    for (let member = first; member < first + this.groupSlots; member++) {
      const ballot = this.#latest.ballotOf(member);
      if (ballot !== undefined && !isBelow(ballot, highest)) highest = ballot;
    }
    return highest;
  }

  record(slot: number): ConsensusRecord | undefined {
    const active = this.#latest.active(slot);
    if (active !== undefined) return active;
    const truncated = this.#latest.truncated(slot);
    return truncated && withoutRows(truncated);
  }

  isLatest(slot: number, id: RecordId): boolean {
    return this.#latest.compare(id, slot) === 0;
  }

  /** Returns the slot's record if it has rows that are not applied here. It may be committed. */
  unapplied(slot: number): ConsensusRecord | undefined {
    const bundle = this.#latest.bundleOf(slot);
    return bundle === undefined || bundle.isApplied ? undefined : bundle.recordOf(slot);
  }

  isSlotLent(slot: number): boolean {
    return this.#latest.hasLoans && isLent(this.#latest.loanOf(slot));
  }

  /** Returns true if the slot's latest record lends the key to the wide leader. Loans cover only database 0. */
  isLent(rowKey: RowKey): boolean {
    return this.isSlotLent(rowKeySlot(rowKey)) && databaseOf(rowKey, 2) === 0;
  }

  /** Like `unapplied`, if that record contains the key. */
  unappliedWith(rowKey: RowKey, slot: number): ConsensusRecord | undefined {
    const record = this.unapplied(slot);
    return record !== undefined && rowIn(record.rows, rowKey) !== undefined ? record : undefined;
  }

  /** Returns one key for each record and slot with rows that are not in storage yet, applied or not. */
  unstoredKeys(): readonly RowKey[] {
    const keys: RowKey[] = [];
    for (const [slot, bundle] of this.#latest.bundles) {
      const rows = bundle.isAppliedDurably ? NO_ROWS : bundle.recordOf(slot)!.rows;
      if (slot === WIDE_SLOT)
        for (const [first] of Map.groupBy(rows, ({ rowKey }) => rowKeySlot(rowKey)).values())
          keys.push(first!.rowKey);
      else if (rows.length > 0) keys.push(rows[0]!.rowKey);
    }
    return keys;
  }

  /**
   * Returns true if a record that was `unapplied` no longer is: it or a later one has been applied. Keys that
   * the later one lacked are `superseded`.
   */
  hasAppliedSince(slot: number, id: RecordId): boolean {
    const bundle = this.#latest.bundleOf(slot);
    if (bundle === undefined || bundle.isApplied) return true;
    return compareRecords(id, bundle.unappliedSince?.get(slot) ?? bundle.recordOf(slot)) < 0;
  }

  /**
   * Drops receipts of truncated records: all after `RECEIPTS_KEPT_MS`, and before that those that `prune`
   * omits. Call it several times a second.
   */
  pruneReceipts(prune: (receipts: ByteString) => ByteString): void {
    this.#latest.pruneReceipts(this.#now(), prune, (slot) => this.#journal.markDirty(slot));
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
      if (this.#latest.ballotOf(slot) !== undefined && !isOwned(slot)) this.forget(slot);
    for (const group of this.#promises.keys())
      if (!isOwned(group * this.groupSlots)) this.#promises.delete(group);
  }

  /**
   * Returns true if an accepted, unapplied record contains the key, or did before it was replaced. That write
   * may be committed, so a linearizable read must not be served from the local row.
   */
  hasUnappliedWrite(rowKey: RowKey): boolean {
    if (this.#superseded.size > 0 && this.#superseded.has(rowKey)) return true;
    return (
      (this.unappliedWith(rowKey, rowKeySlot(rowKey)) ?? this.unappliedWith(rowKey, WIDE_SLOT)) !== undefined
    );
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
    return (this.#latest.active(slot)?.rows ?? NO_ROWS).length > 0;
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
      const active = this.#latest.active(slot);
      if (active !== undefined) oldest = Math.min(oldest, oldestRowTime(active));
    }
    return oldest;
  }

  /**
   * Returns one key for each slot whose record was accepted before `acceptedBefore` and is still untruncated.
   */
  untruncated(acceptedBefore: number): readonly RowKey[] {
    const keys: RowKey[] = [];
    for (const [slot, bundle] of this.#latest.bundles) {
      const rowKey = bundle.since < acceptedBefore ? bundle.recordOf(slot)!.rows[0]?.rowKey : undefined;
      if (rowKey !== undefined) keys.push(slot === WIDE_SLOT ? rowKeyOf(WIDE_KEY) : rowKey);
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
   * Phase 2b: replaces the records of some slots with a bundle, and notifies `waiter` once that is durable. A
   * retransmission is acknowledged again. If one record is rejected, all are, and `waiter` is not called.
   * @param encoded the records as `writeSlotRecord` writes them, which saves encoding them again
   */
  accept(proposed: readonly ProposedRecord[], waiter: StoredWaiter, encoded?: Uint8Array): AcceptResult {
    let isRepeated = false;
    for (const { slot, record } of proposed) {
      if (isBelow(record.ballot, this.promised(slot))) return 'outbid';
      const order = this.#latest.compare(record, slot);
      if (order < 0) return 'superseded';
      isRepeated ||= order === 0;
    }
    if (!isRepeated) this.#acceptNew(proposed, waiter, encoded);
    else {
      // After a restart or a state transfer, this acceptor may have only some of the records.
      const all = new AllStored(proposed.length, waiter);
      for (const one of proposed) {
        if (this.isLatest(one.slot, one.record)) this.#whenDurable(one.slot, all);
        else this.#acceptNew([one], all, undefined);
      }
    }
    return 'accepted';
  }

  #acceptNew(
    proposed: readonly ProposedRecord[],
    waiter: StoredWaiter,
    encoded: Uint8Array | undefined,
  ): void {
    for (const { slot, lastCommitted } of proposed)
      if (lastCommitted !== undefined && this.unapplied(slot) !== undefined)
        this.apply(slot, lastCommitted, undefined);
    const slots = proposed.map(({ slot }) => slot);
    const records = proposed.map(({ record }) => record);
    this.#persist(new RecordBundle(slots, records, this.#now()), waiter, encoded);
  }

  /**
   * Merges the rows of a committed record into the key space, and those of the other records in its bundle.
   * Notifies `waiter` once they are durable.
   * @param count how many records the leader's bundle has
   * @returns false, and does not notify `waiter`, if the bundle is incomplete or already truncated
   */
  apply(slot: number, id: RecordId, waiter: StoredWaiter | undefined, count = 1): boolean {
    if (!this.isLatest(slot, id)) return false;
    const bundle = this.#latest.bundleOf(slot);
    const hasAll = count === 1 || (bundle?.slots.length === count && bundle.isComplete);
    const notified = hasAll ? waiter : undefined;
    if (bundle === undefined || bundle.isAppliedDurably) notified?.stored(undefined);
    else if (!bundle.isApplied || notified !== undefined) this.#mergeRows(bundle, notified);
    return hasAll;
  }

  #mergeRows(bundle: RecordBundle, waiter: StoredWaiter | undefined): void {
    const stored = (error: CodedError | undefined): void => {
      // If the write failed, the rows are not applied after all.
      bundle.isApplied = bundle.isAppliedDurably = error === undefined;
      this.#tryTruncate(bundle);
      waiter?.stored(error);
    };
    let rowCount = 0;
    for (const record of bundle.records) rowCount += record?.rows.length ?? 0;
    bundle.isApplied = true;
    const merged = new AllStored(rowCount, { stored });
    const { slots, records } = bundle;
    for (let at = 0; at < records.length; at++) {
      const rows = records[at]?.rows ?? NO_ROWS;
      if (needsPieces(rows, this.pieceBytes)) this.#mergeLarge(slots[at]!, rows, merged);
      else this.#merge(slots[at]!, rows, merged);
    }
  }

  /** Notifies `waiter` once for each row. */
  #merge(slot: number, rows: readonly RecordRow[], waiter: StoredWaiter): void {
    for (const { rowKey, row, base } of rows) {
      // The wide leader delivers a row to the replicas of its slot.
      if (slot === WIDE_SLOT && !this.#isOwned(rowKeySlot(rowKey))) waiter.stored(undefined);
      else this.#replica.merge(rowKey, row, waiter, 'sync', base);
    }
  }

  /**
   * Like `#merge`, with one piece of the part rows in each write batch. All head rows go first, together: their digests
   * tell readers that parts are missing, as after any other incomplete replication.
   */
  #mergeLarge(slot: number, rows: readonly RecordRow[], waiter: StoredWaiter): void {
    const heads = rows.filter(({ rowKey }) => isHeadKey(rowKey));
    const parts = rows.filter(({ rowKey }) => !isHeadKey(rowKey));
    const pieces = piecesOf(parts, this.pieceBytes);
    const mergeNext = (): void => {
      const piece = pieces.shift();
      if (piece === undefined) return;
      this.#merge(slot, piece, waiter);
      const writeBatch = this.#replica.metadata.openBatch();
      if (writeBatch instanceof CodedError) stored(writeBatch);
      else writeBatch.waiters.push({ stored });
    };
    const stored = (error: CodedError | undefined): void =>
      error === undefined ? mergeNext() : waiter.stored(error);
    this.#merge(slot, heads, waiter);
    mergeNext();
  }

  /**
   * Truncates a committed record whose rows a write quorum has applied, and the other records in its bundle. They
   * are applied locally first if needed.
   */
  truncate(slot: number, id: RecordId): void {
    const bundle = this.#latest.bundleOf(slot);
    if (bundle === undefined || !this.isLatest(slot, id)) return;
    bundle.isAppliedOnQuorum = true;
    if (bundle.isApplied) this.#tryTruncate(bundle);
    else this.#mergeRows(bundle, undefined);
  }

  /** Drops the rows of a bundle once it is durable and they are no longer needed. */
  #tryTruncate(bundle: RecordBundle): void {
    if (!bundle.isAppliedOnQuorum || !bundle.isAppliedDurably) return;
    if (bundle.writeBatch !== undefined) return;
    const now = this.#now();
    const { slots, records } = bundle;
    for (let at = 0; at < records.length; at++) {
      const record = records[at];
      if (record === undefined) continue;
      if (record.rows.length > 0) this.#journal.truncate(slots[at]!, record);
      this.#latest.truncate(slots[at]!, now);
    }
  }

  /** Takes a checkpoint when one is due, which removes the rows of truncated records from storage. Call several times a second. */
  tick(): void {
    this.#latest.tick();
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
    if (record === undefined || this.#latest.compare(record, slot) <= 0) this.#whenDurable(slot, both);
    else this.#persist(new RecordBundle([slot], [record], 0), both, undefined);
  }

  /** Deletes the record of a slot that this node no longer replicates. */
  forget(slot: number): void {
    if (this.#latest.bundleOf(slot) !== undefined) this.#removeActive(slot);
    this.#latest.forget(slot);
    this.#journal.markDirty(slot);
  }

  #removeActive(slot: number): void {
    const bundle = this.#latest.bundleOf(slot)!;
    this.#journal.retire(slot, this.#latest.remove(slot));
    if (!bundle.isApplied) bundle.isComplete = false;
  }

  /** Notifies `waiter` once the slot's record is durable, synchronously if it already is. */
  #whenDurable(slot: number, waiter: StoredWaiter): void {
    const writeBatch = this.#latest.bundleOf(slot)?.writeBatch;
    if (writeBatch === undefined) waiter.stored(undefined);
    else writeBatch.waiters.push(waiter);
  }

  /** Returns the slot's active record, and those that would count if its write failed. */
  #historyOf(slot: number): ReplacedRecord | undefined {
    const bundle = this.#latest.bundleOf(slot);
    return bundle && { record: bundle.recordOf(slot)!, bundle, previous: bundle.replaced?.get(slot) };
  }

  #persist(bundle: RecordBundle, waiter: StoredWaiter, encoded: Uint8Array | undefined): void {
    const writeBatch = this.#journal.append(bundle, encoded);
    if (writeBatch instanceof CodedError) {
      waiter.stored(writeBatch);
      return;
    }
    for (const slot of bundle.slots)
      if (this.#latest.bundleOf(slot) !== undefined) this.#replace(slot, bundle);
    bundle.writeBatch = writeBatch;
    this.#latest.add(bundle);
    const stored = (error: CodedError | undefined): void => {
      bundle.writeBatch = undefined;
      if (error !== undefined) this.#rollBack(bundle);
      else {
        bundle.replaced = undefined;
        this.#tryTruncate(bundle);
      }
      waiter.stored(error);
    };
    writeBatch.waiters.push({ stored });
  }

  /** Removes the slot's active record in favor of the one in `next`. */
  #replace(slot: number, next: RecordBundle): void {
    const replaced = this.#historyOf(slot)!;
    next.replaced ??= new Map();
    next.replaced.set(slot, replaced);
    if (!replaced.bundle.isApplied) {
      const { ballot, number, rows } = replaced.record;
      const id = { ballot, number };
      const carried = next.recordOf(slot)!.rows;
      for (const { rowKey } of rows)
        if (rowIn(carried, rowKey) === undefined) this.#superseded.set(rowKey, id);
      next.unappliedSince ??= new Map();
      next.unappliedSince.set(slot, replaced.bundle.unappliedSince?.get(slot) ?? id);
    }
    this.#removeActive(slot);
  }

  /** Restores the records that a bundle replaced, because its write failed. */
  #rollBack(bundle: RecordBundle): void {
    bundle.isLost = true;
    for (const slot of bundle.slots) {
      if (this.#latest.bundleOf(slot) !== bundle) continue;
      this.#removeActive(slot);
      let last = bundle.replaced?.get(slot);
      while (last?.bundle.isLost) last = last.previous;
      // It counts as unapplied, because its rows may have been lost with the same write.
      if (last !== undefined) this.#addDurable(slot, last.record, last.bundle.unappliedSince);
    }
  }

  #addDurable(slot: number, record: ConsensusRecord, unappliedSince: RecordBundle['unappliedSince']): void {
    const bundle = new RecordBundle([slot], [record], 0);
    bundle.unappliedSince = unappliedSince;
    this.#latest.add(bundle);
    this.#tryTruncate(bundle);
  }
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
