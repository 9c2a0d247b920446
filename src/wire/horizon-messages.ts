/**
 * Messages of a tombstone horizon round (`src/node/repair/tombstones/horizon-round.ts`). FENCE asks a replica to
 * reject late rows with timestamps up to a given time, and is answered by FENCED or FENCE_REFUSED. HORIZON
 * announces that all replicas were found equal, which makes that time the horizon.
 */

import type { ByteWriter } from '../base/bytes.ts';
import { writeFamilyHeader } from './messages.ts';

/** u16 partition, u48 time. */
export const FENCE = 50;
/** No body. */
export const FENCED = 51;
/** u8 reason: an index into `FENCE_REFUSALS`. */
export const FENCE_REFUSED = 52;
/** u16 partition, u48 time. No reply. */
export const HORIZON = 53;

/** The reasons for which a replica refuses to raise its fence. */
export const FENCE_REFUSALS: readonly string[] = [
  'the time is too recent by its clock',
  'it lost data and is still rebuilding',
  'it is not a replica of the partition',
  'its storage rejected the write',
  'an earlier linearizable write is unfinished',
];

export function writeFence(writer: ByteWriter, id: number, partition: number, time: number): void {
  writeFamilyHeader(writer, FENCE, id);
  writer.u16(partition);
  writer.u48(time);
}

export function writeFenced(writer: ByteWriter, id: number): void {
  writeFamilyHeader(writer, FENCED, id);
}

export function writeFenceRefused(writer: ByteWriter, id: number, reason: number): void {
  writeFamilyHeader(writer, FENCE_REFUSED, id);
  writer.u8(reason);
}

export function writeHorizon(writer: ByteWriter, id: number, partition: number, time: number): void {
  writeFamilyHeader(writer, HORIZON, id);
  writer.u16(partition);
  writer.u48(time);
}
