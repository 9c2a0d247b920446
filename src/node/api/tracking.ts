/**
 * Key tracking for client-side caching: clients are notified when their cached values become stale. See
 * docs/coding/client-side-caching.md for the guarantees.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';

/** A client of this node that caches what it reads. */
export interface CachingClient {
  /**
   * Invalidates a key, or all keys if undefined. The call may arrive while a read of the old value is in
   * flight; it then also invalidates that read's result.
   */
  invalidate(key: ByteString | undefined): void;
}

/** Gauges, and a counter since startup. */
export interface TrackingStats {
  readonly clients: number;
  /** Number of tracked keys, and of pairs of key and client. */
  readonly keys: number;
  readonly items: number;
  readonly prefixes: number;
  /** Invalidations sent to this node's clients, counted once per client. */
  readonly invalidations: number;
}

export interface TrackingApi {
  /**
   * Maximum number of tracked keys; the oldest are invalidated to make room. 0 means no limit other than
   * memory.
   */
  keysMax: number;
  /**
   * Enables tracking for a client. Once `done` reports success, all reachable nodes report changes to this
   * node.
   * @param prefixes key prefixes whose changes the client receives even without a read, added to its existing
   *   ones
   */
  begin(
    client: CachingClient,
    prefixes: readonly ByteString[],
    done: (error: CodedError | undefined) => void,
  ): void;
  end(client: CachingClient): void;
  /** Tracks a key for the client until the key next changes. Call it before the read begins. */
  track(client: CachingClient, key: ByteString): void;
  readonly stats: TrackingStats;
}
