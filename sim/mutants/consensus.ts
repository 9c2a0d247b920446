/** Mutants of per-slot consensus: ballots and consensus records. */

import { DISABLE_CONSENSUS, type Mutant } from './mutant.ts';

export const CONSENSUS_MUTANTS: readonly Mutant[] = [
  {
    name: 'updates-not-led',
    description:
      'linearizable updates use per-key quorums instead of a leader, regardless of other coordinators',
    patches: [DISABLE_CONSENSUS],
  },
  {
    name: 'superseded-write-forgotten',
    description: 'a replica serves a key again as soon as it replaces an unapplied record that contains it',
    patches: [
      {
        file: 'src/replica/consensus-log.ts',
        original: 'if (this.#superseded.size > 0 && this.#superseded.has(rowKey)) return true;',
        mutated: '',
      },
    ],
  },
  {
    name: 'read-outlives-restart',
    description: 'a linearizable read keeps its earlier replies when a replica restarts',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        original: 'if (isReading && dependsOnRecords && this.#plan.replicas.includes(peer)) {',
        mutated: 'if (false) {',
      },
    ],
  },
  {
    name: 'record-applied-undecided',
    description: 'a replica applies a record when it accepts it, before it is committed',
    patches: [
      {
        file: 'src/replica/consensus-log.ts',
        original: 'new RecordBundle(slots, records, this.#now()), waiter, encoded);',
        mutated:
          'new RecordBundle(slots, records, this.#now()), waiter, encoded); this.apply(slots[0], records[0], undefined);',
      },
    ],
  },
  {
    name: 'record-half-merged',
    description: 'a replica applies only the first row of a committed record',
    patches: [
      {
        file: 'src/replica/consensus-log.ts',
        original: "this.#replica.merge(rowKey, row, waiter, 'sync', base);",
        mutated: "this.#replica.merge(rows[0].rowKey, rows[0].row, waiter, 'sync');",
      },
    ],
  },
  {
    name: 'piece-not-joined',
    description: 'a follower votes for a large record without its first piece',
    patches: [
      {
        file: 'src/replica/record-pieces.ts',
        original: 'rest.rows.concat(transfer.rows)',
        mutated: 'rest.rows.concat(transfer.rows.slice(1))',
      },
    ],
  },
  {
    name: 'vote-while-forgetful',
    description: 'a replica that lost its disk promises ballots and accepts records before it is rebuilt',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        original: 'plans.of(slot).selfIsTarget && readiness.mayServeRead(slot, true)',
        mutated: 'plans.of(slot).selfIsTarget',
      },
    ],
  },
  {
    name: 'record-not-carried',
    description: 'a new leader ignores records that may already be committed',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        original: 'this.pending = found?.rows ?? NO_ROWS;',
        mutated: 'this.pending = NO_ROWS;',
      },
    ],
  },
  {
    name: 'late-refusal-awaited',
    description: 'a leader keeps waiting after one replica rejected a record that the others accepted later',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        original: 'this.#commit();\n    else this.#checkProgress();',
        mutated: 'this.#commit();',
      },
    ],
  },
  {
    name: 'open-record-unread',
    description: 'a linearizable read ignores a committed record that is not applied yet',
    patches: [
      {
        file: 'src/replica/consensus-log.ts',
        original:
          '(this.unappliedWith(rowKey, rowKeySlot(rowKey)) ?? this.unappliedWith(rowKey, WIDE_SLOT)) !== undefined',
        mutated: 'false',
      },
    ],
  },
  {
    name: 'record-below-promise',
    description: 'a replica accepts a record with a lower ballot than it promised',
    patches: [
      {
        file: 'src/replica/consensus-log.ts',
        original: "if (isBelow(record.ballot, this.promised(slot))) return 'outbid';",
        mutated: '',
      },
      {
        file: 'src/node/consensus/slot-consensus.ts',
        original: 'if (isBelow(record.ballot, promised)) {',
        mutated: 'if (false) {',
      },
    ],
  },
  {
    name: 'record-before-flush',
    description: 'replicas accept a record computed from flushed values by a leader that missed the flush',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        original: 'if (replica.flushes.isAbove(slot, record.flushes)) {',
        mutated: 'if (false) {',
      },
    ],
  },
  {
    name: 'confirm-before-flush',
    description: 'replicas confirm a leader that missed a flush and returns flushed values',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        original: 'else if (this.#context.replica.flushes.isAbove(slot, flushes))',
        mutated: 'else if (false)',
      },
    ],
  },
  {
    name: 'vote-during-flush',
    description:
      'replicas accept records after reporting their clock to a flush, without recording that they did',
    patches: [
      {
        file: 'src/node/consensus/flushes.ts',
        original: 'if (openFlushes.hasOpen) return withheld(context, proposed, vote, flushed);',
        mutated: 'return vote;',
      },
    ],
  },
  {
    name: 'overtaken-flush-counted',
    description:
      'a flush succeeds although replicas stopped waiting for it and accepted records that it does not cover',
    patches: [{ file: 'src/node/shared/open-flushes.ts', original: ') >= 0;', mutated: ') >= Infinity;' }],
  },
  {
    name: 'found-outlives-flush',
    description: 'a leader commits recovered rows that were computed from flushed values',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        original: 'if (found === undefined || this.committedNumber > 0) return;',
        mutated: 'return;',
      },
    ],
  },
  {
    name: 'own-copy-believed',
    description: 'a leader assumes that its own copy of a key is the newest, without checking other replicas',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        original:
          'if (!this.#isKnownLatest(state, local)) this.#unvalidated = appended(this.#unvalidated, state);',
        mutated: '',
      },
    ],
  },
  {
    name: 'record-guards-ignored',
    description: 'a replica accepts a record although its rows do not match the preconditions',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        original: 'if (isReadable && isPreconditionMet(replica, precondition)) continue;',
        mutated: 'continue;',
      },
    ],
  },
  {
    name: 'guarded-record-taken-first',
    description: 'a leader accepts its own record before any replica has checked the preconditions',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        original: 'if (!this.#isConditional) this.#acceptLocally();',
        mutated: 'if (true) this.#acceptLocally();',
      },
    ],
  },
  {
    name: 'taken-counted-as-merged',
    description: 'a leader with a slow disk counts a record as applied locally when it is only accepted',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        original: 'if (this.#isCommitted) return;',
        mutated: '',
      },
    ],
  },
  {
    name: 'look-outlives-record',
    description: 'a leader returns read results although the record of their batch was not committed',
    patches: [
      {
        file: 'src/node/requests/batches/update-batch.ts',
        original: 'const shared = this.#path.outcome;',
        mutated: 'const shared = hasWritten ? this.#path.outcome : undefined;',
      },
    ],
  },
  {
    name: 'lead-not-confirmed',
    description: 'a leader returns read results without confirming its leadership',
    patches: [
      {
        file: 'src/node/consensus/leadership-check.ts',
        original: "if (this.#confirmed.isQuorum(this.#r, false)) this.#finish('confirmed');",
        mutated: "if (this.#plan !== undefined) this.#finish('confirmed');",
      },
    ],
  },
];
