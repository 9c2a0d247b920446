/**
 * Drives a leader's exchanges with other groups: handovers, deliveries and recalls. Each step follows from the group state alone
 * and may be repeated, so the next leader simply continues.
 */

import { assert } from '../../../../base/assert.ts';
import type { Draft } from '../draft.ts';
import type { Executor } from '../executor.ts';
import { LogSync } from '../log-sync.ts';
import { Deliveries } from './deliveries.ts';
import { GroupRequests } from './group-requests.ts';
import { requestHandovers } from './handover.ts';
import { Recalls } from './recalls.ts';

export class Transfers {
  readonly sync: LogSync;
  readonly #draft: Draft;
  readonly #requests: GroupRequests;
  readonly #deliveries: Deliveries;
  readonly #recalls: Recalls;

  constructor(draft: Draft, executor: Executor, wake: () => void) {
    this.sync = new LogSync(draft, wake);
    this.#draft = draft;
    this.#requests = new GroupRequests(draft.environment, wake);
    this.#deliveries = new Deliveries(draft, executor, this.#requests, this.sync);
    this.#recalls = new Recalls(draft, executor, this.#requests);
  }

  /** Logs the effects of the replies that have arrived. */
  run(): void {
    assert(
      this.#draft.replica.log.isEstablished,
      'only an established leader logs the progress of transfers',
    );
    this.#requests.run();
  }

  /**
   * Shortens the interval before the next recall. The leader calls it when it has returned a request, which a loan may
   * have caused, and in a new epoch, in which requests wait until the loans of earlier epochs have ended.
   */
  recallSoon(): void {
    this.#recalls.hasten();
  }

  /** Sends the requests that are due. */
  send(): void {
    const { state, replica } = this.#draft;
    if (!state.needsLeader || state.epoch !== replica.epoch) return;
    requestHandovers(this.#draft, this.#requests);
    this.#deliveries.send();
    if (state.loans.size > 0) this.#recalls.send();
  }
}
