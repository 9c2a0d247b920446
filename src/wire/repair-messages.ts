/**
 * Anti-entropy messages (family 4): the initiator's requests and their replies.
 *
 * Two replicas compare the roots of their Merkle trees (ROOTS), then the children of differing nodes level by
 * level (NODES), then the keys and timestamps in differing buckets (ENTRIES). Only then are rows transferred
 * (PUSH, FETCH).
 *
 * The responder keeps no state between messages. Every request specifies the hash width (`exact`), the salt,
 * and the maximum age of cached leaves.
 */

import type { ByteReader, ByteString, ByteWriter } from '../base/bytes.ts';

export const REPAIR_ROOTS = 40;
export const REPAIR_ROOTS_REPLY = 41;
export const REPAIR_NODES = 42;
export const REPAIR_NODES_REPLY = 43;
export const REPAIR_ENTRIES = 44;
export const REPAIR_ENTRIES_REPLY = 45;
export const REPAIR_FETCH = 46;
export const REPAIR_ROWS = 47;
export const REPAIR_PUSH = 48;
export const REPAIR_PUSHED = 49;

/** The first protocol version with `RepairHeader.range`. */
export const PROTOCOL_VERSION_REPAIR_RANGES = 11;

/** The row keys in [`from`, `to`). */
export interface KeyRange {
  readonly from: ByteString;
  readonly to: ByteString;
}

/** The header of every request. */
export interface RepairHeader {
  /**
   * Use full hashes. Required when the result advances a tombstone horizon, where a collision is
   * unacceptable.
   */
  readonly exact: boolean;
  /** Something is waiting for the result, so the responder may spend more of its time. */
  readonly urgent: boolean;
  /** Reread all rows instead of using cached leaves. */
  readonly rescan: boolean;
  /** Differs in each session, so that a collision of short hashes does not persist. */
  readonly salt: number;
  /** Maximum age of a cached leaf. */
  readonly ageMs: number;
  /**
   * Limits ENTRIES or FETCH to these keys of its buckets. The responder may end the range earlier, so the body of its
   * reply begins with the key at which it did.
   */
  readonly range?: KeyRange | undefined;
}

const flagExact = 1;
const flagUrgent = 2;
const flagRescan = 4;
const flagRange = 8;
const ageMax = 0xffff_ffff;

/** Begins a request's body. Bodies are blobs, so that an obsolete one can be skipped. */
export function writeRepairHeader(writer: ByteWriter, header: RepairHeader): void {
  const { exact, urgent, rescan, range } = header;
  writer.u8(
    (exact ? flagExact : 0) | (urgent ? flagUrgent : 0) | (rescan ? flagRescan : 0) | (range ? flagRange : 0),
  );
  writer.u16(header.salt);
  writer.u32(Math.max(0, Math.min(ageMax, Math.floor(header.ageMs))));
  if (range === undefined) return;
  writer.text(range.from);
  writer.text(range.to);
}

export function readRepairHeader(reader: ByteReader): RepairHeader {
  const flags = reader.u8();
  const salt = reader.u16();
  return {
    exact: (flags & flagExact) !== 0,
    urgent: (flags & flagUrgent) !== 0,
    rescan: (flags & flagRescan) !== 0,
    salt,
    ageMs: reader.u32(),
    range: flags & flagRange ? { from: reader.text(), to: reader.text() } : undefined,
  };
}

/** The status at the start of a reply. Only a success is followed by the low byte of the responder's generation, and a body. */
export const REPAIR_OK = 0;
/** Too many requests are in progress; retry later. */
export const REPAIR_BUSY = 1;
/** The storage read or write failed. */
export const REPAIR_FAILED = 2;
/** Frames from the initiator were lost, possibly with requests. Sent unsolicited, with id 0. */
export const REPAIR_MISSED = 3;

/** Writes the low `bytes` bytes of a 32-bit hash. */
export function writeShortHash(writer: ByteWriter, hash: number, bytes: number): void {
  for (let shift = (bytes - 1) * 8; shift >= 0; shift -= 8) writer.u8((hash >>> shift) & 0xff);
}

export function readShortHash(reader: ByteReader, bytes: number): number {
  let hash = 0;
  for (let i = 0; i < bytes; i++) hash = hash * 256 + reader.u8();
  return hash;
}

/** Writes the next value of an ascending list, as a one-byte delta if possible. Start with `before` = -1. */
export function writeAscending(writer: ByteWriter, value: number, before: number): void {
  const step = value - before;
  if (step < 0xff) writer.u8(step);
  else {
    writer.u8(0xff);
    writer.u16(value);
  }
}

export function readAscending(reader: ByteReader, before: number): number {
  const step = reader.u8();
  return step < 0xff ? before + step : reader.u16();
}

/** Writes flags as a bitmap, eight per byte. */
export function writeBits(writer: ByteWriter, bits: readonly boolean[]): void {
  for (let at = 0; at < bits.length; at += 8) {
    let byte = 0;
    for (let i = 0; i < 8; i++) if (bits[at + i]) byte |= 1 << i;
    writer.u8(byte);
  }
}

export function readBits(reader: ByteReader, count: number): boolean[] {
  const bits: boolean[] = [];
  let byte = 0;
  for (let i = 0; i < count; i++) {
    if (i % 8 === 0) byte = reader.u8();
    bits.push((byte & (1 << (i % 8))) !== 0);
  }
  return bits;
}
