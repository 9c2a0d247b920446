/**
 * Messages with which a node detects that its disk has lost data (`src/node/repair/recovery/disk-loss-detector.ts`).
 *
 * A starting node asks each member for its record of this node (ASK, TELL). Once it has verified its disk, it
 * periodically reports its durable progress (MARK), which the members store.
 *
 *   ASK     no body; answered by TELL with the same id
 *   TELL    20-byte flush mark | u8 1 if a record follows | record
 *   MARK    record: the sender's verified durable state
 *   record  u32 generation | u48 actor | u48 reserved | u48 time, u16 logical of the mark
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { TIMESTAMP_BYTES, writeFamilyHeader } from './messages.ts';

export const DISK_RECORD_REQUEST = 60;
export const DISK_RECORD_REPLY = 61;
export const DISK_RECORD_MARK = 62;

/** A member's durable state as of its last report. */
export interface DiskRecord {
  /** How many times it has lost its disk. */
  readonly generation: number;
  readonly actor: number;
  /** Counters of that actor below this may have been issued. */
  readonly reserved: number;
  /** The highest clock reading known to be durable on its disk. */
  readonly time: number;
  readonly logical: number;
}

export function writeDiskRecordRequest(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, DISK_RECORD_REQUEST, id);
}

/**
 * @param flushedUpTo the flush mark, which a node that lost its disk must learn before it serves requests
 * @param record undefined if the sender has no record of the asker
 */
export function writeDiskRecordReply(
  writer: ByteWriter,
  id: number,
  flushedUpTo: Uint8Array,
  record: DiskRecord | undefined,
): void {
  writeFamilyHeader(writer, DISK_RECORD_REPLY, id);
  writer.raw(flushedUpTo);
  writer.u8(record === undefined ? 0 : 1);
  if (record !== undefined) writeDiskRecord(writer, record);
}

export function writeDiskRecordMark(writer: ByteWriter, record: DiskRecord): void {
  writeFamilyHeader(writer, DISK_RECORD_MARK, 0);
  writeDiskRecord(writer, record);
}

/** Size of a record, in messages and on disk. */
export const DISK_RECORD_BYTES = 24;

export function writeDiskRecord(writer: ByteWriter, record: DiskRecord): void {
  writer.u32(record.generation);
  writer.u48(record.actor);
  writer.u48(record.reserved);
  writer.u48(record.time);
  writer.u16(record.logical);
}

/** @throws CodedError `protocol` if the message is truncated */
export function readDiskRecord(reader: ByteReader): DiskRecord {
  const generation = reader.u32();
  const actor = reader.u48();
  const reserved = reader.u48();
  const time = reader.u48();
  return { generation, actor, reserved, time, logical: reader.u16() };
}

/** @throws CodedError `protocol` if the message is truncated */
export function readDiskRecordReply(reader: ByteReader): {
  readonly flushedUpTo: Uint8Array;
  readonly record: DiskRecord | undefined;
} {
  const flushedUpTo = reader.raw(TIMESTAMP_BYTES);
  return { flushedUpTo, record: reader.u8() === 0 ? undefined : readDiskRecord(reader) };
}
