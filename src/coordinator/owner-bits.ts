/**
 * Which owners of a partition said something, counted in each list of owners: while a change moves the partition there are
 * two, and a quorum is one of both (`plan.ts`).
 */

import type { NodeId } from '../ports/transport.ts';
import type { JointLists, Plan } from './plan.ts';

export class OwnerBits {
  readonly #plan: Plan;
  #bits = 0;

  constructor(plan: Plan) {
    this.#plan = plan;
  }

  has(id: NodeId): boolean {
    return (this.#bits & bitOf(this.#plan, id)) !== 0;
  }

  /** One that is no owner counts for nothing. */
  add(id: NodeId): void {
    this.#bits |= bitOf(this.#plan, id);
  }

  /** Says whether it was there. */
  delete(id: NodeId): boolean {
    const bit = bitOf(this.#plan, id) & this.#bits;
    this.#bits &= ~bit;
    return bit !== 0;
  }

  /** How many are there, in the list that has fewer. */
  get least(): number {
    return leastOf(this.#bits, this.#plan);
  }

  /**
   * Whether there is a majority, and at least so many, of the owners that reads ask; of a second list too, if `ofBoth`.
   * @param more those that may yet come
   */
  isQuorum(least: number, ofBoth: boolean, more?: OwnerBits): boolean {
    const { readMask, otherMask } = this.#plan;
    const bits = this.#bits | (more === undefined ? 0 : more.#bits);
    return isEnough(bits, readMask, least) && (!ofBoth || isEnough(bits, otherMask, least));
  }
}

function isEnough(bits: number, list: number, least: number): boolean {
  const length = countOf(list);
  return (
    countOf(bits & list) >= Math.max(Math.min(least, length), length === 0 ? 0 : Math.floor(length / 2) + 1)
  );
}

/** The bit of an owner; 0 for anybody else. */
export function bitOf({ targets }: Plan, id: NodeId): number {
  const at = targets.indexOf(id);
  return at < 0 ? 0 : 1 << at;
}

/** How many of the bits are set in the list that has fewer. */
export function leastOf(bits: number, { readMask, otherMask }: JointLists): number {
  const read = countOf(bits & readMask);
  return otherMask === 0 ? read : Math.min(read, countOf(bits & otherMask));
}

export function countOf(bits: number): number {
  let count = 0;
  for (let left = bits; left !== 0; left &= left - 1) count++;
  return count;
}
