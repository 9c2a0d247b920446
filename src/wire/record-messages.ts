/**
 * Messages of strict slots (`src/node/strict/`): ballots, and the redo records that are decided by them.
 *
 * PREPARE is answered by PROMISE, CONFIRM by READ_EQUAL, RECORD and DECIDED by STORED or REFUSED; each of the four may be answered by
 * OUTBID, with the ballot that the slot is promised to. RECORD and CONFIRM are answered by READ_FLUSHED_UP_TO where a later flush of the
 * slot is known, of which the same frame tells; RECORD by READ_STAMP, with the stamp of a guard that is not met.
 * Where an owner knows what became of the record that a PREPARE asks about, it says so in an OUTBID, and promises nothing. FETCH is
 * answered by a FETCHED for each slot and one FETCHED_ALL.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { type Ballot, writeBallot } from '../paxos/ballot.ts';
import { writeFamilyHead } from './messages.ts';

/**
 * u16 slot, ballot, the id of a record of this slot if its leader does not know what became of it. The slot stands for all that are
 * promised with it (`RedoRecords.groupOf`).
 */
export const PREPARE = 100;
/** The highest stamp that was issued or seen here, u16 count, and the records that are here of these slots: u16 slot, record. */
export const PROMISE = 101;
/** u16 slot, ballot, u8 what became of the record that a PREPARE asked about: 0 if that is not known, 1 decided, 2 void. */
export const OUTBID = 102;
/**
 * u16 slot, u8 count and guards (key, stamp), u32 number of the record of this ballot that was decided last or 0, record.
 */
export const RECORD = 103;
/** u16 slot, ballot, u8 count and the flushes of the slot that the leader knows (u8 database, stamp). */
export const CONFIRM = 104;
/** Before the STORED for the stamp of a flush: a record was voted for here that it does not kill. */
export const OVERTAKEN = 105;
/** u16 slot, u8 1 if it lies among the rows of a majority, record id. */
export const DECIDED = 106;
/** u16 partition. */
export const FETCH = 107;
/** u16 slot, ballot, record if there is one. */
export const FETCHED = 108;
export const FETCHED_ALL = 109;

export function writeSlotBallot(
  writer: ByteWriter,
  type: typeof PREPARE | typeof CONFIRM | typeof OUTBID,
  id: number,
  slot: number,
  ballot: Ballot,
): void {
  writeFamilyHead(writer, type, id);
  writer.u16(slot);
  writeBallot(writer, ballot);
}

/** Something that may be left out: a byte tells whether it is there. */
export function writeMaybe<T>(
  writer: ByteWriter,
  value: T | undefined,
  write: (writer: ByteWriter, value: T) => void,
): void {
  writer.u8(value === undefined ? 0 : 1);
  if (value !== undefined) write(writer, value);
}

export function readMaybe<T>(reader: ByteReader, read: (reader: ByteReader) => T): T | undefined {
  return reader.u8() === 0 ? undefined : read(reader);
}
