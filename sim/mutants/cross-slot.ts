/** Mutants of transactions over several slots: loans, the wide leader, and reads of lent slots. */

import type { Mutant } from './mutant.ts';

const leaderPath = 'src/node/requests/batches/leader-path.ts';
const leadership = 'src/node/consensus/leadership.ts';
const lending = 'src/node/requests/wide/lending.ts';
const loans = 'src/node/requests/wide/loans.ts';

function mutant(name: string, description: string, file: string, original: string, mutated: string): Mutant {
  return { name, description, patches: [{ file, original, mutated }] };
}

export const CROSS_SLOT_MUTANTS: readonly Mutant[] = [
  mutant(
    'lent-slot-runs-updates',
    'the leader of a lent slot goes on executing its updates',
    leaderPath,
    'this.isSlotLent = isLent(leadership.loan) && !this.#context.links.hasOlderPeer;',
    '',
  ),
  mutant(
    'loan-forgotten-by-new-leader',
    'a new leader does not take the loan from the record that it finds',
    leadership,
    'this.loan = found?.loan ?? 0;',
    'this.loan = 0;',
  ),
  mutant(
    'loan-granted-before-applied',
    'a loan is granted while earlier rows of the slot are not applied',
    lending,
    'leadership?.pending.every(({ rowKey }) => databaseOf(rowKey, 2) !== 0) === true',
    'leadership !== undefined',
  ),
  mutant(
    'loan-number-reused',
    'a slot that is borrowed again keeps its loan number, so that a deposed wide leader can return it',
    lending,
    'loan + (isLent(loan) ? 2 : 1)',
    'loan + (isLent(loan) ? 0 : 1)',
  ),
  mutant(
    'slot-returned-without-record',
    'the wide leader returns a slot at once, with a batch in flight or without knowing that it still leads',
    loans,
    "lastRecord: this.leadership.number,\n      state: 'awaiting-record',",
    "lastRecord: this.leadership.number,\n      state: 'ready',",
  ),
  mutant(
    'loans-kept-across-ballots',
    'the wide leader uses the loans of its earlier ballot',
    'src/node/requests/batches/update-batches.ts',
    'if (this.#loans?.leadership !== leadership)\n',
    'if (this.#loans !== undefined) this.#loans.leadership = leadership;\n    else\n',
  ),
  mutant(
    'versions-cached-across-loans',
    'a leader trusts its cached versions of a slot that was lent meanwhile',
    leadership,
    'return isLent(this.loan) ? undefined : this.#tenure;',
    'return this;',
  ),
  mutant(
    'read-without-loan',
    'the wide leader takes every slot for borrowed',
    loans,
    'return this.#held.get(slot);',
    'if (!this.#held.has(slot)) this.#onGranted(slot, 1);\n    return this.#held.get(slot);',
  ),
  mutant(
    'reply-before-delivery',
    'the wide leader replies before the replicas of the keys have the rows',
    leaderPath,
    'else this.#deliver(delivery, content.rows, (error) => done(error, progress));',
    'else {\n          done(undefined, progress);\n          delivery.start(() => {});\n        }',
  ),
  mutant(
    'undelivered-rows-dropped',
    'a wide record is truncated once its own acceptors have applied it',
    'src/node/consensus/accept-phase.ts',
    'if (delivery === undefined) this.#truncate();',
    'if (true) this.#truncate();',
  ),
  mutant(
    'blind-write-after-loan',
    'a linearizable SET is stamped without a read, although the wide leader may have used a later timestamp',
    leadership,
    'this.prepared.allowsBlindWrites && this.loan === 0',
    'this.prepared.allowsBlindWrites',
  ),
  mutant(
    'lent-key-read-at-replicas',
    'the replicas of a lent slot answer linearizable reads, although they do not hold the wide record',
    'src/node/shared/wide.ts',
    'if (!records.isLent(rowKey)) return false;',
    'return false;',
  ),
];
