/**
 * Lets a batch of the wide leader keep its keys locked while it waits for the loans of keys that its scripts did not declare.
 *
 * Consider scripts that each pop the next item of a queue and then access that item's key. If the batch released the queue's
 * key during the wait, all scripts would find the same item. Once its loan arrived, one script would take the item, and all
 * others would have to start again and wait for the loan of the next one.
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
  /** The undeclared keys whose partitions have been requested. Each has a condition that holds once its owner has answered. */
  readonly #answers: WeakMap<KeyState, Condition> = new WeakMap();

  constructor(ownership: Ownership, later: Later) {
    this.#ownership = ownership;
    this.#later = later;
  }

  /**
   * Has a batch wait for a key's loan. Returns false if the job must wait outside: the loan may take long, or the batch
   * cannot wait.
   */
  add({ lane, mode }: LeaderBatch, guess: KeyState, isAnswered: Condition): boolean {
    if (mode === 'immediate' || !this.#ownership.borrower?.isExpected(lane, guess.rowKey)) return false;
    this.#answers.set(guess, isAnswered);
    this.#ownership.borrower.noteLockingWait(lane, guess.rowKey);
    return true;
  }

  /**
   * Calls `done` once the owners have answered for all keys of a batch, or the batch is stale. `areHeld` says whether it may
   * go on, and `awaited` has the keys for which it has waited.
   */
  wait(batch: LeaderBatch, done: (areHeld: boolean, awaited: readonly KeyState[]) => void): void {
    const awaited = batch.states.filter((state) => this.#answers.has(state));
    if (awaited.length === 0) {
      done(true, awaited);
      return;
    }
    const proceed = (): void => {
      for (const state of awaited) this.#answers.delete(state);
      done(
        !batch.isStale && awaited.every(({ rowKey }) => this.#ownership.borrower?.isHeld(batch.lane, rowKey)),
        awaited,
      );
    };
    this.#later(batch, proceed, () => batch.isStale || awaited.every((state) => this.#answers.get(state)!()));
  }

  /**
   * Returns the slot of each key that a batch has accessed, except those whose loans it still awaits. The owner may have to
   * recall an earlier loan of such a partition before it grants the new one. If the batch counted as using it, neither would
   * proceed.
   */
  slotsUsedBy(batch: LeaderBatch): readonly number[] {
    return batch.states.filter((state) => !this.#answers.has(state)).map(({ rowKey }) => rowKeySlot(rowKey));
  }
}
