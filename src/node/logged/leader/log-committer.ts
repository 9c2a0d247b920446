/** Commits a leader's batches: their rows join the next entry of the log, and the overlay shows them to later batches. */

import { CodedError } from '../../../base/errors.ts';
import type { Steps } from '../../../base/steps.ts';
import { flushMark, scopesOfFlush } from '../../../replica/flush-marks.ts';
import { isHeadKey } from '../../../rows/key.ts';
import type { Flush } from '../../api/api.ts';
import { RESTARTS_MAX } from '../../execution/batches/job.ts';
import type { Committer, Write } from '../../execution/batches/ports.ts';
import { internalErrorOf } from '../../execution/command-failure.ts';
import type { KeyState } from '../../execution/transactions/transaction-view.ts';
import type { LoggedLane } from '../dependencies.ts';
import { FeedWriter } from '../feed/feed-writes.ts';
import { slotsOfDatabases } from '../layout.ts';
import type { Draft } from './draft.ts';
import type { Job, LeaderBatch } from './job.ts';
import { errorOfFetch } from './latest-rows.ts';
import type { Ownership } from './ownership.ts';
import { rowsOfWrites } from './written-rows.ts';

export class LogCommitter implements Committer<Job, LoggedLane> {
  readonly #draft: Draft;
  readonly #ownership: Ownership;
  readonly #feed: FeedWriter;

  constructor(draft: Draft, ownership: Ownership) {
    this.#draft = draft;
    this.#ownership = ownership;
    this.#feed = new FeedWriter(draft);
  }

  /**
   * A batch that has waited asks this for each key whose local row a write around the log may have changed meanwhile. If it has
   * changed and the answer is true, the batch starts again. That is so for a string or a tombstone, which would replace that write,
   * whereas the rows of a collection merge with it. After `RESTARTS_MAX` restarts the batch commits regardless, and overwrites the
   * write, so that a stream of such writes cannot starve it.
   */
  mustNotUndo({ jobs }: LeaderBatch, { written }: KeyState): boolean {
    return written?.body !== undefined && jobs[0]!.restarts < RESTARTS_MAX;
  }

  *build(batch: LeaderBatch): Steps<Write | undefined> {
    const { lane, states } = batch;
    try {
      const rows = yield* rowsOfWrites(lane, states, () => batch.deadline);
      return (done) => {
        if (batch.lock !== undefined) this.#logFlush(lane, batch.jobs[0]?.flush);
        const { isOn } = this.#draft.environment.context.policies.feed;
        this.#draft.write(
          isOn ? this.#feed.withRecords(batch, rows) : rows,
          batch.hasWaited ? 'executed' : 'fresh',
        );
        const { borrower } = this.#ownership;
        if (borrower !== undefined)
          for (const { rowKey, row } of rows)
            if (isHeadKey(rowKey)) borrower.cacheOf(lane, rowKey)?.set(rowKey, row);
        for (const state of states) if (state.isDeletedUnseen) deferDelete(lane, state);
        done();
      };
    } catch (thrown) {
      const error = thrown instanceof CodedError ? thrown : internalErrorOf(lane.node, 'commit', thrown);
      const isPartLost = states.some(({ written }) => written?.collection?.isLost);
      if (batch.jobs.length === 1 && !isPartLost) throw errorOfFetch(error);
      // The jobs run again, each in a batch of its own, so that only the job that causes the error fails. If a part of a
      // collection was unreadable on this node, that run fetches it from the other replicas.
      for (const job of batch.jobs) job.mode = 'long';
      return undefined;
    }
  }

  /**
   * Logs a transaction's FLUSHALL or FLUSHDB as a flush mark, the timestamp up to which rows count as deleted. This leader has borrowed
   * the other owners' partitions, and delivers the mark to each before its loans end. The owner would otherwise serve the flushed keys.
   */
  #logFlush(lane: LoggedLane, flush: Flush | undefined): void {
    if (flush === undefined) return;
    const draft = this.#draft;
    const { layout } = draft.environment;
    for (const database of scopesOfFlush(flush.databases)) draft.flush(flushMark(flush.mark, database));
    const slots = slotsOfDatabases(lane, new Set(flush.databases));
    for (const owner of new Set(slots.map((slot) => layout.ownerOf(lane.plans.of(slot)))))
      if (owner !== undefined && owner !== draft.replica.group) draft.sendFlushes(owner);
  }
}

/**
 * Remembers a delete that found no key, and so wrote no tombstone. Under a sloppy quorum, during or just after an outage, a fallback
 * node may hold an earlier string of that key, which would reappear when that node hands it back (`deferred-deletes.ts`).
 */
function deferDelete(lane: LoggedLane, { rowKey, policy, written }: KeyState): void {
  const hasFallbackNodes = !policy.strict && lane.topology.members.length > lane.n;
  if (written === undefined && hasFallbackNodes && lane.node.unseenWrites.mayExist)
    lane.quorums.deferDelete(rowKey);
}
