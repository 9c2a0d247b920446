/**
 * What the main program asks of the load generator, and what it gets back: plain values that pass
 * between the two processes.
 */

import type { Latency } from './latency.ts';

export interface Target {
  readonly host: string;
  readonly port: number;
}

/** `resp`: the Redis protocol. `etcd`: the Put of etcd over gRPC. */
export type Protocol = 'resp' | 'etcd';

/**
 * `eval`: a script that reads a key and writes it. `push-pop`: LPUSH and RPOP together. `fill-hash` writes what `hgetall`
 * reads, 20 fields. `mget` reads ten keys, `…-2` has two, and `multi` is a transaction of two INCRs.
 */
export type Operation =
  | 'set'
  | 'get'
  | 'incr'
  | 'eval'
  | 'hset'
  | 'push-pop'
  | 'sadd'
  | 'zadd'
  | 'hgetall'
  | 'mget'
  | 'mget-2'
  | 'mset-2'
  | 'del-2'
  | 'multi'
  | 'fill-hash';

export interface LoadJob {
  readonly protocol: Protocol;
  /** Connections are dealt out to these in turn. */
  readonly targets: readonly Target[];
  /** A connection asks only for keys of which its node is the master (`routes.ts`); otherwise for any. */
  readonly isRouted: boolean;
  readonly operation: Operation;
  /** Each pipeline has a random one of these instead. Those of a single key must have the keys of `operation`. */
  readonly mix?: readonly Operation[];
  /** Each key once, and done; otherwise random keys for the time given. */
  readonly isOnce: boolean;
  /**
   * The measured time lasts until the last reply. Otherwise it ends with operations in flight, which distorts a short
   * round of long pipelines.
   */
  readonly isDrained?: boolean;
  /** Each change is followed by `WAIT waitReplicas`, and done when that answers. 0: no WAIT. */
  readonly waitReplicas: number;
  readonly connections: number;
  /** Operations that a connection sends at once; it sends the next ones when all have answered. */
  readonly pipeline: number;
  readonly keys: number;
  /** The number of the first key; 0 if omitted. */
  readonly firstKey?: number;
  readonly valueBytes: number;
  readonly warmUpMs: number;
  readonly measureMs: number;
  readonly seed: number;
}

export interface LoadResult {
  readonly operations: number;
  readonly errors: number;
  /** The first error, in the server's words. */
  readonly firstError?: string;
  readonly elapsedMs: number;
  readonly latency: Latency;
  /** Time on a core that the generator itself took while it measured. */
  readonly generatorCpuMs: number;
}

/** Messages from the generator: the measured time begins, is over; nothing is in flight any more. */
export type LoadMessage =
  | { readonly kind: 'measuring' }
  | { readonly kind: 'measured' }
  | { readonly kind: 'done'; readonly result: LoadResult }
  | { readonly kind: 'failed'; readonly message: string };
