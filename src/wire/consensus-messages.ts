/**
 * The Multi-Paxos messages for linearizable keys (`src/node/consensus/`, docs/internals/consensus.md).
 *
 * | Request | Reply                                      |
 * |---------|--------------------------------------------|
 * | PREPARE | PROMISE                                    |
 * | ACCEPT  | STORED or REFUSED                          |
 * | COMMIT  | STORED or REFUSED                          |
 * | CONFIRM | READ_EQUAL                                 |
 * | FETCH   | one FETCHED per slot, and then FETCHED_ALL |
 *
 * PREPARE, ACCEPT and CONFIRM may instead get REFUSED, or a NACK with the promised ballot. An acceptor that
 * knows the outcome of the record that a PREPARE asks about reports it in a NACK, and promises nothing. A
 * COMMIT that truncates, and an ACCEPT that a later record has superseded, get no reply.
 *
 * ACCEPT and CONFIRM get READ_FLUSHED_UP_TO if the acceptor knows a later flush of the slot, whose mark it
 * sends in the same frame. An ACCEPT whose precondition fails gets READ_TIMESTAMP, which echoes the
 * precondition's timestamp.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { type Ballot, writeBallot } from '../paxos/ballot.ts';
import { writeFamilyHeader } from './messages.ts';

/**
 * u16 slot, ballot, and optionally the id of a record of this slot that is in doubt. The ballot covers the
 * slot's whole group (`ConsensusLog.groupOf`).
 */
export const PREPARE = 100;
/**
 * The highest timestamp that the acceptor has issued or seen, u16 count, then its records for the group: u16
 * slot, record.
 */
export const PROMISE = 101;
/** u16 slot, ballot, u8 outcome of the record in doubt: 0 unknown, 1 committed, 2 not committed. */
export const NACK = 102;
/**
 * u16 slot, u8 count and preconditions (key, timestamp), u32 number of the ballot's last committed record or
 * 0, record.
 */
export const ACCEPT = 103;
/** u16 slot, ballot, u8 count and the slot's flush marks known to the leader (u8 database, timestamp). */
export const CONFIRM = 104;
/** Precedes the STORED for a flush mark if the sender has voted for a record above that mark. */
export const OVERTAKEN = 105;
/** u16 slot, u8 clear flag (1 if a write quorum has applied the rows), record id. */
export const COMMIT = 106;
/** u16 partition. */
export const FETCH = 107;
/** u16 slot, ballot, optional record. */
export const FETCHED = 108;
export const FETCHED_ALL = 109;

export function writeSlotBallot(
  writer: ByteWriter,
  type: typeof PREPARE | typeof CONFIRM | typeof NACK,
  id: number,
  slot: number,
  ballot: Ballot,
): void {
  writeFamilyHeader(writer, type, id);
  writer.u16(slot);
  writeBallot(writer, ballot);
}

/** Writes an optional value, preceded by a presence byte. */
export function writeOptional<T>(
  writer: ByteWriter,
  value: T | undefined,
  write: (writer: ByteWriter, value: T) => void,
): void {
  writer.u8(value === undefined ? 0 : 1);
  if (value !== undefined) write(writer, value);
}

export function readOptional<T>(reader: ByteReader, read: (reader: ByteReader) => T): T | undefined {
  return reader.u8() === 0 ? undefined : read(reader);
}
