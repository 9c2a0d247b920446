/**
 * Brings a group's state up to date with its leader's node: it logs new epochs, flush marks and generations of the change feed, and ends
 * the pauses that have timed out. All three reach the nodes by gossip, each at another time. The leader executes nothing until it has
 * logged them (`GroupState.isCurrentAt`), so that they take effect at one position of the log on all replicas.
 */

import type { Draft } from './draft.ts';
import type { Executor } from './executor.ts';
import type { Transfers } from './wide/transfers.ts';

export class StateUpdater {
  readonly #draft: Draft;
  readonly #executor: Executor;
  readonly #transfers: Transfers;
  /** The monotonic time at which this leader first saw each pause of the group, by the id of the pause. */
  readonly #pausedAt: Map<number, number> = new Map();

  constructor(draft: Draft, executor: Executor, transfers: Transfers) {
    this.#draft = draft;
    this.#executor = executor;
    this.#transfers = transfers;
  }

  run(): void {
    const draft = this.#draft;
    const {
      state,
      environment: { context },
    } = draft;
    if (state.isCurrentAt(context)) return;
    // A waiting batch may have read keys that the group no longer serves, or that a flush has removed.
    this.#executor.invalidate();
    if (state.epoch < context.topology.epoch) this.#logEpoch();
    const { generation } = context.policies.feed;
    if (state.feedGeneration < generation) draft.change({ type: 'feed', generation });
    for (const mark of context.replica.flushes.list(state.flushes)) draft.flush(mark);
    // The origin of a flush may fail before it resumes the group, which would then execute nothing ever again.
    for (const id of this.#pausedAt.keys()) if (!state.pauses.has(id)) this.#pausedAt.delete(id);
    for (const { id, timeoutMs } of state.pauses.values()) {
      const pausedAt = this.#pausedAt.getOrInsert(id, context.now());
      if (context.now() - pausedAt >= timeoutMs) draft.change({ type: 'resume', id });
    }
  }

  /**
   * Logs the node's epoch, with the groups that must release their moving partitions before this group serves them.
   *
   * From the phase `switch` on, the other groups of the membership change may be serving those partitions, and two groups would
   * accept writes for one key if this one did not wait. In `copy` the new groups have never served, so no release is awaited,
   * unless the change is being rolled back from `switch`.
   */
  #logEpoch(): void {
    const draft = this.#draft;
    const { epoch, phase, change } = draft.environment.context.topology;
    const wasSwitched = draft.state.hasSwitched && draft.state.epoch >= (change?.epoch ?? 0);
    const hasSwitched = phase === 'switch' || (phase === 'copy' && wasSwitched);
    const awaited = hasSwitched ? [...draft.replica.group.mirrors].map(({ id }) => id) : [];
    draft.change({ type: 'epoch', epoch, awaited, hasSwitched });
    this.#executor.ownership.borrower?.clear();
    this.#transfers.recallSoon();
  }
}
