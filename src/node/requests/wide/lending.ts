/**
 * The lender's side of a loan: the transaction with which a slot's leader lends the slot to the wide leader, or takes it
 * back. See "Loans" in docs/internals/cross-slot.md.
 */

import { ByteReader } from '../../../base/bytes.ts';
import type { Policy } from '../../../coordinator/policy.ts';
import { isLent } from '../../../replica/consensus-record.ts';
import { databaseOf } from '../../../ring/databases.ts';
import type { UpdateDone } from '../../api/api.ts';
import type { RequestDependencies } from '../admission.ts';
import type { QueuedTransaction } from '../batches/update-batch.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const LOAN_TRANSACTION = '@loan';

type Request = Pick<QueuedTransaction, 'attempt' | 'deadline' | 'requester' | 'done'>;

/** Neither request needs a receipt. A late duplicate at worst leaves the slot lent until it is borrowed again. */
export function loanTransaction(
  { consensus, batches }: RequestDependencies,
  slot: number,
  policy: Policy,
  [returned]: readonly Uint8Array[],
  request: Request,
): QueuedTransaction {
  const common = { ...request, keys: [], policyOf: () => policy };
  if (returned !== undefined) {
    const number = new ByteReader(returned).u48();
    const takeBack = (loan: number): number => (isLent(loan) && loan === number ? loan + 1 : loan);
    return { ...common, run: (view) => view.changeLoan(takeBack) };
  }
  // Each loan gets a new number, so that a deposed wide leader cannot end its successor's.
  const lend = (loan: number): number => loan + (isLent(loan) ? 2 : 1);
  let wasIdle = false;
  const done: UpdateDone = (error, number) => {
    const leadership = consensus.leadershipOf(slot);
    // The borrower reads only applied rows.
    const isApplied = leadership?.pending.every(({ rowKey }) => databaseOf(rowKey, 2) !== 0) === true;
    const isGranted = isApplied && leadership!.loan === number && wasIdle && !batches.runsWithoutLeader(slot);
    request.done(error, isGranted ? number : null, undefined);
  };
  return {
    ...common,
    done,
    run(view) {
      wasIdle = !batches.runsWithoutLeader(slot);
      return view.changeLoan(lend);
    },
  };
}
