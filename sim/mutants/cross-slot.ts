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
    'the wide leader returns a slot at once, without a record that shows that it still leads and has delivered the rows',
    loans,
    "lastRecord: this.leadership.number,\n      state: 'awaiting-record',",
    "lastRecord: this.leadership.number,\n      state: 'ready',",
  ),
  mutant(
    'loans-kept-across-ballots',
    'the wide leader uses the loans of its earlier ballot, although another leader has committed since',
    loans,
    'if (!isOwn && compareRecords(',
    'if (false && compareRecords(',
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
    'else this.#deliver(delivery, written, (error) => done(error, progress));',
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
  mutant(
    'loan-from-own-copy',
    'a new leader believes its own latest record about a loan',
    leaderPath,
    'this.#loan = leadership.loan;',
    'if (leadership.number === 0 && !this.#context.records.isSlotLent(this.#slot)) leadership.loan = 0;\n    this.#loan = leadership.loan;',
  ),
  mutant(
    'loan-expires',
    'a leader takes its slot back after half a second',
    leaderPath,
    'this.isSlotLent = isLent(leadership.loan) &&',
    'this.isSlotLent = isLent(leadership.loan) && this.#context.now() - leadership.prepared.preparedAt < 500 &&',
  ),
  mutant(
    'blind-write-by-borrower',
    'the wide leader stamps a linearizable MSET without a read, although a lender may have used a later timestamp',
    leaderPath,
    'return this.#borrowedOf(rowKey) === undefined &&',
    'return this.#borrowedOf(rowKey) !== undefined ||',
  ),
  mutant(
    'mset-skips-loans',
    'the wide leader writes available keys that it replicates without a loan, so a concurrent update overwrites them unseen',
    leaderPath,
    'return this.#borrowedOf(rowKey) === undefined &&',
    'if (this.#borrowedOf(rowKey) !== undefined)\n      return !this.#isLinearizable(policy) && this.#context.plans.of(rowKeySlot(rowKey)).selfIsReplica;\n    return',
  ),
  mutant(
    'loan-granted-beside-quorum-batch',
    'a slot is lent while a batch without a leader changes it',
    'src/node/requests/batches/update-batches.ts',
    'runsWithoutLeader(slot: number): boolean {',
    'runsWithoutLeader(slot: number): boolean {\n    return false;',
  ),
  mutant(
    'read-before-loan',
    'the wide leader uses a version that it read before the loan was granted',
    leaderPath,
    'borrowed.borrow(slot, (error) => {\n      if (error === undefined) this.#startQuorumRead(state, onRead);\n      else done(error, { row: undefined, timestamp: TIMESTAMP_NONE });\n    });',
    'this.#startQuorumRead(state, (failure, version) =>\n      borrowed.borrow(slot, (error) => (error === undefined ? onRead(failure, version) : done(error, version))));',
  ),
  {
    name: 'no-loan-for-reads',
    description: 'a batch that only reads borrows no slots',
    patches: [
      {
        file: leaderPath,
        original: 'if (borrowed === undefined) this.#startQuorumRead(state, done);',
        mutated:
          'if (borrowed === undefined || this.#listener.transactions.every((each) => each.attempt?.number === 0))\n      this.#startQuorumRead(state, done);',
      },
      {
        file: leaderPath,
        original:
          'if (this.#borrowed?.areAllHeld === false) this.#afterLoans(() => this.#validateReads(forceRecord));\n    else',
        mutated: '',
      },
    ],
  },
  mutant(
    'borrowed-versions-cached-across-loans',
    'the wide leader trusts the versions that it cached under an earlier loan',
    leadership,
    'return this.borrowed?.get(slot);',
    'return this;',
  ),
  mutant(
    'carried-row-wins',
    'a row that the wide record carries overrides a later one at the replicas of its key',
    leaderPath,
    'return compareRowTimestamp(pending, timestamp) > 0\n',
    'return compareRowTimestamp(pending, timestamp) > 0 || this.#borrowedOf(rowKey) !== undefined\n',
  ),
  mutant(
    'carried-row-taken-as-latest',
    'the wide leader does not read a key whose row its record carries',
    leaderPath,
    'if (state.error !== undefined) return true;',
    'if (state.error !== undefined) return true;\n    if (this.#leadership.pendingRow(rowKey) !== undefined) {\n      this.#load(state, { row: undefined, timestamp: TIMESTAMP_NONE });\n      return true;\n    }',
  ),
  mutant(
    'delivery-before-commit',
    'the wide leader delivers rows before their record is committed',
    leaderPath,
    'this.#consensus.propose({',
    'if (delivery !== undefined) deliveryOf(this.#context, leadership, record.rows, this.#w).start(() => {});\n    this.#consensus.propose({',
  ),
  mutant(
    'slot-returned-before-delivery',
    'the wide leader returns a slot whose rows are not delivered yet',
    loans,
    ' && !carried.has(slot))',
    ')',
  ),
  mutant(
    'any-loan-number-returned',
    'a leader takes its slot back whichever loan number is returned',
    lending,
    'isLent(loan) && loan === number',
    'isLent(loan)',
  ),
  mutant(
    'read-ignores-wide-record',
    'a replica answers a read although an unapplied wide record contains the key',
    'src/replica/consensus-log.ts',
    ' ?? this.unappliedWith(rowKey, WIDE_SLOT))',
    ')',
  ),
  mutant(
    'slots-read-one-by-one',
    'MGET reads the keys of several slots separately',
    'src/commands/multi-key.ts',
    "else if (call.mode === 'read') readSnapshot(call, byKey);\n    else writeAcrossSlots",
    "else if (call.mode === 'read') byKey(call);\n    else writeAcrossSlots",
  ),
];
