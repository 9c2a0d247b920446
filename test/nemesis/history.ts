/**
 * The history of registers: each request with its times and its result. Values are unique, so a value that is read
 * identifies its write.
 */

/**
 * The classes of keys, by the checks that apply to them. The chaos test gives keys with the prefix `loose:` the policy
 * `PA/EC`; those with `strict:` have the default policy.
 */
export type Group =
  /** `strict:` keys without a TTL. Each is a linearizable register. */
  | 'strict'
  /** `loose:` keys that are overwritten often. */
  | 'loose'
  /** `loose:` keys that are written once. */
  | 'once'
  /** `loose:` keys that are written once and then deleted. */
  | 'gone'
  /** Keys that expire, with either prefix. */
  | 'ttl';

export type OpKind = 'read' | 'write' | 'delete';

export interface Op {
  readonly id: number;
  readonly group: Group;
  readonly key: string;
  readonly kind: OpKind;
  /** The value of a write. */
  readonly value: string;
  readonly client: string;
  /** When it was sent, in milliseconds since the start of the workload. */
  readonly at: number;
  /** When it was answered or reached its deadline; NaN while it is in flight. */
  end: number;
  /** `fail`: certainly not applied. */
  outcome: 'pending' | 'ok' | 'fail' | 'unknown';
  /** For a failure, the first word of the error, or what happened to the connection. */
  code: string;
  /** The value that a successful read returned. */
  seen: string | null;
  /** True if a successful delete found the key. */
  removed: boolean;
  /** For a write with a TTL, the latest time at which the key expires, on the clock of `at`. */
  expireAt: number;
}

/** Returns the latest time at which an operation can take effect, which is infinite unless it succeeded. */
export function endOf(op: Op): number {
  return op.outcome === 'ok' ? op.end : Number.POSITIVE_INFINITY;
}

/** Returns true for a write or delete that may have been applied. */
export function mayApply(op: Op): boolean {
  return op.kind !== 'read' && op.outcome !== 'fail';
}

export function byKey(ops: readonly Op[]): Map<string, Op[]> {
  return Map.groupBy(ops, ({ key }) => key);
}
