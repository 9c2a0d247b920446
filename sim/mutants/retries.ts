/** Mutants of exactly-once updates: retries, receipts, the order of a connection, and the fallback to plain quorums. */

import { type Mutant, mutant } from './mutant.ts';

const leader = 'src/node/logged/leader/leader.ts';
const clientRequest = 'src/node/logged/origin/client-request.ts';
const fallback = 'src/node/requests/path-choice.ts';
const routedRequest = 'src/node/leaderless/forwarding/routed-request.ts';

export const RETRY_MUTANTS: readonly Mutant[] = [
  mutant(
    'shared-write-overtaken',
    'a request does not wait for the shared write before it on its connection',
    'src/node/logged/origin/shared-writes.ts',
    'if (order.sharedWrites > 0) this.#placeWritesOf(order);',
    '',
  ),
  mutant(
    'returned-shared-write-acknowledged',
    'the writes of a shared request are acknowledged although the leader has returned it',
    'src/node/logged/origin/shared-writes.ts',
    "progress !== undefined || error?.outcome === 'unknown'",
    'true',
  ),
  mutant(
    'receipts-not-inherited',
    'a new leader executes a retry although the log has its receipt',
    leader,
    'inherited.set(result.number, result);',
    '',
  ),
  mutant(
    'retry-executed-again',
    'a leader executes a retry that it has already answered',
    leader,
    "known?.phase === 'answered' && attempt.hasReceipt",
    'false',
  ),
  mutant(
    'receipt-only-for-write',
    'an update that changes nothing leaves no receipt',
    leader,
    'this.draft.addResult(job)',
    "job.status === 'wrote' && this.draft.addResult(job)",
  ),
  mutant(
    'deferred-receipt-not-logged',
    'a write is logged without the receipts of the earlier requests of its connection that changed nothing',
    'src/node/logged/leader/draft.ts',
    'if (job.attempt.after !== 0) this.addDeferredReceipts(session);',
    '',
  ),
  mutant(
    'repetition-without-receipt',
    'a leader answers the repetition of a write that changed nothing, and does not log its receipt',
    leader,
    'this.draft.addDeferredReceipts(session);',
    '',
  ),
  mutant(
    'unchanged-despite-repetition',
    'an origin accepts a result without a receipt, although it has repeated the request',
    clientRequest,
    'if (isRepeated) return;',
    '',
  ),
  mutant(
    'unchanged-overtakes',
    'an origin accepts a result without a receipt, although an earlier request of the connection is unanswered',
    clientRequest,
    'if (this.previous !== undefined) {',
    'if (false) {',
  ),
  mutant(
    'receipts-unbounded',
    'a leader executes the requests of an origin that acknowledges no results',
    leader,
    'draft.receipts.excessOf(this.executor.queue)',
    '[]',
  ),
  mutant(
    'receipts-of-waiting-jobs-unbounded',
    'a job that has waited for its rows keeps its reply, although the budget was used up meanwhile',
    'src/node/logged/leader/draft.ts',
    '!this.receipts.hasRoomFor(job, bytes)',
    'false',
  ),
  mutant(
    'read-queues-behind-its-write',
    'a returned read waits for the budget that a later write of its connection holds',
    'src/node/logged/origin/flow-control.ts',
    'if (hasAdmittedSuccessor(request))',
    'if (false)',
  ),
  mutant(
    'replies-unbounded',
    'a leader builds the large replies of all reads at once',
    'src/node/logged/leader/reply-budget.ts',
    'if (attempt.mayDefer !== true) return;',
    'return;',
  ),
  mutant(
    'long-requests-together',
    'a leader decodes and runs the requests with many arguments of all origins at once',
    'src/node/logged/leader/argument-budget.ts',
    'if (!this.#hasTurn(job)) {',
    'if (false) {',
  ),
  mutant(
    'pipeline-reordered',
    'a request does not wait for the previous one of its connection',
    clientRequest,
    'this.previous?.number ?? 0',
    '0',
  ),
  mutant(
    'fallback-at-once',
    'an update falls back as soon as no majority is live',
    fallback,
    "request === 'plain'",
    "request !== 'log-only'",
  ),
  mutant(
    'fallback-in-doubt',
    'an update that may have been committed falls back, and runs again',
    clientRequest,
    'return this.attempts > 0 && (!this.operation.isReadOnly || this.isOvertaken);',
    'return false;',
  ),
  mutant(
    'strict-falls-back',
    'a linearizable request falls back to plain quorums',
    clientRequest,
    "if (isLinearizablePolicy(policy, lane.n)) return 'none';",
    "if (isLinearizablePolicy(policy, lane.n)) return 'quorums';",
  ),
  {
    name: 'request-id-ignored',
    description: 'a retry with a request id is executed although its idempotency record exists',
    patches: [
      {
        file: 'src/commands/once/idempotency-records.ts',
        original: 'if (recordedTime === time) return',
        mutated: 'if (false) return',
      },
    ],
  },
  {
    name: 'request-id-reused-blindly',
    description: 'a late attempt is executed after a later request has replaced its idempotency record',
    patches: [
      {
        file: 'src/commands/once/idempotency-records.ts',
        original: 'if (recordedTime > time) return errorSuperseded;',
        mutated: '',
      },
    ],
  },
  {
    name: 'write-forwarded-again',
    description:
      'a blind write whose coordinator was lost is forwarded to another, which timestamps it again',
    patches: [
      {
        file: routedRequest,
        original: ' || isInDoubt || ',
        mutated: ' || ',
      },
    ],
  },
];
