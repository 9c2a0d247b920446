/**
 * Sends a leader's requests to other groups: it acquires the partitions that move to its group, delivers rows, and recalls
 * the partitions that it has lent. Each step follows from the group state alone and may be repeated, so the next leader
 * simply continues. See "Handover" in docs/internals/consensus.md, and docs/internals/wide-requests.md.
 */

import { assert } from '../../../../base/assert.ts';
import { ByteWriter } from '../../../../base/bytes.ts';
import type { CodedError } from '../../../../base/errors.ts';
import { FlushMarks } from '../../../../replica/flush-marks.ts';
import type { UpdateReply } from '../../../api/api.ts';
import {
  type Control,
  isHandedOver,
  type MovingKey,
  type ReleaseReply,
  type ReturnedLoan,
} from '../../environment.ts';
import type { LoanKey } from '../../loan-key.ts';
import { type Delivery, writeRows } from '../../replica/entry.ts';
import { flushesBeyond } from '../../replica/group-state.ts';
import type { Draft } from '../draft.ts';
import type { Executor } from '../executor.ts';
import { LogSync } from '../log-sync.ts';
import { RECALLED } from './borrower.ts';
import { adoptFlushes } from './carried-flushes.ts';
import { indexOfReply } from './owner-rows.ts';

const recallEveryMs = 250;
const retryMs = 20;
const deliveryBytesMax = 1024 * 1024;

export class Transfers {
  readonly sync: LogSync;
  readonly #draft: Draft;
  readonly #executor: Executor;
  readonly #wake: () => void;
  /** For each type of request and recipient, the earliest time for the next request. It is infinity while one is unanswered. */
  readonly #nextAt: Map<string, number> = new Map();
  /**
   * The effects of the replies that have arrived. A reply may arrive after this leader was deposed, and must then change
   * nothing. So its effect waits for the next `run`, which a former leader does not get.
   */
  readonly #due: (() => void)[] = [];
  #recalledAt = Number.NEGATIVE_INFINITY;
  #isRecallDue = false;

  constructor(draft: Draft, executor: Executor, wake: () => void) {
    this.sync = new LogSync(draft, wake);
    this.#draft = draft;
    this.#executor = executor;
    this.#wake = wake;
  }

