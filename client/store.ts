/**
 * The byte-level backend of a `Space`. The client's implementation (`remote-store.ts`) sends commands to a
 * cluster, and the embedded one (`embed/`) calls the node in this process. Code that uses a `Space` works
 * with either.
 */

import type { RespValue } from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import type {
  BlockingCommand,
  ConsistencyArgs,
  RawCommand,
  RawStep,
  RawTransactionResult,
  RawVersions,
  ScanPage,
  WriteParams,
} from './operations.ts';

/** The counters that a `Space` increments. */
export interface SpaceCounters {
  nearHits: number;
  nearMisses: number;
  nearShared: number;
  mergesWritten: number;
  mergesFailed: number;
}

/**
 * Keys include the prefix of the space. The `ConsistencyArgs` parameter overrides the key's policy unless it
 * is empty. Promises reject only with a `DureError`.
 */
export interface Store {
  /** Default deadline of a call. */
  readonly deadlineMs: number;
  readonly counters: SpaceCounters;
  /** Returns true unless the key's policy is known to use a sloppy quorum. */
  isStrict(key: string): boolean;
  /** Returns true if this process holds a replica of the key, which makes caching it pointless. */
  isLocal?(key: string): boolean;
  /**
   * Returns the value of a key, or null. The store owns the bytes, which are valid until the next event-loop
   * iteration.
   */
  get(
    consistency: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<Uint8Array | null>;
  getVersions(
    consistency: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<RawVersions>;
  put(
    consistency: ConsistencyArgs,
    key: string,
    value: Uint8Array,
    params: WriteParams,
    options: CallOptions | undefined,
  ): Promise<void>;
  delete(
    consistency: ConsistencyArgs,
    key: string,
    params: Omit<WriteParams, 'ttlMs'>,
    options: CallOptions | undefined,
  ): Promise<void>;
  /**
   * Atomically executes steps on keys of one slot.
   * @param isRepeatable true if it may be retried even when an earlier attempt may have been applied
   */
  transact(
    consistency: ConsistencyArgs,
    steps: readonly RawStep[],
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<RawTransactionResult>;
  /** Executes a Redis command. The bytes of the reply are valid until the next event-loop iteration. */
  execute(
    consistency: ConsistencyArgs,
    command: RawCommand,
    options: CallOptions | undefined,
  ): Promise<RespValue>;
  /**
   * Executes a blocking command. Aborting `signal` loses no element: either nothing was popped, or the popped
   * element is returned.
   * @param waitMs maximum time to block; may be `Infinity`
   * @returns null on timeout
   * @throws DureError with outcome `unknown` if the node was lost during the wait and may have popped an
   *   element
   */
  wait(
    consistency: ConsistencyArgs,
    command: BlockingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<RespValue>;
  /**
   * Returns one page of the keys that start with `keyPrefix`. A scan starts with cursor `0` and ends when `0`
   * is returned.
   */
  scan(cursor: string, keyPrefix: string, count: number, options: CallOptions | undefined): Promise<ScanPage>;
}
