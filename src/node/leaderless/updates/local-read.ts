/**
 * Reads the local row of a key, for a caller that validates it against other replicas later. If the row is
 * not durable yet, the read waits for it until the deadline, or until the disk proves slow.
 */

import { CodedError } from '../../../base/errors.ts';
import type { ReadWaiter } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import { type Row, TIMESTAMP_NONE, type Timestamp } from '../../../rows/row.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { deadlineError } from '../../runtime/request-errors.ts';
import type { LeaderlessLane } from '../dependencies.ts';
import type { QuorumReadDone } from '../quorum/quorum-read.ts';

const errorSlowDisk = new CodedError('overloaded', 'none', 'the disk of this node is slow');

/** Any error other than `deadline-exceeded` means that the local row is unusable. */
export class LocalRead extends InFlightRequest implements ReadWaiter {
  readonly #lane: LeaderlessLane;
  #done: QuorumReadDone | undefined;

  constructor(lane: LeaderlessLane, deadline: number, done: QuorumReadDone) {
    super(deadline);
    this.#lane = lane;
    this.#done = done;
  }

  start(rowKey: RowKey): void {
    const { inFlight, replica } = this.#lane.node;
    if (replica.hasUnpersistedChange(rowKey)) inFlight.add(this);
    replica.read(rowKey, this);
  }

  local(error: CodedError | undefined, timestamp: Timestamp, row: Row | undefined): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    if (this.id !== 0) this.#lane.node.inFlight.remove(this);
    done(error, row, timestamp);
  }

  override tick(): void {
    const { links, self } = this.#lane.node;
    if (links.isSlow(self)) this.local(errorSlowDisk, TIMESTAMP_NONE, undefined);
  }

  override expire(): void {
    this.local(deadlineError(this.#lane.node, 'read', 'none'), TIMESTAMP_NONE, undefined);
  }
}
