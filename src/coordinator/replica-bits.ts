/**
 * A bit set of a partition's replicas, for counting votes and replies. During rebalancing a partition has two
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

  has(id: NodeId): boolean {
    return (this.#bits & bitOf(this.#plan, id)) !== 0;
  }

  /** Ignores nodes that are not replicas. */
  add(id: NodeId): void {
    this.#bits |= bitOf(this.#plan, id);
  }

  /** Returns true if the node was in the set. */
  delete(id: NodeId): boolean {
    const bit = bitOf(this.#plan, id) & this.#bits;
    this.#bits &= ~bit;
    return bit !== 0;
  }

  /** The smaller of the counts in the two replica sets. */
  get least(): number {
    return leastOf(this.#bits, this.#plan);
  }

  /**
   * Returns true if the set contains a majority, and at least `least`, of the replicas that serve reads; with
   * `joint`, also of the second replica set.
   * @param more further replicas to count, such as those whose reply is outstanding
   */
  isQuorum(least: number, joint: boolean, more?: ReplicaBits): boolean {
    const bits = this.#bits | (more === undefined ? 0 : more.#bits);
    return joint ? isJointQuorum(bits, this.#plan, least) : isEnough(bits, this.#plan.readMask, least);
  }
}

/** Returns true if `bits` contain a majority, and at least `least`, of each replica set. */
export function isJointQuorum(bits: number, { readMask, otherMask }: JointMasks, least: number): boolean {
  return isEnough(bits, readMask, least) && (otherMask === 0 || isEnough(bits, otherMask, least));
}

function isEnough(bits: number, list: number, least: number): boolean {
  const length = countOf(list);
  return (
    countOf(bits & list) >= Math.max(Math.min(least, length), length === 0 ? 0 : Math.floor(length / 2) + 1)
  );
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
