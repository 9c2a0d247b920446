/**
 * Reads the local row of a key, for a caller that validates it against other replicas later. If the row is
 * not durable yet, the read waits for it until the deadline.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { ReadWaiter } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import { type Row, STAMP_NONE, type Stamp } from '../../../rows/row.ts';
import { deadlineError, type NodeContext } from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';
import type { ReadFlightDone } from '../quorum/quorum-read.ts';

/** Any error other than `deadline-exceeded` means that the local row is unusable. */
export class OwnRead extends Flight implements ReadWaiter {
  readonly #context: NodeContext;
  #done: ReadFlightDone | undefined;

  constructor(context: NodeContext, deadline: number, done: ReadFlightDone) {
    super(deadline);
    this.#context = context;
    this.#done = done;
  }

  start(rowKey: RowKey): void {
    const { flights, replica } = this.#context;
    if (replica.isPending(rowKey)) flights.add(this);
    replica.read(rowKey, this);
  }

  local(error: CodedError | undefined, stamp: Stamp, row: Row | undefined): void {
    const done = this.#done;
    if (done === undefined) return;
    this.#done = undefined;
    if (this.id !== 0) this.#context.flights.remove(this);
    done(error, row, stamp);
  }

  override expire(): void {
    this.local(deadlineError(this.#context, 'read', 'none'), STAMP_NONE, undefined);
  }

  override peerLost(_peer: NodeId): void {}
}
