/**
 * Messages by which a node finds out whether its disk lost data (`src/node/recovery/disk-loss-detector.ts`).
 *
 * A node that starts asks each member what it remembers of it (ASK, TELL). Once it is sure that its disk is whole, it
 * tells them now and then how far it has come (MARK), so that they have something to remember.
 *
 * ```
 * ASK     —                                        answered by TELL with the same id
 * TELL    20 bytes flushed up to | u8 known | record, if known
 * MARK    record                                   "this is what I hold durably, and I am sure of it"
 * record  u32 generation | u48 actor | u48 reserved | u48 time, u16 logical of the mark
 * ```
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { writeFamilyHead } from './messages.ts';

const stampBytes = 20;

export const DISK_RECORD_ASK = 60;
export const DISK_RECORD_TELL = 61;
export const DISK_RECORD_MARK = 62;

/** Where a member stood when it was last sure of itself. */
export interface DiskRecord {
  /** How often it had lost its disk. */
  readonly generation: number;
  readonly actor: number;
  /** Counters of that actor below this may have been issued. */
  readonly reserved: number;
  /** The greatest clock reading that its disk is known to have reached. */
  readonly time: number;
  readonly logical: number;
}

export function writeDiskRecordAsk(writer: ByteWriter, id: number): void {
  writeFamilyHead(writer, DISK_RECORD_ASK, id);
}

/**
 * @param flushedUpTo the stamp of the last flush: whoever lost its disk must know it before it answers
 * @param record undefined: "I never met you".
 */
export function writeDiskRecordTell(
  writer: ByteWriter,
  id: number,
  flushedUpTo: Uint8Array,
  record: DiskRecord | undefined,
): void {
  writeFamilyHead(writer, DISK_RECORD_TELL, id);
  writer.raw(flushedUpTo);
  writer.u8(record === undefined ? 0 : 1);
  if (record !== undefined) writeDiskRecord(writer, record);
}

export function writeDiskRecordMark(writer: ByteWriter, record: DiskRecord): void {
  writeFamilyHead(writer, DISK_RECORD_MARK, 0);
  writeDiskRecord(writer, record);
}

/** Bytes of a record, in messages and on disk. */
export const DISK_RECORD_BYTES = 24;

export function writeDiskRecord(writer: ByteWriter, record: DiskRecord): void {
  writer.u32(record.generation);
  writer.u48(record.actor);
  writer.u48(record.reserved);
  writer.u48(record.time);
  writer.u16(record.logical);
}

/** @throws CodedError `protocol` when bytes are missing. */
export function readDiskRecord(reader: ByteReader): DiskRecord {
  const generation = reader.u32();
  const actor = reader.u48();
  const reserved = reader.u48();
  const time = reader.u48();
  return { generation, actor, reserved, time, logical: reader.u16() };
}

/** @throws CodedError `protocol` when bytes are missing. */
export function readDiskRecordTell(reader: ByteReader): {
  readonly flushedUpTo: Uint8Array;
  readonly record: DiskRecord | undefined;
} {
  const flushedUpTo = reader.raw(stampBytes);
  return { flushedUpTo, record: reader.u8() === 0 ? undefined : readDiskRecord(reader) };
}
