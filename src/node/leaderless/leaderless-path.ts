/**
 * The entry point of this folder: Dynamo's way to run the requests of one lane. A coordinator, usually a replica, reads
 * from R nodes or writes to W, and no node orders the requests. See docs/internals/requests.md.
 */

import type { RowKey } from '../../rows/key.ts';
import type { ReadDone, WriteDone } from '../api/api.ts';
import type { LeaderlessLane } from './dependencies.ts';
import { QuorumRead, type ReadRequest } from './quorum/quorum-read.ts';
import { QuorumWrite, type WriteRequest } from './quorum/quorum-write.ts';
import { LeaderlessReads } from './reads.ts';
import { UpdateBatches } from './updates/update-batches.ts';
import { LeaderlessUpdates } from './updates/updates.ts';
import { LeaderlessWrites } from './writes.ts';

export class LeaderlessPath {
  readonly reads: LeaderlessReads;
  readonly writes: LeaderlessWrites;
  readonly updates: LeaderlessUpdates;
  readonly batches: UpdateBatches;
  readonly #lane: LeaderlessLane;

  /** @param wake schedules a callback at the end of the event-loop iteration */
  constructor(lane: LeaderlessLane, wake: () => void) {
    this.#lane = lane;
    this.batches = new UpdateBatches(lane, wake);
    this.reads = new LeaderlessReads(lane);
    this.writes = new LeaderlessWrites(lane);
    this.updates = new LeaderlessUpdates(lane, this.batches);
  }

  tick(now: number): void {
    this.batches.tick(now);
    this.reads.copies.tick(now);
  }

  // For a leader: `Quorums` in `logged/dependencies.ts`.

  /** The read is urgent, because the leader keeps keys locked until it ends. */
  readRow({ rowKey, plan, policy, deadline }: ReadRequest, done: ReadDone): void {
    // This node may know of a flush that the replicas had not applied when they answered.
    const onRow: ReadDone = (error, row) => done(error, this.#lane.node.replica.unlessFlushed(rowKey, row));
    new QuorumRead(this.#lane, { rowKey, plan, policy, deadline, isUrgent: true }, onRow).start();
  }

  writeRow(request: WriteRequest, done: WriteDone): void {
    new QuorumWrite(this.#lane, request, done).start(true);
  }

  deferDelete(rowKey: RowKey): void {
    this.batches.deferred.add(rowKey);
  }
}
