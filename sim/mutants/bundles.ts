/** Mutants of bundles: records of several slots that share an accept phase, and their voters and learners. */

import type { Mutant } from './mutant.ts';

const acceptPhase = 'src/node/consensus/accept-phase.ts';
const slotConsensus = 'src/node/consensus/slot-consensus.ts';

export const BUNDLE_MUTANTS: readonly Mutant[] = [
  {
    name: 'bundle-checked-by-first',
    description: 'a follower checks the preconditions of the first record of a bundle only',
    patches: [
      {
        file: slotConsensus,
        original: 'for (const one of toCheck) if (!this.#checkAccept(link, id, one, wall)) return;',
        mutated: `for (const one of toCheck)
      if (!this.#checkAccept(link, id, one === toCheck[0] ? one : { ...one, preconditions: [] }, wall)) return;`,
      },
    ],
  },
  {
    name: 'bundle-accepted-in-part',
    description: 'a follower acknowledges a bundle of which it has stored only the first record',
    patches: [
      {
        file: slotConsensus,
        original: 'this.#records.accept(proposed, vote, encoded);',
        mutated:
          'this.#records.accept(proposed.slice(0, 1), vote, proposed.length > 1 ? undefined : encoded);',
      },
    ],
  },
  {
    name: 'learner-counted-as-voter',
    description: 'a learner counts towards the quorum although it has not been sent ACCEPT',
    patches: [
      {
        file: acceptPhase,
        original: 'this.#askLearnersAt = this.#context.now() + votersWaitMs;',
        mutated: 'this.#accepted |= this.#learners;',
      },
    ],
  },
  {
    name: 'learner-never-asked',
    description: 'a leader does not ask the learners when a voter fails',
    patches: [
      {
        file: acceptPhase,
        original: 'return this.#learners !== 0 && !this.#isReported && !this.#isCommitted;',
        mutated: 'return false;',
      },
    ],
  },
  {
    name: 'learner-drops-rows',
    description: 'a learner acknowledges COMMIT without storing the rows',
    patches: [
      {
        file: slotConsensus,
        original: "context.replica.merge(rowKey, row, all, 'request', base);",
        mutated: 'all.stored(undefined);',
      },
    ],
  },
];
