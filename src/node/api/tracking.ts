/**
 * Tracking, as upper layers see it: clients that keep values are told when those are old. What is promised is told in
 * docs/coding/client-side-caching.md.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';

/** Somebody at this node who keeps what it read. */
export interface CachingClient {
  /**
   * What it keeps of a key is old, or (undefined) what it keeps of all keys may be. It may come while a read is under way
   * that brings the old value: then it counts for what that brings.
   */
  invalidate(key: ByteString | undefined): void;
}

/** Gauges, and a counter since start. */
export interface TrackingFigures {
  readonly clients: number;
  /** Keys that clients of this node may keep, and how many clients keep them, added up. */
  readonly keys: number;
  readonly items: number;
  readonly prefixes: number;
  /** Invalidations that clients of this node were told, one a client. */
  readonly invalidations: number;
}

export interface TrackingApi {
  /** So many keys are remembered; the oldest are invalidated to make room. 0 for as many as memory allows. */
  keysMax: number;
  /**
   * Begins to tell a client. When `done` was called without an error, all nodes that are reached know that this one wants
   * to hear of changes.
   * @param prefixes of keys that it is told of whether it read them or not; those it has already stay
   */
  begin(
    client: CachingClient,
    prefixes: readonly ByteString[],
    done: (error: CodedError | undefined) => void,
  ): void;
  end(client: CachingClient): void;
  /** The client will keep what it reads of the key: to be said before the read begins. It is told of the next change. */
  track(client: CachingClient, key: ByteString): void;
  readonly figures: TrackingFigures;
}
