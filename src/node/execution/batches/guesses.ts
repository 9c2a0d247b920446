/**
 * The keys that a batch assumes to be absent until it has fetched them. A script that stopped at each unknown key would need
 * one run and one round trip for each. With guesses, one run finds many keys, and its results stand if all are indeed absent,
 * as the keys of a new job in a queue are.
 */

import type { ByteString } from '../../../base/bytes.ts';
import type { Replica } from '../../../replica/replica.ts';
import { KeyState } from '../transactions/transaction-view.ts';

/** The number of keys that a job may always guess in one run. */
const jobGuessesMin = 1024;

export class Guesses {
  readonly #states: Map<ByteString, KeyState> = new Map();
  /** How many of them the running job has added. */
  #addedByJob = 0;

  get size(): number {
    return this.#states.size;
  }

  get isEmpty(): boolean {
    return this.#states.size === 0;
  }

  get states(): Iterable<KeyState> {
    return this.#states.values();
  }

  get(key: ByteString): KeyState | undefined {
    return this.#states.size === 0 ? undefined : this.#states.get(key);
  }

  beginJob(): void {
    this.#addedByJob = 0;
  }

  /**
   * Returns false if the running job must stop until its guesses are fetched. A script that searches for the first key that
   * exists would otherwise guess until its time limit, and the batch would then fetch all those keys. The allowance grows with
   * the keys that the batch has loaded, so a script that does need many keys runs only a few times.
   */
  allowsAnother(loadedCount: number): boolean {
    return this.#addedByJob < Math.max(jobGuessesMin, loadedCount);
  }

  /** @param state one without a row */
  add(state: KeyState): void {
    this.#addedByJob++;
    this.#states.set(state.key, state);
  }

  /** Returns new states to fetch the rows into, because the guessed ones hold the writes of the run. */
  statesToFetch(): readonly KeyState[] {
    return Array.from(this.#states.values(), ({ key, rowKey, policy, batch, pending }) => {
      const state = new KeyState(key, rowKey, policy);
      state.batch = batch;
      state.pending = pending;
      return state;
    });
  }

  /** Ends the guessing, and returns the guessed states with the timestamps of the fetched ones. */
  confirm(fetched: readonly KeyState[]): readonly KeyState[] {
    const confirmed = fetched.map(({ key, timestamp }) => {
      const guess = this.#states.get(key)!;
      guess.timestamp = timestamp;
      return guess;
    });
    this.clear();
    return confirmed;
  }

  clear(): void {
    this.#states.clear();
  }
}

/**
 * Returns true if a fetched key is as it was guessed. A key that no authoritative replica has answered for is unknown, and
 * not absent. A transaction that looks at it must fail (`no-replica.ts`), so it has to run again.
 */
export function isAsGuessed(replica: Replica, { rowKey, row, error, lacksReplica }: KeyState): boolean {
  return error === undefined && !lacksReplica && (row === undefined || replica.isFlushed(rowKey, row));
}
