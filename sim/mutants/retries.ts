/** Mutants of exactly-once updates: retries, receipts, the fallback to plain quorum rounds, and reads of available keys. */

import type { Mutant } from './mutant.ts';

const routedRequest = 'src/node/requests/routed-request.ts';

export const RETRY_MUTANTS: readonly Mutant[] = [
  {
    name: 'attempt-older-than-ballot',
    description: 'a leader executes an attempt that was sent before it won its ballot',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        original: 'if (fence < oldest || fence > this.fence) return false;',
        mutated: '',
      },
    ],
  },
  {
    name: 'earlier-attempt-answers',
    description: 'an origin accepts the reply to an attempt that it has already retried',
    patches: [
      {
        file: routedRequest,
        original: 'this.#endAttempt();\n    this.#isInDoubt ||=',
        mutated: `const late = new (class extends InFlightRequest {})(this.deadline);
    late.peerLost = () => {};
    late.expire = () => context.inFlight.remove(late);
    late.forwardReply = (_, status, body) => {
      body.u48();
      if (status === STATUS_REPLY) this.#finish(undefined, readReply(body));
    };
    if (isLeader && target !== context.self && error.outcome === 'unknown') {
      late.id = this.id;
      this.#endAttempt();
      context.inFlight.put(late);
      this.id = 0;
    } else this.#endAttempt();
    this.#isInDoubt ||=`,
      },
      {
        file: routedRequest,
        original: 'const { context, consensus, outages } = this.#dependencies;',
        mutated:
          'const { context, consensus, outages } = this.#dependencies;\n    if (this.isDone) return;\n    this.isDone = true;',
      },
      {
        file: routedRequest,
        original: '#tryNext(): void {',
        mutated: '#tryNext(): void {\n    if (this.isDone) return;',
      },
      {
        file: 'src/node/shared/in-flight-requests.ts',
        original: 'get(id: number): InFlightRequest | undefined {',
        mutated:
          'put(request) {\n    this.#requests.set(request.id, request);\n    this.markAnswered(request);\n  }\n  get(id) {',
      },
    ],
  },
  {
    name: 'receipts-for-one-record',
    description: 'a record carries only the receipts of its own batch',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        original: 'let { receipts } = this.#leadership!;',
        mutated: "let receipts = '';",
      },
    ],
  },
  {
    name: 'receipts-only-at-leader',
    description: 'followers accept a record without its receipts',
    patches: [
      {
        file: 'src/node/consensus/codec.ts',
        original: 'const record = readSlotRecord(records);',
        mutated: "const record = { ...readSlotRecord(records), receipts: '' };",
      },
    ],
  },
  {
    name: 'request-id-ignored',
    description: 'a retry with a request id is executed although its receipt row exists',
    patches: [
      {
        file: 'src/commands/once/receipts.ts',
        original: 'if (recordedTime === time) return',
        mutated: 'if (false) return',
      },
    ],
  },
  {
    name: 'request-id-reused-blindly',
    description: 'a late attempt is executed after a later request has replaced its receipt row',
    patches: [
      {
        file: 'src/commands/once/receipts.ts',
        original: 'if (recordedTime > time) return errorSuperseded;',
        mutated: '',
      },
    ],
  },
  {
    name: 'receipt-answered-without-quorum',
    description: 'a leader answers a retry from a recovered receipt before it has committed a record',
    patches: [
      {
        file: 'src/node/requests/batches/update-batch.ts',
        original: 'if (kept !== undefined) {',
        mutated: `if (kept !== undefined) {
          this.#answerOne(transaction, undefined, decodeKeptReply(kept));
          (this.#expired ??= new Set()).add(transaction);`,
      },
    ],
  },
  {
    name: 'fallback-at-once',
    description: 'an update takes a plain quorum round as soon as no majority is live',
    patches: [
      {
        file: routedRequest,
        original: 'const mayWait = needsMajority || !isReadOnly;',
        mutated: 'const mayWait = needsMajority;',
      },
    ],
  },
  {
    name: 'fallback-in-doubt',
    description: 'an update that may have been committed is executed again in a plain quorum round',
    patches: [
      { file: routedRequest, original: 'if (this.#isInDoubt || (mayWait &&', mutated: 'if ((mayWait &&' },
      {
        file: routedRequest,
        original: '#takeQuorumPath(): void {',
        mutated: '#takeQuorumPath(): void {\n    this.#isInDoubt = false;',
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
        original: '(this.#isInDoubt && !isLeader)',
        mutated: "(this.#isInDoubt && this.#route === 'update')",
      },
    ],
  },
  {
    name: 'available-key-unvalidated',
    description: 'a leader trusts its own copy of an available key, although blind writes bypass it',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        original: 'if (!this.#isLinearizable(policy)) return false;',
        mutated: 'if (!this.#isLinearizable(policy)) return true;',
      },
    ],
  },
  {
    name: 'available-precondition-ignored',
    description:
      'a follower accepts a record although it holds a newer row of an available key than the batch read',
    patches: [
      {
        file: 'src/node/consensus/preconditions.ts',
        original: ': isSubsumed(held, timestamp);',
        mutated: ': true;',
      },
    ],
  },
  {
    name: 'unapplied-record-not-awaited',
    description: 'a read of an available key does not wait for a record that its replica has accepted',
    patches: [
      {
        file: 'src/node/shared/unapplied-records.ts',
        original: 'afterKey(rowKey: RowKey, proceed: () => void): void {',
        mutated: 'afterKey(rowKey, proceed) {\n    return proceed();',
      },
    ],
  },
];
