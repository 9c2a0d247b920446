/**
 * The history of updates: counters, transactions over two keys, and locks, with what each client was told.
 *
 * All that counts does so by one, and is told the new count, so one judge serves all: `INCR`; `WATCH`, `GET` and a
 * transaction that sets the next number; and a transaction that takes one from a key and gives it to another of the same
 * slot, whose two numbers always make 0.
 */

/** `strict:` keys are judged; of `loose:` ones, under the default policy, is told how often things went wrong. */
export type KeyPolicy = 'strict' | 'loose';

/** A request that counts, or looks at the count. */
export interface Count {
  readonly policy: KeyPolicy;
  readonly key: string;
  readonly kind: 'add' | 'read';
  readonly client: string;
  /** Milliseconds on the clock of the workload. */
  readonly at: number;
  readonly end: number;
  /** `fail`: certainly not applied. */
  readonly outcome: 'ok' | 'fail' | 'unknown';
  /** The count as the client was told; null where it was told nothing. */
  readonly count: number | null;
  /** Of two keys: what the other one held at that moment, which is as much below 0 as `count` is above. */
  readonly partner?: number | null;
}

/** A lock that a client was given. */
export interface Hold {
  readonly policy: KeyPolicy;
  readonly key: string;
  readonly token: string;
  readonly client: string;
  /** When the client was told that the lock is its own. */
  readonly from: number;
  /** When it began to give it back, or when its time was up. */
  readonly until: number;
  /** What it found in place of its token when it gave the lock back in time, in words; empty if all was well. */
  readonly found: string;
}

export interface UpdateHistory {
  readonly counts: Count[];
  readonly holds: Hold[];
}
