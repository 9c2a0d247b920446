/**
 * The rows that an acceptor has received ahead of a large record. Each piece is stored as it arrives, so the journal
 * only names the pieces when it stores the record. See "Large records" in docs/internals/consensus.md.
 *
 * A piece is not a vote: recovery ignores it unless a record names it. Pieces are deleted only by a checkpoint, which
 * also replaces every entry that names them.
 */

import { type ByteString, transientWriter } from '../base/bytes.ts';
import { appendChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import { type Ballot, compareBallots } from '../paxos/ballot.ts';
import type { ConsensusRecord } from './consensus-record.ts';
import { inNamespace } from './load-entries.ts';
import type { MetadataStore } from './metadata-store.ts';
import { pieceKey, sequenceOfPiece, slotOfPiece } from './record-entries.ts';
import { type RecordRow, rowsBytes, writeRows } from './record-rows.ts';
import type { StoredWaiter } from './write-batch.ts';

/** Identifies the pieces of one record. The leader numbers its transfers per slot and ballot. */
export interface TransferId {
  readonly slot: number;
  readonly ballot: Ballot;
  readonly number: number;
}

export interface Piece {
  readonly transfer: TransferId;
  /** The number of rows in the transfer's earlier pieces. */
  readonly offset: number;
  readonly rows: readonly RecordRow[];
}

/** A record without its last rows, and the keys of the pieces that hold those. */
export interface SplitRecord {
  readonly rest: ConsensusRecord;
  readonly pieceKeys: readonly ByteString[];
}

interface Transfer {
  readonly id: TransferId;
  readonly rows: RecordRow[];
  readonly keys: ByteString[];
  /** When its latest piece arrived, in monotonic milliseconds. */
  addedAt: number;
}

export interface PieceOwner {
  readonly metadata: MetadataStore;
  /** See `inNamespace`. */
  readonly namespace: ByteString;
  /** Returns the slot's latest record, unless it is truncated. */
  active(slot: number): ConsensusRecord | undefined;
  /** Adds the slot to the next checkpoint. */
  markDirty(slot: number): void;
}

/** A transfer whose record has not followed within this many milliseconds is abandoned. */
const abandonedMs = 10_000;

export class RecordPieces {
  /** False if storage does not outlast the process. */
  isDurable = false;
  /** The keys of the pieces that the next checkpoint deletes. */
  obsoleteKeys: ByteString[] = [];

  readonly #owner: PieceOwner;
  #transfers: readonly Transfer[] = [];
  #nextSequence = 0;

  constructor(owner: PieceOwner) {
    this.#owner = owner;
  }

  /** Reports a piece from before the restart. If its record is still needed, the checkpoint stores that whole. */
  found(key: ByteString): void {
    this.#nextSequence = Math.max(this.#nextSequence, sequenceOfPiece(key) + 1);
    this.obsoleteKeys.push(key);
    this.#owner.markDirty(slotOfPiece(key));
  }

  /**
   * Stores a piece, and notifies `waiter` once it is durable. A first piece ends the slot's unfinished transfer.
   * @param now monotonic milliseconds
   */
  add({ transfer: id, offset, rows }: Piece, now: number, waiter: StoredWaiter): void {
    const transfer = offset === 0 ? this.#begin(id, now) : this.#find(id, offset);
    if (transfer === undefined) {
      waiter.stored(new CodedError('unavailable', 'fail', 'an earlier piece of the record is missing'));
      return;
    }
    transfer.addedAt = now;
    for (const row of rows) transfer.rows.push(row);
    if (this.isDurable) this.#store(transfer, rows, waiter);
    else waiter.stored(undefined);
  }

  #begin(id: TransferId, now: number): Transfer {
    this.#drop((other) => other.id.slot === id.slot && !this.#isInUse(other));
    const transfer = { id, rows: [], keys: [], addedAt: now };
    this.#transfers = [...this.#transfers, transfer];
    return transfer;
  }

  #store(transfer: Transfer, rows: readonly RecordRow[], waiter: StoredWaiter): void {
    const { metadata, namespace } = this.#owner;
    const key = pieceKey(transfer.id.slot, this.#nextSequence++);
    transfer.keys.push(key);
    const writer = transientWriter(rowsBytes(rows) + 8);
    writeRows(writer, rows, true);
    const stored = (error: CodedError | undefined): void => {
      if (error !== undefined) this.#drop((other) => other === transfer);
      waiter.stored(error);
    };
    const rejection = metadata.put(inNamespace(namespace, key), appendChecksum(writer), { stored });
    if (rejection !== undefined) stored(rejection);
  }

  #find({ slot, ballot, number }: TransferId, rowCount: number): Transfer | undefined {
    return this.#transfers.find(
      ({ id, rows }) =>
        id.slot === slot &&
        id.number === number &&
        rows.length === rowCount &&
        compareBallots(id.ballot, ballot) === 0,
    );
  }

  /** Returns the record with the rows of its transfer appended, or undefined if some are missing. */
  joined(rest: ConsensusRecord, id: TransferId, rowCount: number): ConsensusRecord | undefined {
    const transfer = this.#find(id, rowCount);
    return transfer && { ...rest, rows: rest.rows.concat(transfer.rows) };
  }

  /** The inverse of `joined`. Returns undefined if the record must be stored whole. */
  split(record: ConsensusRecord): SplitRecord | undefined {
    if (this.#transfers.length === 0) return undefined;
    const transfer = this.#transfers.find((each) => isSuffixOf(each, record));
    if (transfer === undefined) return undefined;
    return {
      rest: { ...record, rows: record.rows.slice(0, -transfer.rows.length) },
      pieceKeys: transfer.keys,
    };
  }

  /** Drops the pieces of a record that was truncated or replaced. */
  release(record: ConsensusRecord): void {
    if (this.#transfers.length > 0) this.#drop((transfer) => isSuffixOf(transfer, record));
  }

  /** Drops all pieces, so that their records are stored whole from now on. */
  clear(): void {
    this.#drop(() => true);
  }

  /** @param now monotonic milliseconds */
  tick(now: number): void {
    if (this.#transfers.length > 0)
      this.#drop((transfer) => now - transfer.addedAt > abandonedMs && !this.#isInUse(transfer));
  }

  #isInUse(transfer: Transfer): boolean {
    const record = this.#owner.active(transfer.id.slot);
    return record !== undefined && isSuffixOf(transfer, record);
  }

  #drop(isDropped: (transfer: Transfer) => boolean): void {
    const dropped = this.#transfers.filter(isDropped);
    this.#transfers = this.#transfers.filter((transfer) => !dropped.includes(transfer));
    for (const { id, keys } of dropped) {
      this.obsoleteKeys.push(...keys);
      this.#owner.markDirty(id.slot);
    }
  }
}

/** Compares by identity: only the record that a transfer was made for shares its row objects. */
function isSuffixOf({ rows }: Transfer, record: ConsensusRecord): boolean {
  return record.rows.at(-1) === rows.at(-1) && record.rows.at(-rows.length) === rows[0];
}
