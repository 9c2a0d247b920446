/**
 * Locks, counters and watched transactions on keys whose policy does not make them safe: while nodes fail two clients may
 * both win. They are counted, with the beginning of the latest key, so that whoever looks at the cluster is told once which
 * policy such keys need.
 *
 * Under a strict policy nothing is noted, and reads and writes never come here.
 */

import type { ByteString } from '../../base/bytes.ts';
import { isSerial, type Policy } from '../../coordinator/policy.ts';
import { rowKeyOf } from '../../rows/key.ts';
import type { NodeOptions } from '../api/options.ts';
import type { UnsafeUpdatesStatus, UpdateFamily } from '../api/status.ts';
import { prefixOf } from './sibling-watch.ts';

/** Whether updates of such keys are linearizable, in a cluster whose lists of owners are so long. */
function isSafe(policy: Policy, n: number): boolean {
  return n < 2 || isSerial(policy, n);
}

export class UnsafeUpdates {
  readonly #familyOf: NonNullable<NodeOptions['familyOf']>;
  readonly #latest: Map<UpdateFamily, { count: number; key: ByteString }> = new Map();

  constructor(familyOf: NodeOptions['familyOf']) {
    this.#familyOf = familyOf ?? (() => undefined);
  }

  /** A client asked this node for an update. @param n how long lists of owners are */
  note(key: ByteString, policy: Policy, n: number, operation: string, args: readonly Uint8Array[]): void {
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
