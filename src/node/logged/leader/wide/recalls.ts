/** Recalls the partitions that a leader's group has lent. See docs/internals/wide-requests.md. */

import type { UpdateReply } from '../../../api/api.ts';
import type { MovingKey } from '../../environment.ts';
import type { LoanKey } from '../../loan-key.ts';
import type { Draft } from '../draft.ts';
import type { Executor } from '../executor.ts';
import { RECALLED } from './borrower.ts';
import { type GroupRequests, RETRY_MS } from './group-requests.ts';

const recallEveryMs = 250;

export class Recalls {
  readonly #draft: Draft;
  readonly #executor: Executor;
  readonly #requests: GroupRequests;
  #recalledAt = Number.NEGATIVE_INFINITY;
  #isRecallDue = false;

  constructor(draft: Draft, executor: Executor, requests: GroupRequests) {
    this.#draft = draft;
    this.#executor = executor;
    this.#requests = requests;
  }

  /** Shortens the interval before the next recall to `RETRY_MS`. */
  hasten(): void {
    this.#isRecallDue = true;
  }

  /** Asks the borrower of each loan to give it up. The borrower decides, and the owner logs the end of those that it returns. */
  send(): void {
    const draft = this.#draft;
    const { lender } = this.#executor.ownership;
    const { loans, epoch } = draft.state;
    const now = draft.environment.context.now();
    const intervalMs = this.#isRecallDue || lender.hasAwaitedLoans ? RETRY_MS : recallEveryMs;
    if (now < this.#recalledAt + intervalMs) return;
    const borrowers: Set<number> = new Set();
    for (const { to } of loans.values()) borrowers.add(to);
    for (const to of borrowers) {
      if (!this.#requests.isDue('recall', to)) continue;
      const lent = [...loans].filter(([, loan]) => loan.to === to);
      this.#recalledAt = now;
      this.#isRecallDue = [...loans.values()].some((loan) => loan.epoch < epoch);
      const loanKeys = lent.map(([loanKey]) => loanKey);
      const reports = lent.map(([loanKey, loan]) => lender.recall(loanKey, loan.epoch));
      this.#requests.ask(
        to,
        { type: 'recall', loans: reports, owner: draft.replica.group.id, epoch },
        (reply) => {
          const returned: LoanKey[] = [];
          for (const [at, loanKey] of loanKeys.entries()) {
            if (loans.get(loanKey)?.to !== to || !lender.recalled.delete(loanKey)) continue;
            const answer = reply === null ? 'returned' : RECALLED[(reply as readonly number[])[at]!];
            if (answer === 'returned') returned.push(loanKey);
            else if (answer === 'kept') lender.kept(loanKey);
          }
          if (returned.length === 0) return;
          const moving = (reply as readonly UpdateReply[] | null)?.[loanKeys.length] as
            | MovingKey[]
            | undefined;
          if (to !== draft.replica.group.id)
            draft.moving.takeOver((loanKey) => returned.includes(loanKey), moving);
          // The reply has raised this node's clock above the borrower's records in the change feed. A later leader must start above them too.
          if (draft.environment.context.policies.feed.isOn) draft.coverLocalRows();
          draft.change({ type: 'reclaim', units: returned });
        },
      );
    }
  }
}