  /** Logs the effects of the replies that have arrived. */
  run(): void {
    assert(
      this.#draft.replica.log.isEstablished,
      'only an established leader logs the progress of transfers',
    );
    if (this.#due.length > 0) for (const step of this.#due.splice(0)) step();
  }

  /**
   * Shortens the interval before the next recall to `retryMs`. The leader calls it when it has returned a request, which a loan may
   * have caused, and in a new epoch, in which requests wait until the loans of earlier epochs have ended.
   */
  recallSoon(): void {
    this.#isRecallDue = true;
  }

  /** Sends the requests that are due. */
  send(): void {
    const draft = this.#draft;
    const { state, replica } = draft;
    const { epoch } = state;
    if (!state.needsLeader || epoch !== replica.epoch) return;
    for (const from of state.awaited) {
      if (!this.#isDue('release', from)) continue;
      this.#ask(from, { type: 'release', to: replica.group.id, epoch }, (reply) => {
        const hasWaits = Array.isArray(reply) && reply[0] === null;
        const [, marks, moving] = hasWaits ? (reply as unknown as ReleaseReply) : [null, reply, []];
        draft.moving.takeOver(
          (loanKey) => isHandedOver(draft.environment, loanKey, from, replica.group.id),
          moving,
        );
        adoptFlushes(draft.environment.context, marks);
        draft.coverLocalRows();
        if (state.epoch === epoch) draft.change({ type: 'acquire', from });
      });
    }
    for (const [to, queue] of state.deliveries) {
      const [oldest] = queue;
      assert(oldest !== undefined, 'the group state keeps no empty queue of deliveries');
      if (this.#mayDeliver(oldest) && this.#isDue('deliver', to)) this.#deliver(to, queue, oldest.isCopy);
    }
    if (state.loans.size > 0) this.#recall();
  }

  /**
   * Returns true if the delivery's entry is committed and synced. If the rows left earlier, a new leader or a power loss
   * could remove the entry here, and the recipient would keep its half of a transaction that never happened.
   */
  #mayDeliver({ index }: Delivery): boolean {
    return this.sync.covers(index) && index <= this.#draft.replica.log.commit;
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
      ? flushesBeyond(draft.environment.context.replica.flushes, new FlushMarks())
      : undefined;
    const time = returned && draft.environment.context.policies.feed.isOn ? draft.state.time : undefined;
    this.#ask(to, { type: 'deliver', isCopy, returned, flushes, time }, delivered, writer.view());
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

  /** Asks the borrower of each loan to give it up. The borrower decides, and the owner logs the end of those that it returns. */
  #recall(): void {
    const draft = this.#draft;
    const { lender } = this.#executor.ownership;
    const { loans, epoch } = draft.state;
    const now = draft.environment.context.now();
    const intervalMs = this.#isRecallDue || lender.hasAwaitedLoans ? retryMs : recallEveryMs;
    if (now < this.#recalledAt + intervalMs) return;
    const borrowers: Set<number> = new Set();
    for (const { to } of loans.values()) borrowers.add(to);
    for (const to of borrowers) {
      if (!this.#isDue('recall', to)) continue;
      const lent = [...loans].filter(([, loan]) => loan.to === to);
      this.#recalledAt = now;
      this.#isRecallDue = [...loans.values()].some((loan) => loan.epoch < epoch);
      const loanKeys = lent.map(([loanKey]) => loanKey);
      const reports = lent.map(([loanKey, loan]) => lender.recall(loanKey, loan.epoch));
      this.#ask(to, { type: 'recall', loans: reports, owner: draft.replica.group.id, epoch }, (reply) => {
        const returned: LoanKey[] = [];
        for (const [at, loanKey] of loanKeys.entries()) {
          if (loans.get(loanKey)?.to !== to || !lender.recalled.delete(loanKey)) continue;
          const answer = reply === null ? 'returned' : RECALLED[(reply as readonly number[])[at]!];
          if (answer === 'returned') returned.push(loanKey);
          else if (answer === 'kept') lender.kept(loanKey);
        }
        if (returned.length === 0) return;
        const moving = (reply as readonly UpdateReply[] | null)?.[loanKeys.length] as MovingKey[] | undefined;
        if (to !== draft.replica.group.id)
          draft.moving.takeOver((loanKey) => returned.includes(loanKey), moving);
        // The reply has raised this node's clock above the borrower's records in the change feed. A later leader must start above them too.
        if (draft.environment.context.policies.feed.isOn) draft.coverLocalRows();
        draft.change({ type: 'reclaim', units: returned });
      });
    }
  }

  #isDue(type: Control['type'], to: number): boolean {
    return this.#draft.environment.context.now() >= (this.#nextAt.get(`${type} ${to}`) ?? 0);
  }

  /**
   * Sends a request. A group that is retired, or whose members were all removed, serves nothing, and counts as having replied
   * null.
   */
  #ask(to: number, control: Control, succeeded: (reply: UpdateReply) => void, rows?: Uint8Array): void {
    const { environment } = this.#draft;
    const name = `${control.type} ${to}`;
    assert(
      this.#nextAt.get(name) !== Number.POSITIVE_INFINITY,
      'a group has one unanswered request of each type',
    );
    const done = (error: CodedError | undefined, reply: UpdateReply): void => {
      this.#due.push(() => {
        this.#nextAt.set(name, error === undefined ? 0 : environment.context.now() + retryMs);
        if (error === undefined) succeeded(reply);
      });
      this.#wake();
    };
    const group = environment.layout.groups.get(to);
    this.#nextAt.set(name, Number.POSITIVE_INFINITY);
    if (group === undefined || group.candidates.length === 0) done(undefined, null);
    else environment.control(group, control, done, rows === undefined ? {} : { rows });
  }
}
