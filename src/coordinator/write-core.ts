/**
 * The core of a quorum write, as a value: a bit for each target of the plan says that it holds the row, another that it never will.
 *
 * The write is done when enough hold it in each list of owners. While a change moves the partition there are two, and whoever is on both
 * counts for both (joint quorums: Raft, Ongaro and Ousterhout 2014, section 6). Else the second is empty, and needs nobody.
 */

import { countOf, leastOf } from './owner-bits.ts';
import type { JointLists } from './plan.ts';

export type WriteState = 'waiting' | 'reached' | 'impossible';

export class WriteCore {
  /** Durable acknowledgements that make a quorum of the list that reads ask: W, or all where there are fewer. */
  readonly needed: number;
  /** The same of the second list. */
  readonly neededOther: number;
  readonly #lists: JointLists;
  #held = 0;
  #lost = 0;

  constructor(lists: JointLists, needed: number, neededOther: number) {
    this.#lists = lists;
    this.needed = needed;
    this.neededOther = neededOther;
  }

  /** @param target its bit; 0 counts for nobody */
  acknowledge(target: number): WriteState {
    this.#held |= target;
    return this.state;
  }

  /** An acknowledgement counts no more: whoever gave it may have lost the row, and is waited for again. */
  retract(target: number): void {
    this.#held &= ~target;
  }

  /** A target refused, or was lost before it answered, and nobody stands in for it. */
  lose(target: number): void {
    this.#lost |= target;
  }

  /** Nobody is waited for any more. */
  close(): void {
    this.#lost = ~this.#held;
  }

  /** Whether the quorum can be reached without a target that may yet acknowledge. */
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

  /** No further answer will come. */
  get settled(): boolean {
    const { readMask, otherMask } = this.#lists;
    return ((readMask | otherMask) & ~(this.#held | this.#lost)) === 0;
  }

  /** Acknowledgements in the list that has fewer. */
  get acknowledgementsLeast(): number {
    return leastOf(this.#held, this.#lists);
  }

  /** Whether nobody at all acknowledged. */
  get isNowhere(): boolean {
    return this.#held === 0;
  }

  /** Of the list that cannot be served (or the first): who may still acknowledge or did, and how many must. */
  get shortfall(): { readonly have: number; readonly needed: number } {
    const read = { have: countOf(~this.#lost & this.#lists.readMask), needed: this.needed };
    const other = { have: countOf(~this.#lost & this.#lists.otherMask), needed: this.neededOther };
    return read.have >= read.needed && other.have < other.needed ? other : read;
  }
}
