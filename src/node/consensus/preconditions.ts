/**
 * Guards: a record tells the stamps of the keys that its round ran on without asking anybody, and an owner takes it only if it holds the
 * same. With three owners that one and the leader are a read quorum, so the first write of a key needs no READ before it.
 */

import type { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { Plan } from '../../coordinator/plan.ts';
import type { Replica } from '../../replica/replica.ts';
import { isRowKey, type RowKey } from '../../rows/key.ts';
import { compareStamps, rowStamp, STAMP_BYTES, type Stamp } from '../../rows/row.ts';

export interface Guard {
  readonly rowKey: RowKey;
  /** Without a row that of the last flush. */
  readonly stamp: Stamp;
}

export const NO_GUARDS: readonly Guard[] = [];

/** A round that saw more keys asks for them. */
export const GUARDS_MAX = 255;

/**
 * Whether the leader and any other owner are a read quorum. Both others are to be live: the leader takes the record only after one of
 * them, so with one alone two disks would write one after the other.
 */
export function mayGuard({ targets, remotesLive, otherMask }: Plan, r: number): boolean {
  return r === 2 && otherMask === 0 && targets.length === 3 && remotesLive.length === 2;
}

/** Whether a replica holds just that, durably. False also where it cannot tell. */
export function isMet(replica: Replica, { rowKey, stamp }: Guard): boolean {
  if (replica.isPending(rowKey)) return false;
  if (replica.holdsStamp(rowKey, stamp)) return true;
  try {
    const row = replica.held(rowKey);
    return compareStamps(row === undefined ? replica.flushes.of(rowKey) : rowStamp(row), stamp) === 0;
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return false;
  }
}

export function writeGuards(writer: ByteWriter, guards: readonly Guard[]): void {
  writer.u8(guards.length);
  for (const { rowKey, stamp } of guards) {
    writer.text(rowKey);
    writer.raw(stamp);
  }
}

/** @throws CodedError `protocol` for what is no row key */
export function readGuards(reader: ByteReader): readonly Guard[] {
  const guards: Guard[] = [];
  for (let left = reader.u8(); left > 0; left--) {
    const rowKey = reader.text();
    if (!isRowKey(rowKey)) throw new CodedError('protocol', 'none', 'a guard of no row key');
    guards.push({ rowKey, stamp: reader.raw(STAMP_BYTES) });
  }
  return guards;
}
