/**
 * Paxos in thousands of random runs of `test/support/paxos-world.ts`. Messages are lost, duplicated and delayed,
 * acceptors crash and keep only their durable state, and proposers restart without state. The runs check agreement,
 * validity, and termination once faults stop. Mutants show that the checks can fail.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { loadMutant } from '../../sim/mutants/load.ts';
import { CodedError } from '../../src/base/errors.ts';
import { type AcceptorState, decodeAcceptor, encodeAcceptor } from '../../src/paxos/acceptor.ts';
import type { Ballot } from '../../src/paxos/ballot.ts';
import { type PaxosOutcome, PaxosWorld, type PaxosWorldOptions } from '../support/paxos-world.ts';

/** The number of runs in each test. A mutant must be detected within as many runs as the original code passes. */
const seedCount = 4000;

function run(seed: number, misuse?: PaxosWorldOptions['misuse'], worldClass = PaxosWorld): PaxosOutcome {
  const acceptorCount = seed % 2 === 0 ? 3 : 5;
  const proposerCount = seed % 3 === 0 ? 3 : 2;
  return new worldClass({
    seed,
    acceptorCount,
    proposerCount,
    stepCount: 400,
    misuse,
  }).run();
}

test('exactly one proposed value is chosen, and every proposer learns it', () => {
  let refusals = 0;
  let adoptions = 0;
  let crashes = 0;
  for (let seed = 0; seed < seedCount; seed++) {
    const outcome = run(seed);
    assert.equal(outcome.fault, undefined, `seed ${seed}`);
    refusals += outcome.refusals;
    adoptions += outcome.adoptions;
    crashes += outcome.crashes;
  }
  // Runs in which nothing happens would prove nothing.
  assert.ok(refusals > 10 * seedCount, `${refusals} refusals`);
  assert.ok(adoptions > seedCount, `${adoptions} values were adopted from earlier votes`);
  assert.ok(crashes > 10 * seedCount, `${crashes} crashes`);
});

describe('the checks detect the bug', () => {
  function assertDetected(isWrong: (seed: number) => boolean): void {
    let seed = 0;
    while (seed < seedCount && !isWrong(seed)) seed++;
    assert.ok(seed < seedCount, `not detected in ${seedCount} runs`);
  }

  for (const name of [
    'paxos-promise-unpersisted',
    'paxos-vote-unpersisted',
    'paxos-accept-below-promise',
    'paxos-majority-wrong',
    'paxos-non-acceptor-counted',
    'paxos-older-counted',
    'paxos-duplicate-counted',
    'paxos-lower-adopted',
    'paxos-own-value',
  ]) {
    test(name, async () => {
      const file = 'test/support/paxos-world.ts';
      const mutated = await loadMutant<typeof import('../support/paxos-world.ts')>(name, file);
      assertDetected((seed) => run(seed, undefined, mutated.PaxosWorld).fault !== undefined);
    });
  }
  for (const misuse of ['ballot-reused', 'wrong-epoch'] as const) {
    test(misuse, () => assertDetected((seed) => run(seed, misuse).fault !== undefined));
  }
});

const ballotArbitrary: fc.Arbitrary<Ballot> = fc.record(
  {
    round: fc.integer({ min: 1, max: 0xffff_ffff }),
    node: fc.string({ maxLength: 60 }),
    draw: fc.integer({ min: 0, max: 0xffff_ffff }),
  },
  { noNullPrototype: true },
);

const stateArbitrary: fc.Arbitrary<AcceptorState> = fc.record(
  {
    promised: fc.option(ballotArbitrary, { nil: undefined }),
    vote: fc.option(
      fc.record(
        { ballot: ballotArbitrary, value: fc.uint8Array({ maxLength: 50 }) },
        { noNullPrototype: true },
      ),
      { nil: undefined },
    ),
  },
  { noNullPrototype: true },
);

test('the state of an acceptor survives encoding and decoding', async () => {
  await fc.assert(
    fc.property(stateArbitrary, (state) => {
      assert.deepEqual(decodeAcceptor(encodeAcceptor(state)), state);
    }),
  );
});

test('decoding a damaged acceptor state throws, instead of returning an acceptor without promises', async () => {
  const isCorrupt = (error: unknown): boolean => error instanceof CodedError && error.code === 'corrupt';
  await fc.assert(
    fc.property(stateArbitrary, fc.nat(), fc.integer({ min: 1, max: 255 }), (state, at, flip) => {
      const bytes = encodeAcceptor(state);
      bytes[at % bytes.length]! ^= flip;
      assert.throws(() => decodeAcceptor(bytes), isCorrupt);
      assert.throws(() => decodeAcceptor(bytes.subarray(0, at % bytes.length)), isCorrupt);
    }),
  );
});
