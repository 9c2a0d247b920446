/**
 * Lets a batch of the wide leader wait for the loans of keys that its scripts have come upon, with its keys locked. If it
 * released them, the scripts of a queue would all find the same next job, and all but one would then need the loan for the
 * job after it.
 */

import { rowKeySlot } from '../../../../rows/key.ts';
import type { Condition } from '../../../execution/batches/job.ts';
import type { KeyState } from '../../../execution/transactions/transaction-view.ts';
import type { LeaderBatch } from '../job.ts';
import type { Ownership } from '../ownership.ts';

/** Calls `proceed` at the end of the first iteration in which `isDue` holds, unless the leader has been deposed. */
type Later = (batch: LeaderBatch, proceed: () => void, isDue: Condition) => void;

export class AwaitedLoans {
  readonly #ownership: Ownership;
  readonly #later: Later;
  /** The guessed keys whose partitions have been requested, each with the condition that its owner has answered. */
  readonly #answers: WeakMap<KeyState, Condition> = new WeakMap();

  constructor(ownership: Ownership, later: Later) {
    this.#ownership = ownership;
    this.#later = later;
  }

  /** Returns false if the job must wait outside the batch, because the loan may take long, or the batch cannot wait. */
  add({ lane, mode }: LeaderBatch, guess: KeyState, isAnswered: Condition): boolean {
    if (mode === 'immediate' || !this.#ownership.borrower?.isExpected(lane, guess.rowKey)) return false;
    this.#answers.set(guess, isAnswered);
    return true;
  }

  /** Calls `done` once the owners have answered for all keys of a batch, or the batch is stale. */
  wait(batch: LeaderBatch, done: (areHeld: boolean) => void): void {
    const awaited = batch.states.filter((state) => this.#answers.has(state));
    if (awaited.length === 0) {
      done(true);
      return;
    }
    const proceed = (): void => {
      for (const state of awaited) this.#answers.delete(state);
      done(
        !batch.isStale && awaited.every(({ rowKey }) => this.#ownership.borrower?.isHeld(batch.lane, rowKey)),
      );
    };
    this.#later(batch, proceed, () => batch.isStale || awaited.every((state) => this.#answers.get(state)!()));
  }

  /**
   * Returns the slot of each key that a batch has accessed, except those whose loans it awaits. The owner may grant such a
   * loan only after it has recalled an earlier one, which the batch must therefore not keep in use.
   */
  slotsUsedBy(batch: LeaderBatch): readonly number[] {
    return batch.states.filter((state) => !this.#answers.has(state)).map(({ rowKey }) => rowKeySlot(rowKey));
  }
}
