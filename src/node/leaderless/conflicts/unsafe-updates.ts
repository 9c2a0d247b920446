/**
 * Counts locks, counters and WATCH transactions on keys that are not linearizable. Two clients may both succeed there: under
 * a logged policy only in a network partition, and under a leaderless one in any failover.
 *
 * The status shows each count with the prefix of the latest key whose policy the operator should review, and `dure status`
 * turns that into advice. A counter under a logged policy, such as `PA/EC`, is counted but gets no advice: that is the
 * recommended policy for counters.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { isLinearizablePolicy, isLoggedPolicy, type Policy } from '../../../policy/policy.ts';
import { rowKeyOf } from '../../../rows/key.ts';
import type { NodeOptions } from '../../api/options.ts';
import type { UnsafeUpdatesStatus, UpdateFamily } from '../../api/status.ts';
import { prefixOf } from '../../execution/versions/sibling-monitor.ts';

/** Returns true if updates under `policy` are linearizable with `n` replicas. */
function isSafe(policy: Policy, n: number): boolean {
  return n < 2 || isLinearizablePolicy(policy, n);
}

function needsAdvice(family: UpdateFamily, policy: Policy, n: number): boolean {
  return !isSafe(policy, n) && !(family === 'counter' && isLoggedPolicy(policy, n));
}

export class UnsafeUpdates {
  readonly #familyOf: NonNullable<NodeOptions['familyOf']>;
  readonly #latest: Map<UpdateFamily, { count: number; key: ByteString }> = new Map();

  constructor(familyOf: NodeOptions['familyOf']) {
    this.#familyOf = familyOf ?? (() => undefined);
  }

  /**
   * Records an update that a client sent to this node.
   * @param n the size of a replica set
   */
  record(key: ByteString, policy: Policy, n: number, operation: string, args: readonly Uint8Array[]): void {
    if (isSafe(policy, n)) return;
    const family = this.#familyOf(operation, args);
    if (family === undefined) return;
    const known = this.#latest.get(family);
    if (known === undefined) this.#latest.set(family, { count: 1, key });
    else {
      known.count++;
      if (needsAdvice(family, policy, n)) known.key = key;
    }
  }

  status(policyOf: (key: ByteString) => Policy, n: number): readonly UnsafeUpdatesStatus[] {
    return [...this.#latest].map(([family, { count, key }]) => {
      const prefix = needsAdvice(family, policyOf(key), n) ? prefixOf(rowKeyOf(key)) : '';
      return { family, count, prefix };
    });
  }
}
