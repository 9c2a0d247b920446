/**
 * The history of counters, transfers and locks.
 *
 * Three operations increment a counter by one and return its new value, so that one checker serves all: `INCR`; `WATCH`,
 * `GET` and a transaction that sets the next number; and a transaction that moves one unit between two keys of a slot,
 * whose values always sum to 0.
 */

/** Anomalies are violations on `strict:` keys, which have the default policy. On `loose:` keys they are only counted. */
export type KeyPolicy = 'strict' | 'loose';

/** An increment or a read of a counter. */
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
  /** The value in the reply; null if there was none. */
  readonly count: number | null;
  /** For a transfer, the value of the other key, which must be `-count`. */
  readonly partner?: number | null;
}

/** The time during which a client held a lock. */
export interface Hold {
  readonly policy: KeyPolicy;
  readonly key: string;
  readonly token: string;
  readonly client: string;
  /** When the lock was granted. */
  readonly from: number;
  /** When the client began to release it, or its lease ended. */
  readonly until: number;
  /** What the client found instead of its token when it released the lock in time; empty if it found the token. */
  readonly found: string;
}

export interface UpdateHistory {
  readonly counts: Count[];
  readonly holds: Hold[];
}
