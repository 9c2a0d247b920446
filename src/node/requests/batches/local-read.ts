/**
 * A look at this node's own copy of a key, for who asks others later whether it is the newest. What is not durable yet is waited
 * for, and not longer than the request has time.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { ReadWaiter } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import { type Row, STAMP_NONE, type Stamp } from '../../../rows/row.ts';
import { deadlineError, type NodeContext } from '../../shared/context.ts';
import { Flight } from '../../shared/in-flight-requests.ts';
import type { ReadFlightDone } from '../quorum/quorum-read.ts';

/** Its answer is an error with another code than `deadline-exceeded` if the copy is of no use. */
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
