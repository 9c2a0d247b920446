/**
 * Waits until this node has stored the rows that were committed with the flush marks that it knows. A mark can arrive first, by
 * gossip or through another group's log. A scan would then find the database empty, although one transaction has reloaded it.
 */

import { CodedError } from '../../../base/errors.ts';
import type { KeyspaceLane } from './dependencies.ts';

/** After the first round, the owners have logged the borrowed rows. After the second, their replicas have applied them. */
const rounds = 2;
/** A member that has just stalled fails a round, and counts as slow in a later one. */
const failuresMax = 3;

const errorUnsettled = new CodedError(
  'unavailable',
  'none',
  'this node has not received the writes that followed a flush; try again',
);

export class FlushBarrier {
  readonly #lane: () => KeyspaceLane;
  /** The `FlushMarks.changes` whose rows are stored. */
  #passed = 0;
  /** The wait in progress for the latest marks. */
  #latest: { readonly changes: number; readonly waiters: ((error?: CodedError) => void)[] } | undefined;

  constructor(lane: () => KeyspaceLane) {
    this.#lane = lane;
  }

  pass(proceed: (error?: CodedError) => void): void {
    const { groups } = this.#lane();
    const { replica, policies } = this.#lane().node;
    const { changes } = replica.flushes;
    if (changes === this.#passed || policies.linearizable === 'none') {
      proceed();
      return;
    }
    if (this.#latest?.changes === changes) {
      this.#latest.waiters.push(proceed);
      return;
    }
    const wait = { changes, waiters: [proceed] };
    this.#latest = wait;
    // A round passes over the groups that cannot commit, so it must be repeated once they can.
    let isWhole = true;
    const settle = (left: number, failures: number): void => {
      if (left > 0 && failures < failuresMax) {
        isWhole &&= groups.report.mayAllCommit;
        groups.settleAll((isSettled) =>
          isSettled ? settle(left - 1, failures) : settle(left, failures + 1),
        );
        return;
      }
      if (this.#latest === wait) this.#latest = undefined;
      if (left === 0 && isWhole) this.#passed = Math.max(this.#passed, changes);
      for (const waiter of wait.waiters) waiter(left === 0 ? undefined : errorUnsettled);
    };
    settle(rounds, 0);
  }
}
