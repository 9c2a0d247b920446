/**
 * Tracks how much of a leader's log its own disk has fsynced. See "Power loss" in docs/internals/wide-requests.md.
 *
 * Under the durability `interval`, a power loss takes a different tail from each disk. One log is then still consistent, but
 * the logs of two groups could each keep half of a loan or a transaction. So a leader fsyncs an entry before another group
 * acts on it. One synced copy of a committed entry is enough, because a replica that has lost power polls all members, and
 * votes for no log below the highest (invariant 5).
 */

import { assert } from '../../../base/assert.ts';
import type { Draft } from './draft.ts';

export class LogSync {
  readonly #draft: Draft;
  readonly #wake: () => void;
  /** The index of the last entry that is known to be fsynced. */
  #index = 0;
  /** The status `failed` is final. An engine does not recover from a failed fsync, so another member takes over the leadership. */
  #status: 'idle' | 'syncing' | 'failed' = 'idle';

  constructor(draft: Draft, wake: () => void) {
    this.#draft = draft;
    this.#wake = wake;
  }

  /**
   * Returns true if an entry and its continuations are fsynced. Otherwise it starts an fsync once they are stored, and wakes the
   * leader afterwards. It always returns true if the node fsyncs every write or its engine has no fsync. True therefore does not mean
   * that the entry is stored or committed, which the caller must check itself.
   */
  covers(index: number): boolean {
    const { environment, replica } = this.#draft;
    const { storage, context } = environment;
    if (storage.afterSync === undefined || context.replica.waitsForDisk) return true;
    if (index <= this.#index || this.#status !== 'idle') return index <= this.#index;
    const { entries } = replica.log;
    // Continued entries are void without the last of their series. If the disk has only a part of a series, an fsync would
    // not preserve its effect, so that part does not count.
    let stored = entries.stored;
    while (stored >= index && entries.find(stored)?.isContinued === true) stored--;
    if (index <= stored) {
      this.#status = 'syncing';
      storage.afterSync((error) => {
        assert(
          this.#status === 'syncing' && stored > this.#index,
          'one fsync runs at a time, for new entries',
        );
        this.#status = error === undefined ? 'idle' : 'failed';
        if (error !== undefined) return;
        this.#index = stored;
        this.#wake();
      });
    }
    return index <= this.#index;
  }
}
