/** Bugs of strict slots: ballots, and the records that are decided by them. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const STRICT_BUGS: readonly PlantedBug[] = [
  {
    name: 'updates-not-led',
    bug: 'strict updates go by a quorum for each key, whoever else coordinates it',
    patches: [NOT_LED],
  },
  {
    name: 'record-applied-undecided',
    bug: 'a replica merges the rows of a record when it takes it',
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
    bug: 'of the rows of a decided record a replica keeps only the first',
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
    bug: 'a replica that lost its disk promises and takes strict writes before it is whole',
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
    bug: 'who wins a ballot forgets what may have been decided before',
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
    bug: 'records do not name those that they build upon',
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
    bug: 'a leader waits on after an owner refused a record that the others took later',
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
    bug: 'a record that came to nothing is taken for decided',
    patches: [
      {
        file: 'src/replica/redo-records.ts',
        sound: "id.number <= last.number ? 'decided' : 'void'",
        broken: "id.number <= last.number ? 'decided' : 'decided'",
      },
    ],
  },
  {
    name: 'open-record-unread',
    bug: 'a strict read goes by a row over which a decided write is still to come',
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
    bug: 'a replica takes a record of a lower ballot than it promised',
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
    bug: 'owners vote for what a leader made of values from before a flush that it did not hear of',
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
    bug: 'owners confirm the lead of a node that shows values from before a flush that it did not hear of',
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
    bug: 'owners vote for records after they told a flush their clock, and say nothing of it',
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
    bug: 'a flush is answered although owners gave up waiting for it, and voted for what it does not kill',
    patches: [{ file: 'src/node/shared/open-flushes.ts', sound: ') >= 0;', broken: ') >= Infinity;' }],
  },
  {
    name: 'found-outlives-flush',
    bug: 'a leader decides rows that it found, which were made of values from before a flush',
    patches: [
      { file: 'src/node/consensus/leadership.ts', sound: '&& this.decided === 0)', broken: '&& false)' },
    ],
  },
  {
    name: 'own-copy-believed',
    bug: 'a leader takes its own copy of a key for the newest and asks nobody',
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
    bug: 'an owner takes a record though it holds other rows than its round ran on',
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
    bug: 'a leader takes its record before any owner has met its guards',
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
    bug: 'a leader with a slow disk counts itself among those who merged a record when it has only taken it',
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
    bug: 'what a leader read is told though the record of its round was not decided',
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
    bug: 'what a leader read is told though another one may lead by now',
    patches: [
      {
        file: 'src/node/consensus/leadership-check.ts',
        sound: 'if (this.#confirmed.isQuorum(this.#r, false)) this.#finish(true);',
        broken: 'if (this.#plan !== undefined) this.#finish(true);',
      },
    ],
  },
];
