/** The messages between a benchmark and its load generator, which is another process. */

import type { Latency } from './latency.ts';

export interface Target {
  readonly host: string;
  readonly port: number;
}

/** `resp`: the Redis protocol. `etcd`: the Put of etcd over gRPC. `http`: Dure's HTTP API. */
export type Protocol = 'resp' | 'etcd' | 'http';

/**
 * The requests of one operation. The generator replaces `<key>` by a number below `LoadJob.keys`, `<member>` by one below
 * `members`, `<random>` by nine random digits, and `<value>` by `LoadJob.valueBytes` bytes. Numbers have leading zeros.
 */
export interface Recipe {
  readonly commands: readonly (readonly string[])[];
  /**
   * The RESP type of each reply and array element, in order, with `_` for a null. If it is omitted, any reply is accepted
   * that holds no error, null or empty array.
   */
  readonly replyTypes?: string | undefined;
  /** Every bulk string of the reply has `LoadJob.valueBytes` bytes. */
  readonly readsValues?: boolean;
  /** Only writes wait for replicas. */
  readonly isWrite: boolean;
  /** Each `<key>` is drawn separately. Otherwise all are the same. */
  readonly spansSlots?: boolean;
  /** 100 if omitted. */
  readonly members?: number;
  /** The equivalent request for the protocol `http`. */
  readonly http?: HttpRequest;
}

export interface HttpRequest {
  /** The method and the path. */
  readonly line: string;
  readonly body?: string;
  readonly contentType?: string;
}

/**
 * `eval`: a script that reads a key and writes it. `push-pop`: LPUSH and RPOP together. `fill-hash` writes what `hgetall`
 * reads, 20 fields. `mget` reads ten keys, `…-2` has two, and `multi` is a transaction of two INCRs.
 */
export type OperationName =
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

export type Operation = OperationName | Recipe;

export interface LoadJob {
  readonly protocol: Protocol;
  /** Connections are spread evenly over these. */
  readonly targets: readonly Target[];
  /** A connection asks only for keys of which its node is the master (`routes.ts`); otherwise for any. */
  readonly isRouted: boolean;
  readonly operation: Operation;
  /** Each pipeline has a random one of these instead. Those of a single key must have the keys of `operation`. */
  readonly mix?: readonly Operation[];
  /** Use each key once, in order. Otherwise keys are random, and the job runs for `measureMs`. */
  readonly isOnce: boolean;
  /**
   * The measured time lasts until the last reply. Otherwise it ends with operations in flight, which distorts a short
   * round of long pipelines.
   */
  readonly isDrained?: boolean;
  /** Each pipeline of writes ends with `WAIT waitReplicas`, whose reply completes them. 0 for no WAIT. */
  readonly waitReplicas: number;
  /** That command is `WAITAOF 1 waitReplicas`, which also waits for the fsyncs. */
  readonly waitsForFsync?: boolean | undefined;
  readonly connections: number;
  /** Operations that a connection sends at once; it sends the next ones when all are complete. */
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
  /** The text of the first error. */
  readonly firstError?: string;
  readonly elapsedMs: number;
  readonly latency: Latency;
  /** The generator's own CPU time during the measurement. */
  readonly generatorCpuMs: number;
}

/** Messages from the generator: the measured time begins; it ends; the job has finished; it has failed. */
export type LoadMessage =
  | { readonly kind: 'measuring' }
  | { readonly kind: 'measured' }
  | { readonly kind: 'done'; readonly result: LoadResult }
  | { readonly kind: 'failed'; readonly message: string };
