/** Decodes the bodies of ACCEPT and COMMIT (`src/wire/consensus-messages.ts`). */

import type { ByteReader } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import {
  type ConsensusRecord,
  type RecordId,
  readRecord,
  readRecordId,
} from '../../replica/consensus-record.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { isRowKey, rowKeySlot } from '../../rows/key.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { WITH_NEXT_RECORD, WITH_PRECONDITION_KINDS } from '../../wire/consensus-messages.ts';
import { type Precondition, readPreconditions } from './preconditions.ts';

export interface Accept {
  readonly slot: number;
  readonly preconditions: readonly Precondition[];
  readonly lastCommitted: RecordId | undefined;
  readonly record: ConsensusRecord;
}

export interface Commit {
  readonly slot: number;
  readonly isClear: boolean;
  readonly record: RecordId;
}

/** Reads bodies for as long as they have `WITH_NEXT_RECORD`. */
export function readChain<T>(
  reader: ByteReader,
  read: (reader: ByteReader, flagged: number) => T,
): readonly T[] {
  const bodies: T[] = [];
  for (let hasNext = true; hasNext; ) {
    const flagged = reader.u16();
    hasNext = (flagged & WITH_NEXT_RECORD) !== 0;
    bodies.push(read(reader, flagged & ~WITH_NEXT_RECORD));
  }
  return bodies;
}

/** @throws CodedError `protocol` for a malformed row, or one of another slot */
export function readAccept(reader: ByteReader, flagged: number): Accept {
  const slot = flagged & ~WITH_PRECONDITION_KINDS;
  const preconditions = readPreconditions(reader, flagged !== slot);
  const number = reader.u32();
  const record = readRecord(reader);
  for (const [rowKey, row] of record.rows) {
    if (!isRowKey(rowKey) || rowKeySlot(rowKey) !== slot || row.length < ROW_HEADER_BYTES)
      throw new CodedError('protocol', 'none', 'an ACCEPT with a truncated row or a row of another slot');
  }
  const lastCommitted = number === 0 ? undefined : { ballot: record.ballot, number };
  return { slot, preconditions, lastCommitted, record };
}

export function readCommit(reader: ByteReader, slot: number): Commit {
  return { slot: checkedSlot(slot), isClear: reader.u8() === 1, record: readRecordId(reader) };
}

export function readSlot(reader: ByteReader): number {
  return checkedSlot(reader.u16());
}

/** @throws CodedError `protocol` for a slot number that is out of range */
export function checkedSlot(slot: number): number {
  if (slot < SLOT_COUNT) return slot;
  throw new CodedError('protocol', 'none', `a message about slot ${slot}`);
}
