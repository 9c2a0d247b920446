/** Flow control of client connections: every connection finishes, or is closed at a documented limit, in bounded memory. */

import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { describe, type TestContext, test } from 'node:test';
import { loadMutant } from '../../sim/mutants/load.ts';
import { ConnectionWorld, type VirtualClock } from '../support/connection-world.ts';
import { seed } from '../support/seed.ts';

const runs = Number(process.env.DURE_TEST_RUNS ?? 100);

/** Runs `body` under virtual time. It is synchronous, so no other test sees the clock. */
function withClock(context: TestContext, body: (clock: VirtualClock) => void): void {
  const { timers } = context.mock;
  const clock = {
    now: 1,
    advance(ms: number): void {
      clock.now += ms;
      timers.tick(ms);
    },
  };
  timers.enable({ apis: ['setTimeout'] });
  // A mock function would record each of millions of calls.
  performance.now = () => clock.now;
  try {
    body(clock);
  } finally {
    Reflect.deleteProperty(performance, 'now');
    timers.reset();
  }
}

/** Runs the worlds from seed `first` on, and returns the ways in which their clients ended. */
function run(context: TestContext, World: typeof ConnectionWorld, first: number, count: number): Set<string> {
  const endings = new Set<string>();
  withClock(context, (clock) => {
    for (let worldSeed = first; worldSeed < first + count; worldSeed++) {
      try {
        for (const ending of new World(worldSeed, clock).run()) endings.add(ending);
      } catch (cause) {
        throw new Error(`DURE_TEST_SEED=${worldSeed}: ${(cause as Error).message}`, { cause });
      }
    }
  });
  return endings;
}

describe('connections whose replies arrive at any time', () => {
  test('finish or are closed at a limit, however their clients read', (context) => {
    const endings = run(context, ConnectionWorld, seed, runs);
    for (const reading of ['promptly', 'slowly', 'after-writing', 'never'])
      assert.ok(
        endings.has(`${reading}: finished`) || runs < 100,
        `no client finished that reads ${reading}`,
      );
  });

  const symptoms = {
    'stall-timer-starts-only-at-pause': /deadlock|neither finishes/,
    'discarded-input-not-read': /deadlock/,
    'stalled-client-never-closed': /neither finishes nor is closed/,
    'pending-replies-exceed-hard-limit': /exceeded the hard limit/,
    'paused-socket-still-read': /input is unbounded/,
  };
  for (const [name, symptom] of Object.entries(symptoms)) {
    test(`the mutant ${name} is detected`, async (context) => {
      const file = 'test/support/connection-world.ts';
      const mutated = await loadMutant<typeof import('../support/connection-world.ts')>(name, file);
      assert.throws(() => run(context, mutated.ConnectionWorld, 1, 300), symptom);
    });
  }
});
