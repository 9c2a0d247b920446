/** Mutants of per-slot consensus: ballots and consensus records. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const STRICT_BUGS: readonly PlantedBug[] = [
  {
    name: 'updates-not-led',
    bug: 'linearizable updates use per-key quorums instead of a leader, regardless of other coordinators',
    patches: [NOT_LED],
  },
  {
    name: 'record-applied-undecided',
    bug: 'a replica applies a record when it accepts it, before it is committed',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: 'this.#keep(slot, taken, waiter);',
        broken: 'this.#keep(slot, taken, waiter); this.apply(slot, record, undefined);',
      },
    ],
  },
  {
    name: 'record-half-merged',
    bug: 'a replica applies only the first row of a committed record',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: "for (const [rowKey, row] of record.rows) this.#replica.merge(rowKey, row, merged, 'sync');",
        broken:
          "const [[rowKey, row]] = record.rows; for (const _ of record.rows) this.#replica.merge(rowKey, row, merged, 'sync');",
      },
    ],
  },
  {
    name: 'vote-while-forgetful',
    bug: 'a replica that lost its disk promises ballots and accepts records before it is rebuilt',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        sound: 'plans.of(slot).selfIsTarget && readiness.mayAnswer(slot, true)',
        broken: 'plans.of(slot).selfIsTarget',
      },
    ],
  },
  {
    name: 'record-not-carried',
    bug: 'a new leader ignores records that may already be committed',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        sound: 'this.pending = found?.rows ?? noRows;',
        broken: 'this.pending = noRows;',
      },
    ],
  },
  {
    name: 'ancestors-unnamed',
    bug: 'records do not list their ancestors',
    patches: [
      {
        file: 'src/node/consensus/leadership.ts',
        sound: 'now - this.won.wonAt < ancestorsMs ? this.#ancestors : noRecords',
        broken: 'noRecords',
      },
    ],
  },
  {
    name: 'late-refusal-awaited',
    bug: 'a leader keeps waiting after one replica rejected a record that the others accepted later',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        sound: 'this.#decide();\n      else this.#check();',
        broken: 'this.#decide();',
      },
    ],
  },
  {
    name: 'void-record-believed',
    bug: 'an abandoned record is treated as committed',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: "id.number <= last.number ? 'committed' : 'void'",
        broken: "id.number <= last.number ? 'committed' : 'committed'",
      },
    ],
  },
  {
    name: 'open-record-unread',
    bug: 'a linearizable read ignores a committed record that is not applied yet',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: 'return state !== undefined && !state.isApplied && state.record.rows.has(rowKey);',
        broken: 'return false;',
      },
    ],
  },
  {
    name: 'record-below-promise',
    bug: 'a replica accepts a record with a lower ballot than it promised',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: "if (isBelow(record.ballot, this.promised(slot))) return 'outbid';",
        broken: '',
      },
    ],
  },
  {
    name: 'record-before-flush',
    bug: 'replicas accept a record computed from flushed values by a leader that missed the flush',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        sound: 'if (replica.flushes.isAbove(slot, record.flushes)) {',
        broken: 'if (false) {',
      },
    ],
  },
  {
    name: 'confirm-before-flush',
    bug: 'replicas confirm a leader that missed a flush and returns flushed values',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        sound: 'else if (this.#context.replica.flushes.isAbove(slot, flushes))',
        broken: 'else if (false)',
      },
    ],
  },
  {
    name: 'vote-during-flush',
    bug: 'replicas accept records after reporting their clock to a flush, without recording that they did',
    patches: [
      {
        file: 'src/node/consensus/flushes.ts',
        sound: `if (!openFlushes.isAny) {
    openFlushes.votedFor(record);`,
        broken: 'if (true) {',
      },
    ],
  },
  {
    name: 'overtaken-flush-counted',
    bug: 'a flush succeeds although replicas stopped waiting for it and accepted records that it does not cover',
    patches: [{ file: 'src/node/shared/open-flushes.ts', sound: ') >= 0;', broken: ') >= Infinity;' }],
  },
  {
    name: 'found-outlives-flush',
    bug: 'a leader commits recovered rows that were computed from flushed values',
    patches: [
      { file: 'src/node/consensus/leadership.ts', sound: '&& this.decided === 0)', broken: '&& false)' },
    ],
  },
  {
    name: 'own-copy-believed',
    bug: 'a leader assumes that its own copy of a key is the newest, without checking other replicas',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        sound: 'if (!this.#isNewest(state.rowKey, own)) this.#unchecked.push(state);',
        broken: '',
      },
    ],
  },
  {
    name: 'record-guards-ignored',
    bug: 'a replica accepts a record although its rows do not match the preconditions',
    patches: [
      {
        file: 'src/node/consensus/slot-consensus.ts',
        sound: 'guards.find((guard) => !isMet(replica, guard));',
        broken: 'undefined;',
      },
    ],
  },
  {
    name: 'guarded-record-taken-first',
    bug: 'a leader accepts its own record before any replica has checked the preconditions',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        sound: 'if (this.#plan.selfIsTarget && this.#guards.length === 0) this.#takeHere();',
        broken: 'if (this.#plan.selfIsTarget) this.#takeHere();',
      },
    ],
  },
  {
    name: 'taken-counted-as-merged',
    bug: 'a leader with a slow disk counts a record as applied locally when it is only accepted',
    patches: [
      {
        file: 'src/node/consensus/accept-phase.ts',
        sound: 'if (this.#applied !== undefined) return;',
        broken: '',
      },
    ],
  },
  {
    name: 'look-outlives-record',
    bug: 'a leader returns read results although the record of their batch was not committed',
    patches: [
      {
        file: 'src/node/requests/batches/leader-path.ts',
        sound: 'if (error !== undefined) this.#failShown(error);',
        broken: '',
      },
    ],
  },
  {
    name: 'lead-not-confirmed',
    bug: 'a leader returns read results without confirming its leadership',
    patches: [
      {
        file: 'src/node/consensus/leadership-check.ts',
        sound: 'if (this.#confirmed.isQuorum(this.#r, false)) this.#finish(true);',
        broken: 'if (this.#plan !== undefined) this.#finish(true);',
      },
    ],
  },
];
