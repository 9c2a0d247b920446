/**
 * The state machine of a quorum write, without messages or time. For each target, one bit records an
 * acknowledgement and another a failure.
 *
 * The write succeeds with a quorum of each replica set. During rebalancing there are two, and a node in both
 * counts for both (joint consensus: Ongaro and Ousterhout 2014, section 6). Otherwise the second is empty and
 * needs no acknowledgements.
 */

import { countOf, leastOf } from './owner-bits.ts';
import type { JointLists } from './plan.ts';

export type WriteState = 'waiting' | 'reached' | 'impossible';

export class WriteCore {
  /** The durable acknowledgements required from the replica set that serves reads: W, capped at its size. */
  readonly needed: number;
  /** Likewise for the second replica set. */
  readonly neededOther: number;
  readonly #lists: JointLists;
  #held = 0;
  #lost = 0;

  constructor(lists: JointLists, needed: number, neededOther: number) {
    this.#lists = lists;
    this.needed = needed;
    this.neededOther = neededOther;
  }

  /** @param target the target's bit; 0 has no effect */
  acknowledge(target: number): WriteState {
    this.#held |= target;
    return this.state;
  }

  /** Withdraws the acknowledgement of a target that may have lost the row. It is awaited again. */
  retract(target: number): void {
    this.#held &= ~target;
  }

  /** Records that a target refused or was lost, and has no fallback node. */
  lose(target: number): void {
    this.#lost |= target;
  }

  /** Marks all targets that have not acknowledged as failed. */
  close(): void {
    this.#lost = ~this.#held;
  }

  /** Returns true if a quorum is still possible without `target`. */
  canSpare(target: number): boolean {
    return this.#isQuorum(~(this.#lost | target));
  }

  #isQuorum(targets: number): boolean {
    const { readMask, otherMask } = this.#lists;
    return countOf(targets & readMask) >= this.needed && countOf(targets & otherMask) >= this.neededOther;
  }

  get state(): WriteState {
    if (this.#isQuorum(this.#held)) return 'reached';
    return this.#isQuorum(~this.#lost) ? 'waiting' : 'impossible';
  }

  /** True if no further reply is expected. */
  get settled(): boolean {
    const { readMask, otherMask } = this.#lists;
    return ((readMask | otherMask) & ~(this.#held | this.#lost)) === 0;
  }

  /** The smaller of the acknowledgement counts of the two replica sets. */
  get acknowledgementsLeast(): number {
    return leastOf(this.#held, this.#lists);
  }

  /** True if no target has acknowledged. */
  get isNowhere(): boolean {
    return this.#held === 0;
  }

  /**
   * The possible and required acknowledgements of the replica set that lacks a quorum, or else of the first.
   */
  get shortfall(): { readonly have: number; readonly needed: number } {
    const read = { have: countOf(~this.#lost & this.#lists.readMask), needed: this.needed };
    const other = { have: countOf(~this.#lost & this.#lists.otherMask), needed: this.neededOther };
    return read.have >= read.needed && other.have < other.needed ? other : read;
  }
}
