/**
 * Counts locks, counters and WATCH transactions on keys whose policy does not make them safe: during a
 * network partition, or with W=1 any failover, two clients may both succeed.
 * The status shows each count with the prefix of the latest key, so
 * that an operator learns which keys need a linearizable policy.
 *
 * Linearizable keys, plain reads and blind writes are not counted.
 */

import type { ByteString } from '../../base/bytes.ts';
import { isLinearizablePolicy, type Policy } from '../../policy/policy.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { NodeOptions } from '../api/options.ts';
import type { UnsafeUpdatesStatus, UpdateFamily } from '../api/status.ts';
import { prefixOf } from './sibling-monitor.ts';

/** Returns true if updates under `policy` are linearizable with `n` replicas. */
function isSafe(policy: Policy, n: number): boolean {
  return n < 2 || isLinearizablePolicy(policy, n);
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
      known.key = key;
    }
  }

  status(policyOf: (key: ByteString) => Policy, n: number): readonly UnsafeUpdatesStatus[] {
    return [...this.#latest].map(([family, { count, key }]) => {
      const prefix = isSafe(policyOf(key), n) ? '' : prefixOf(rowKeyOf(key));
      return { family, count, prefix };
    });
  }
}
