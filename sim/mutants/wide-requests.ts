/** Mutants of transactions over several groups: loans, deliveries, and reads of lent partitions. */

import { type Mutant, mutant } from './mutant.ts';

const replica = 'src/node/logged/replica/group-replica.ts';
const control = 'src/node/logged/leader/control.ts';
const transfers = 'src/node/logged/leader/wide/transfers.ts';
const deliveries = 'src/node/logged/leader/wide/deliveries.ts';
const borrower = 'src/node/logged/leader/wide/borrower.ts';
const committer = 'src/node/logged/leader/log-committer.ts';
const state = 'src/node/logged/replica/group-state.ts';
const ownerRows = 'src/node/logged/leader/wide/owner-rows.ts';
const lender = 'src/node/logged/leader/wide/lender.ts';
const lendRequest = 'src/node/logged/leader/wide/lend-request.ts';
const latestRows = 'src/node/logged/leader/latest-rows.ts';

export const WIDE_REQUEST_MUTANTS: readonly Mutant[] = [
  mutant(
    'lent-slot-runs-updates',
    'the owner of a lent partition goes on executing its requests',
    'src/node/logged/leader/ownership.ts',
    "access === 'lent'",
    'false',
  ),
  mutant(
    'lent-key-read-at-replicas',
    'the replicas of a lent partition read their own rows',
    replica,
    "=== 'served'",
    "!== 'awaited'",
  ),
  mutant(
    'read-without-loan',
    'an owner grants a loan without logging it',
    control,
    'draft.change({ ...loan, units });',
    '',
  ),
  mutant(
    'loan-granted-before-applied',
    'a loan is granted before a majority has the earlier rows',
    control,
    'draft.change({ ...loan, units });',
    'draft.change({ ...loan, units });\n  return null;',
  ),
  mutant(
    'loan-forgotten-by-new-leader',
    'a new leader does not know the loans of its group',
    state,
    '[...loans].map(',
    '[].map(',
  ),
  mutant(
    'loan-used-after-return',
    'the wide leader goes on using a loan that it has returned',
    borrower,
    'this.#loans.delete(loanKey);\n    this.#dispensable',
    'this.#dispensable',
  ),
  mutant(
    'loan-returned-before-delivery',
    'the wide leader returns a partition whose rows it has not delivered',
    control,
    'yield* delivered(draft, draft.index, control.owner);',
    ';',
  ),
  mutant(
    'delivery-returns-later-loan',
    'a deposed wide leader returns a loan that its successor uses',
    lender,
    'this.#returnable.delete(loanKey);',
    ';',
  ),
  mutant(
    'loan-returned-before-commit',
    'a delivery returns a loan that an uncommitted transaction has read',
    borrower,
    ' && loan.usedIndex <= upTo',
    '',
  ),
  mutant(
    'returned-row-overwrites',
    "the wide leader takes its undelivered row for the latest after it has returned the row's loan",
    deliveries,
    'overlay.clearDerivationsOf(rows);',
    ';',
  ),
  mutant(
    'loan-without-undelivered-rows',
    'the wide leader misses a row that is delivered while it borrows the key again',
    lendRequest,
    'undelivered[at]',
    'undefined',
  ),
  mutant(
    'delivery-returns-leaderless-loan',
    'a loan ends before a majority has applied its rows of leaderless keys',
    borrower,
    'lane.n)) loan.needsRecall = true;',
    'lane.n));',
  ),
  mutant(
    'update-spans-loan',
    'a leaderless update commits although a loan has begun and ended since its read',
    'src/node/leaderless/updates/slot-queue.ts',
    'lane.groups.bypass.lastLoanEndOf(lane, slot) !== this.#loanEnd',
    'false',
  ),
  mutant('loan-never-recalled', 'an owner never recalls a loan', transfers, 'this.#recalls.send();', ';'),
  mutant(
    'undelivered-rows-unread',
    'the wide leader reads a borrowed key without its undelivered rows',
    latestRows,
    'draft.overlay.pendingRow(rowKey)',
    'undefined',
  ),
  mutant(
    'borrowed-row-cached-stale',
    'the wide leader does not update its cache when it writes a borrowed row',
    committer,
    'borrower.cacheOf(lane, rowKey)?.set(rowKey, row);',
    ';',
  ),
  {
    name: 'delivery-before-commit',
    description: 'the wide leader delivers rows before their entry is committed',
    patches: [
      {
        file: 'src/node/logged/leader/draft.ts',
        original: "'send', to, index,",
        mutated: "'send', to, index: 0,",
      },
    ],
  },
  mutant(
    'groups-read-once',
    'a read across groups returns its first collect',
    'src/node/logged/origin/double-collect.ts',
    'else if (this.#isSnapshot)',
    'else if (true)',
  ),
  mutant(
    'changed-slot-read-once',
    'a read across groups takes a row that has changed since it began for an old one',
    'src/replica/slot-changes.ts',
    'this.#last[slot] = ++this.count;',
    '',
  ),
  mutant(
    'loan-not-synced',
    'a loan is granted although a power loss could undo it',
    control,
    'const end = yield* durable(leader, draft.index);',
    'const end = yield* stable(draft, draft.index);',
  ),
  mutant(
    'delivery-before-sync',
    'the wide leader delivers rows although a power loss could undo their entry',
    deliveries,
    'this.#sync.covers(index) && ',
    '',
  ),
  mutant(
    'delivery-not-synced',
    'an owner confirms rows that a power loss could take from it',
    control,
    'return yield* durable(leader, draft.index);',
    'return yield* stable(draft, draft.index);',
  ),
  mutant(
    'owner-replica-behind-loan',
    'borrowed keys are read from a replica that has not applied the loan',
    ownerRows,
    'Math.max(index, this.#deliveredAt',
    'Math.max(0, this.#deliveredAt',
  ),
  mutant(
    'owner-replica-behind-delivery',
    'borrowed keys are read from a replica that has not applied the last delivery',
    ownerRows,
    'this.#deliveredAt.set(owner, index);',
    '',
  ),
  mutant(
    'owner-replica-incomplete',
    'borrowed keys are read from a replica that has skipped entries',
    ownerRows,
    'replica.isComplete &&',
    '',
  ),
  mutant(
    'overlay-read-after-fetch',
    'the wide leader misses a row that is delivered while it fetches the key',
    latestRows,
    'pendingRows[at]',
    'overlay.pendingRow(state.rowKey)',
  ),
  mutant(
    'fetch-ignores-flush',
    'an owner answers a fetch although it knows a flush that the borrower does not',
    ownerRows,
    'context.replica.flushes.list(known).length > 0',
    'false',
  ),
  mutant(
    'logs-not-synced',
    'no leader syncs its log before another group acts on it',
    'src/node/logged/leader/log-sync.ts',
    'context.replica.waitsForDisk',
    'true',
  ),
  mutant(
    'rerun-sees-later-time',
    'a script that has waited for a loan or a row sees another time',
    'src/commands/transactions/fixed-inputs.ts',
    'this.time ??= wall;',
    'this.time = wall;',
  ),
  mutant(
    'handler-throws',
    'a handler has a bug, which costs only its request',
    'src/commands/execution/updates.ts',
    "if (current === undefined) emit(call, 'new');",
    "throw new TypeError('a bug');",
  ),
  mutant(
    'slots-read-one-by-one',
    'MGET reads the keys of several slots separately',
    'src/commands/multi-key.ts',
    'readSnapshot(call, byKey);\n      else executeAsTransaction([call]);',
    'byKey(call);\n      else executeAsTransaction([call]);',
  ),
];
