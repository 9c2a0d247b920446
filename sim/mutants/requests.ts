/** Mutants of reads and writes: quorums, read repair and reported outcomes. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const REQUEST_BUGS: readonly PlantedBug[] = [
  {
    name: 'quorum-write-one-short',
    bug: 'a write returns after W-1 acknowledgements',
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
    bug: 'a read returns after R-1 replies',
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
    bug: 'a replica accepts a conditional write although it holds a newer row than the update read',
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
    bug: 'a write with a strict quorum counts acknowledgements from fallback nodes',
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
    bug: 'read repair is skipped',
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
    bug: 'a linearizable read returns before its result is stored on enough replicas',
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
    bug: 'a linearizable write does not first query the greatest timestamp',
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
    bug: 'a write that was sent but missed its quorum is reported as not applied',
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
    bug: 'a read joins an in-flight read that started in an earlier iteration',
    patches: [
      {
        file: 'src/node/requests/reads.ts',
        sound: 'if (this.#shared.size > 0) this.#shared = new Map();',
        broken: '',
      },
    ],
  },
];
