/**
 * The state machine of a quorum write, without messages or time. For each target, one bit records an
 * acknowledgement and another a failure.
 *
 * The write succeeds with a quorum of each replica set. During rebalancing there are two, and a node in both
 * counts for both (joint consensus: Ongaro and Ousterhout 2014, section 6). Otherwise the second is empty and
 * needs no acknowledgements.
 */

import type { JointMasks } from './plan.ts';

export type WriteState = 'waiting' | 'reached' | 'impossible';

export class WriteCore {
  /** The durable acknowledgements required from the replica set that serves reads: W, capped at its size. */
  readonly needed: number;
  /** Likewise for the second replica set. */
  readonly neededOther: number;
  readonly #masks: JointMasks;
  #acknowledged = 0;
  #failed = 0;

  constructor(masks: JointMasks, needed: number, neededOther: number) {
    this.#masks = masks;
    this.needed = needed;
    this.neededOther = neededOther;
  }

  /** @param target the target's bit; 0 has no effect */
  acknowledge(target: number): WriteState {
    this.#acknowledged |= target;
    return this.state;
  }

  /** Withdraws the acknowledgement of a target that may have lost the row. It is awaited again. */
  retract(target: number): void {
    this.#acknowledged &= ~target;
  }

  /** Records that a target refused or was lost, and has no fallback node. */
  lose(target: number): void {
    this.#failed |= target;
  }

  /** Reverses `lose`, for a target that is sent the row after all. */
  regain(target: number): void {
    this.#failed &= ~target;
  }

  /** Marks all targets that have not acknowledged as failed. */
  close(): void {
    this.#failed = ~this.#acknowledged;
  }

  /** Returns true if a quorum is still possible without `target`. */
  canSpare(target: number): boolean {
    return this.#isQuorum(~(this.#failed | target));
  }

  #isQuorum(targets: number): boolean {
    const { readMask, otherMask } = this.#masks;
    return countOf(targets & readMask) >= this.needed && countOf(targets & otherMask) >= this.neededOther;
  }

  get state(): WriteState {
    if (this.#isQuorum(this.#acknowledged)) return 'reached';
    return this.#isQuorum(~this.#failed) ? 'waiting' : 'impossible';
  }

  /** True if no further reply is expected. */
  get settled(): boolean {
    const { readMask, otherMask } = this.#masks;
    return ((readMask | otherMask) & ~(this.#acknowledged | this.#failed)) === 0;
  }

  /** The smaller of the acknowledgement counts of the two replica sets. */
  get acknowledgementsLeast(): number {
    const { readMask, otherMask } = this.#masks;
    const read = countOf(this.#acknowledged & readMask);
    return otherMask === 0 ? read : Math.min(read, countOf(this.#acknowledged & otherMask));
  }

  /** True if no target has acknowledged. */
  get hasNoAcknowledgements(): boolean {
    return this.#acknowledged === 0;
  }

  /**
   * The possible and required acknowledgements of the replica set that lacks a quorum, or else of the first.
   */
  get shortfall(): { readonly have: number; readonly needed: number } {
    const read = { have: countOf(~this.#failed & this.#masks.readMask), needed: this.needed };
    const other = { have: countOf(~this.#failed & this.#masks.otherMask), needed: this.neededOther };
    return read.have >= read.needed && other.have < other.needed ? other : read;
  }
}

function countOf(bits: number): number {
  let count = 0;
  for (let left = bits; left !== 0; left &= left - 1) count++;
  return count;
}
