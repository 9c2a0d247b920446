/**
 * Delivers the rows that a leader has logged for other groups, and returns the loans that it no longer needs with their last rows.
 * See docs/internals/wide-requests.md.
 */

import { assert } from '../../../../base/assert.ts';
import { ByteWriter } from '../../../../base/bytes.ts';
import type { UpdateReply } from '../../../api/api.ts';
import type { ReturnedLoan } from '../../environment.ts';
import { type Delivery, writeRows } from '../../replica/entry.ts';
import type { Draft } from '../draft.ts';
import type { Executor } from '../executor.ts';
import type { LogSync } from '../log-sync.ts';
import type { GroupRequests } from './group-requests.ts';
import { indexOfReply } from './owner-rows.ts';

const deliveryBytesMax = 1024 * 1024;

export class Deliveries {
  readonly #draft: Draft;
  readonly #executor: Executor;
  readonly #requests: GroupRequests;
  readonly #sync: LogSync;

  constructor(draft: Draft, executor: Executor, requests: GroupRequests, sync: LogSync) {
    this.#draft = draft;
    this.#executor = executor;
    this.#requests = requests;
    this.#sync = sync;
  }

  /** Sends the deliveries that are due. */
  send(): void {
    for (const [to, queue] of this.#draft.state.deliveries) {
      const [oldest] = queue;
      assert(oldest !== undefined, 'the group state keeps no empty queue of deliveries');
      if (this.#mayDeliver(oldest) && this.#requests.isDue('deliver', to))
        this.#deliver(to, queue, oldest.isCopy);
    }
  }

  /**
   * Returns true if the delivery's entry is committed and synced. If the rows left earlier, a new leader or a power loss
   * could remove the entry here, and the recipient would keep its half of a transaction that never happened.
   */
  #mayDeliver({ index }: Delivery): boolean {
    return this.#sync.covers(index) && index <= this.#draft.replica.log.commit;
  }

  /** Sends the oldest deliveries of a queue in one request. A request holds either copies or borrowed rows, but not both. */
  #deliver(to: number, queue: readonly Delivery[], isCopy: boolean): void {
    const draft = this.#draft;
    const writer = new ByteWriter();
    const sent: Delivery[] = [];
    for (const delivery of queue) {
      if (!this.#mayDeliver(delivery) || delivery.isCopy !== isCopy || writer.length > deliveryBytesMax)
        break;
      writeRows(writer, delivery.rows);
      sent.push(delivery);
    }
    const delivered = (reply: UpdateReply): void => {
      draft.change({ type: 'delivered', to, count: sent.length });
      this.#executor.ownership.ensureBorrower().ownerRows.delivered(to, indexOfReply(reply));
      if (!isCopy) for (const { rows } of sent) draft.overlay.remove(rows);
    };
    const returned = isCopy ? undefined : this.#returnLoans(to, sent, queue[sent.length]);
    // A delivery without rows stands for a flush (`Draft.sendFlushes`). It carries the node's marks, which are committed, and
    // not those of the draft's state, which may not be. The recipient could not undo a flush that never commits here.
    const flushes = sent.some(({ rows }) => rows.length === 0)
      ? draft.environment.context.replica.flushes.list()
      : undefined;
    const time = returned && draft.environment.context.policies.feed.isOn ? draft.state.time : undefined;
    this.#requests.ask(to, { type: 'deliver', isCopy, returned, flushes, time }, delivered, writer.view());
  }

  /**
   * Gives up the dispensable loans of an owner whose last rows are in these deliveries. Every transaction that has used such
   * a loan must be committed, even if it only read the partition. Its writes to other keys could otherwise become visible
   * after the owner's next write, although it did not see that write.
   * @param next the first delivery that is not sent now
   */
  #returnLoans(
    to: number,
    sent: readonly Delivery[],
    next: Delivery | undefined,
  ): readonly ReturnedLoan[] | undefined {
    const { replica, overlay } = this.#draft;
    const executor = this.#executor;
    const upTo = Math.min(replica.log.commit, (next?.index ?? Number.POSITIVE_INFINITY) - 1);
    const returned = executor.ownership
      .ensureBorrower()
      .giveUpDispensable(to, upTo, () => executor.lockedLoanKeys());
    if (returned.length === 0) return undefined;
    // The owner may write these keys as soon as it has the rows. If its reply is lost or late, the rows stay in the overlay,
    // and this leader must not take them for the latest versions when it borrows the partition again.
    for (const { rows } of sent) overlay.clearDerivationsOf(rows);
    return returned;
  }
}
