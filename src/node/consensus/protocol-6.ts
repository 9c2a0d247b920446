/** What consensus needs while a member speaks peer protocol 6. See "Upgrades" in docs/internals/consensus.md. */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { RECEIPTS_PROTOCOL, readRecord, writeRecord } from '../../replica/consensus-record.ts';
import type { FlushMark } from '../../replica/flush-marks.ts';
import { compareRowTimestamp, type Row, TIMESTAMP_BYTES, type Timestamp } from '../../rows/row.ts';
import { isSiblingsRow } from '../../rows/siblings.ts';
import { ACCEPT } from '../../wire/consensus-messages.ts';
import { writeFamilyHeader } from '../../wire/messages.ts';
import { mayPeersDropRows, type NodeContext } from '../shared/context.ts';
import { type Accept, type ConditionalRecord, conditionalRecord } from './codec.ts';
import type { Leadership, LeadershipDone, ProposeDone, StoredVersion } from './leadership.ts';
import { checkedKey, NO_PRECONDITIONS } from './preconditions.ts';

/** Like `writeAccept`. The message has one record, and all its preconditions are exact. */
export function writeOlderAccept(
  writer: ByteWriter,
  id: number,
  { slot, record, lastCommitted, preconditions }: ConditionalRecord,
  isConditional: boolean,
): void {
  const sent = isConditional ? preconditions : NO_PRECONDITIONS;
  writeFamilyHeader(writer, ACCEPT, id);
  writer.u16(slot);
  writer.u8(sent.length);
  for (const { rowKey, timestamp } of sent) {
    writer.text(rowKey);
    writer.raw(timestamp);
  }
  writer.u32(lastCommitted?.number ?? 0);
  writeRecord(writer, record, RECEIPTS_PROTOCOL - 1);
}

/** Like `readAccept`, after the slot. */
export function readOlderAccept(reader: ByteReader, slot: number): Accept {
  const preconditions = Array.from({ length: reader.u8() }, () => ({
    rowKey: checkedKey(reader.text()),
    timestamp: reader.raw(TIMESTAMP_BYTES),
    isExact: true,
  }));
  const committedNumber = reader.u32();
  return {
    proposed: [conditionalRecord(slot, readRecord(reader), committedNumber, preconditions)],
    encoded: undefined,
  };
}

/** A record in doubt, and the steps that its batch can take. `read` and `written` are as in `outcomeOfRecord`. */
interface RecordInDoubt {
  readonly slot: number;
  readonly deadline: number;
  /** The slot's flush marks when the batch began. */
  readonly flushes: readonly FlushMark[];
  readonly read: Timestamp | undefined;
  readonly written: Row;
  proposeEmpty(leadership: Leadership, done: ProposeDone): void;
  readLatest(done: (error: CodedError | undefined, latest: StoredVersion) => void): void;
  giveUp(): void;
  readonly done: ProposeDone;
}

/**
 * Finds out whether a record in doubt was committed, because its requests cannot be retried. A record without new
 * writes, under a new ballot, either commits it or supersedes it.
 */
export function findOutcome(
  context: NodeContext,
  consensus: { acquireLeadership(slot: number, deadline: number, done: LeadershipDone): void },
  record: RecordInDoubt,
): void {
  const { replica } = context;
  const { slot, deadline, flushes, read, written } = record;
  const settled: ProposeDone = (failure, progress) => {
    if (failure === 'retry') findOutcome(context, consensus, record);
    else if (failure !== undefined) record.giveUp();
    else {
      record.readLatest((error, latest) => {
        const mayBeGone =
          replica.flushes.isAbove(slot, flushes) || (mayPeersDropRows(context) && !latest.row);
        const outcome = error !== undefined || mayBeGone ? 'unknown' : outcomeOfRecord(read, written, latest);
        if (outcome === 'unknown') record.giveUp();
        else record.done(outcome === 'committed' ? undefined : 'retry', progress);
      });
    }
  };
  consensus.acquireLeadership(slot, deadline, (_, leadership) => {
    if (leadership === undefined || context.now() >= deadline) record.giveUp();
    else {
      leadership.adoptFlushes(replica.flushes.ofSlot(slot));
      record.proposeEmpty(leadership, settled);
    }
  });
}

/**
 * Infers from a key's latest version whether a record in doubt was committed. This stands in for receipts, which
 * members on protocol 6 drop.
 * @param read the key's timestamp that the record's batch read, if any
 * @param written the key's row in the record
 * @param latest the key's version at a quorum, after a later record of the slot has been committed
 */
function outcomeOfRecord(
  read: Timestamp | undefined,
  written: Row,
  { row, timestamp }: StoredVersion,
): 'committed' | 'not-committed' | 'unknown' {
  const order = compareRowTimestamp(written, timestamp);
  if (order === 0) return 'committed';
  // Timestamps do not order rows with siblings.
  const isOrdered = !isSiblingsRow(written) && (row === undefined || !isSiblingsRow(row));
  if (isOrdered) return order > 0 ? 'not-committed' : 'unknown';
  const isUnchanged = row === undefined || (read !== undefined && compareRowTimestamp(row, read) === 0);
  return isUnchanged ? 'not-committed' : 'unknown';
}
