/** Bugs of reads and writes: quorums, read repair, what is answered when. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const REQUEST_BUGS: readonly PlantedBug[] = [
  {
    name: 'quorum-write-one-short',
    bug: 'a write answers after W-1 acknowledgements',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'quorumOf(w, plan.replicas.length)',
        broken: 'Math.max(1, quorumOf(w, plan.replicas.length) - 1)',
      },
    ],
  },
  {
    name: 'quorum-read-one-short',
    bug: 'a read answers after R-1 replies',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        sound: 'quorumOf(this.policy.r, plan.replicas.length)',
        broken: 'Math.max(1, quorumOf(this.policy.r, plan.replicas.length) - 1)',
      },
    ],
  },
  {
    name: 'guard-ignored',
    bug: 'a replica takes what an update wrote though it knows something newer than the update saw',
    patches: [
      {
        file: 'src/node/requests/batches/conditional-write-handler.ts',
        sound: 'if (!isCovered(stamp, base, row)) return stamp;',
        broken: '',
      },
    ],
  },
  {
    name: 'strict-counts-hint',
    bug: 'under a strict policy a write counts the acknowledgements of stand-ins',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'this.#sloppy = !policy.strict;',
        broken: 'this.#sloppy = true;',
      },
    ],
  },
  {
    name: 'repair-skipped',
    bug: 'a read repairs nobody',
    patches: [
      { file: 'src/node/requests/quorum/quorum-read.ts', sound: 'this.#repairAfter();', broken: '' },
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        sound: 'if (isTooFarAhead(context, stamp)) return;',
        broken: 'return;',
      },
    ],
  },
  {
    name: 'repair-not-blocking',
    bug: 'a linearizable read answers before what it read is on enough replicas',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        sound: 'const linearizable = isLinearizable(this.policy, context.n) && !this.#mending;',
        broken: 'const linearizable = false;',
      },
    ],
  },
  {
    name: 'write-without-learning',
    bug: 'a linearizable write does not learn the greatest stamp first',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'const learn = !learned && isLinearizable(this.#policy, context.n);',
        broken: 'const learn = false;',
      },
    ],
  },
  {
    name: 'fail-after-send',
    bug: 'a write that was sent and did not reach its quorum answers fail',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'return !this.#isShort(reachable, others);',
        broken: 'return true;',
      },
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);',
        broken: `for (const peer of this.#tracker.plan.targets) if (peer !== self) this.#sendTo(peer, row);
    if (this.#tracker.state === 'impossible') {
      const { waiting, needed } = this.#tracker;
      this.#answer(quorumError(this.#context, 'write', 1 + waiting.length, needed, 'fail'));
    }`,
      },
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: "const outcome = nowhere ? 'fail' : 'unknown';",
        broken: "const outcome = 'fail';",
      },
    ],
  },
  {
    name: 'shared-read-stale',
    bug: 'a read joins a flight that began before it in an earlier turn',
    patches: [
      {
        file: 'src/node/requests/reads.ts',
        sound: 'if (this.#shared.size > 0) this.#shared = new Map();',
        broken: '',
      },
    ],
  },
];
