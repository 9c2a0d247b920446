/**
 * The Multi-Paxos messages of a slot's leader (`src/node/consensus/`, docs/internals/consensus.md).
 *
 * | Request | Reply                                      |
 * |---------|--------------------------------------------|
 * | PREPARE | PROMISE                                    |
 * | ACCEPT  | STORED or REFUSED                          |
 * | COMMIT  | STORED or REFUSED                          |
 * | CONFIRM | READ_EQUAL                                 |
 * | FETCH   | one FETCHED per slot, and then FETCHED_ALL |
 *
 * PREPARE, ACCEPT and CONFIRM may instead get REFUSED, or a NACK with the promised ballot. A
 * COMMIT that truncates, and an ACCEPT that a later record has superseded, get no reply.
 *
 * ACCEPT and CONFIRM get READ_FLUSHED_UP_TO if the acceptor knows a later flush of the slot, whose mark it
 * sends in the same frame. If a precondition fails, the reply is READ_TIMESTAMP, which echoes the
 * precondition's timestamp.
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { type Ballot, writeBallot } from '../paxos/ballot.ts';
import { writeFamilyHeader } from './messages.ts';

/**
 * u16 slot, ballot, and an optional record id, which only protocol 6 sends and is ignored. The ballot covers
 * the slot's whole group (`ConsensusLog.groupOf`).
 */
export const PREPARE = 100;
/**
 * The highest timestamp that the acceptor has issued or seen, u16 count, then its records for the group: u16
 * slot, record.
 */
export const PROMISE = 101;
/** u16 slot, ballot, and a byte that is ignored. */
export const NACK = 102;
/**
 * A bundle of records: u16 `BUNDLE`, a blob of the records (u16 slot, u8 0, record), and for each the u32 number of its
 * ballot's last committed record or 0, and its u8 count and preconditions. An acceptor that rejects one rejects all.
 *
 * A large record is sent as several (`src/node/consensus/piece-transfer.ts`). All but the last have u16 `PIECE`, u16 slot, ballot,
 * the transfer's u32 number, the u32 count of its earlier rows, and rows. Their STORED is no vote. The last has u16
 * `AFTER_PIECES`, that number, the u32 count of all those rows, and then what follows `BUNDLE`, without them.
 *
 * Protocol 6 has one record: u16 slot, preconditions, u32 number, record.
 */
export const ACCEPT = 103;
/**
 * u16 slot, ballot, u8 count and the slot's flush marks known to the leader (u8 database, timestamp). With
 * `WITH_PRECONDITIONS`, preconditions follow.
 */
export const CONFIRM = 104;
/** Precedes the STORED for a flush mark if the sender has voted for a record above that mark. */
export const OVERTAKEN = 105;
/**
 * Names a bundle by one of its records: u16 slot, u8 flags, record id. The lowest bit of the flags is *clear*, set if a
 * write quorum has applied the rows. The highest is set if the reply may wait for another frame. The others count the
 * bundle's further records.
 *
 * To a learner, which was not sent ACCEPT: u16 `BUNDLE` and the blob of the records.
 */
export const COMMIT = 106;
/** u16 partition. */
export const FETCH = 107;
/** u16 slot, ballot, optional record. */
export const FETCHED = 108;
export const FETCHED_ALL = 109;

/** Added to the slot of a CONFIRM that has preconditions. Protocol 7. */
export const WITH_PRECONDITIONS = 0x8000;

/** In place of a slot, announces the records of a bundle. Protocol 7. */
export const BUNDLE = 0x8000;
/** Likewise for a large record: see `ACCEPT`. */
export const PIECE = 0x8001;
export const AFTER_PIECES = 0x8002;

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
