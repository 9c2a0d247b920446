/** Decides whether this node has room for more replicas. */

import type { StorageStats } from '../../../ports/storage.ts';
import type { SizeLimit } from '../../api/eviction.ts';

export interface Usage {
  readonly storage: StorageStats;
  /** Undefined if the node has no disk, or its free space is unknown. */
  readonly diskFreeBytes: number | undefined;
  readonly limit: SizeLimit;
  /** The size of the live rows, which counts towards `limit`. */
  readonly liveBytes: number;
}

/** New rows need this multiple of their size in free space, because compaction writes files before it deletes others. */
const diskReserveFactor = 2;

/** @param growth the share by which its data would grow */
export function hasRoomFor(growth: number, { storage, diskFreeBytes, limit, liveBytes }: Usage): boolean {
  if (storage.full === true) return false;
  if (diskFreeBytes !== undefined && diskReserveFactor * growth * storage.bytesDisk > diskFreeBytes)
    return false;
  // A cache is always at its limit, and makes room by eviction.
  const isCache = limit.policy.startsWith('allkeys-');
  return limit.bytesMax === 0 || isCache || liveBytes * (1 + growth) <= limit.bytesMax;
}
