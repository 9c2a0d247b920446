/**
 * Waits until storage can return a row without blocking the event loop. See "Slow disks" in
 * docs/internals/storage-engine.md.
 */

import type { CodedError } from '../../../base/errors.ts';
import type { ReadExtent } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { NodeContext } from '../../runtime/context.ts';
import { InFlightRequest, type InFlightRequests } from '../../runtime/in-flight-requests.ts';
import { deadlineError } from '../../runtime/request-errors.ts';

export interface PrefetchContext extends NodeContext {
  readonly replica: Replica;
  readonly inFlight: InFlightRequests;
}

/** Receives an error if the deadline has passed, or the node is stopping. */
export type PrefetchDone = (error: CodedError | undefined) => void;

export class Prefetch extends InFlightRequest {
  readonly #context: PrefetchContext;
  #done: PrefetchDone | undefined;

  constructor(context: PrefetchContext, deadline: number, done: PrefetchDone) {
    super(deadline);
    this.#context = context;
    this.#done = done;
  }

  /** Call it if `Replica.wouldBlock`. */
  start(rowKey: RowKey, extent: ReadExtent): void {
    const { inFlight, replica, counters } = this.#context;
    if (inFlight.closed) {
      this.expire();
      return;
    }
    counters.prefetches++;
    inFlight.add(this);
    replica.prefetch(rowKey, extent, () => this.#finish(undefined));
  }

  #finish(error: CodedError | undefined): void {
    const done = this.#done;
    this.#done = undefined;
    this.#context.inFlight.remove(this);
    done?.(error);
  }

  override expire(): void {
    this.#finish(deadlineError(this.#context, 'read', 'none'));
  }
}
