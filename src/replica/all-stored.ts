/** A countdown latch over several storage writes. */

import { assert } from '../base/assert.ts';
import type { CodedError } from '../base/errors.ts';
import type { StoredWaiter } from './write-batch.ts';

/** Notifies one waiter when all `count` writes are durable, or as soon as one fails. */
export class AllStored implements StoredWaiter {
  #remaining: number;
  readonly #waiter: StoredWaiter;

  constructor(count: number, waiter: StoredWaiter) {
    assert(count >= 0, 'the count is not negative');
    this.#remaining = count;
    this.#waiter = waiter;
    if (count === 0) waiter.stored(undefined);
  }

  stored(error: CodedError | undefined): void {
    if (this.#remaining <= 0) return;
    this.#remaining = error === undefined ? this.#remaining - 1 : 0;
    if (this.#remaining === 0) this.#waiter.stored(error);
  }
}
