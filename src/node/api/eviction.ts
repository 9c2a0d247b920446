/** The size limit of a node, and the eviction policies, under the names that Redis uses. */

import type { ByteString } from '../../base/bytes.ts';

export const EVICTION_POLICIES = [
  'volatile-lru',
  'volatile-lfu',
  'volatile-random',
  'volatile-ttl',
  'allkeys-lru',
  'allkeys-lfu',
  'allkeys-random',
  'noeviction',
] as const;

export type EvictionPolicy = (typeof EVICTION_POLICIES)[number];

export interface SizeLimit {
  /** The most bytes of live rows on each node; 0 for no limit. */
  readonly bytesMax: number;
  readonly policy: EvictionPolicy;
}

export const NO_SIZE_LIMIT: SizeLimit = { bytesMax: 0, policy: 'noeviction' };

/** The cluster metadata entries that override the configured limit. These are also their names in CONFIG. */
export const MAXMEMORY_METADATA_KEY: ByteString = 'maxmemory';
export const MAXMEMORY_POLICY_METADATA_KEY: ByteString = 'maxmemory-policy';

/** Why a node refuses writes that add data: its live rows have reached the limit, or its tombstones theirs. */
export type FullReason = 'data' | 'tombstones';

/** The result of OBJECT IDLETIME and OBJECT FREQ. */
export interface KeyAccess {
  /** Milliseconds since the key was last read or written. */
  readonly idleMs: number;
  /** The logarithmic access counter of Redis, from 0 to 255. Undefined unless the policy is LFU. */
  readonly frequency: number | undefined;
}
