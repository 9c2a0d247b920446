/**
 * A bit set of a partition's replicas, for counting replies. During rebalancing a partition has two
 * replica sets, and a joint quorum needs a quorum of each (`plan.ts`).
 */

import type { NodeId } from '../ports/transport.ts';
import type { JointMasks, Plan } from './plan.ts';

export class ReplicaBits {
  readonly #plan: Plan;
  #bits = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
  }

  /** Ignores nodes that are not replicas. */
  add(id: NodeId): void {
    this.#bits |= bitOf(this.#plan, id);
  }

  /** The smaller of the counts in the two replica sets. */
  get least(): number {
    return leastOf(this.#bits, this.#plan);
  }
}

/** Returns the bit of a replica, or 0 for any other node. */
export function bitOf({ targets }: Plan, id: NodeId): number {
  for (let at = 0; at < targets.length; at++) if (targets[at] === id) return 1 << at;
  return 0;
}

/** Counts the bits in each replica set, and returns the smaller count. */
export function leastOf(bits: number, { readMask, otherMask }: JointMasks): number {
  const read = countOf(bits & readMask);
  return otherMask === 0 ? read : Math.min(read, countOf(bits & otherMask));
}

export function countOf(bits: number): number {
  let count = 0;
  for (let left = bits; left !== 0; left &= left - 1) count++;
  return count;
}
