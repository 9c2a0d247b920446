/** The replicated log under random schedules and faults (`../support/log-world.ts`), and the mutants that those detect. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../sim/mutants/load.ts';
import { IS_LEVEL_ALL } from '../support/level.ts';
import * as world from '../support/log-world.ts';
import { seed } from '../support/seed.ts';

const runs = IS_LEVEL_ALL ? 20_000 : 1000;
/** One run in about 160 detects the rarest mutant. */
const mutantRunsMax = 10_000;

/** Returns the mean number of entries that the runs committed. */
function runAll({ runLogWorld }: typeof world, count: number): number {
  let committed = 0;
  for (let run = seed; run < seed + count; run++) {
    try {
      committed += runLogWorld(run);
    } catch (cause) {
      throw new Error(`the first run with DURE_TEST_SEED=${run} fails`, { cause });
    }
  }
  return committed / count;
}

describe('a replicated log', () => {
  it('agrees, keeps what it commits, confirms only current reads, and recovers', () => {
    assert.ok(runAll(world, runs) > 30, 'entries are committed during the faults');
  });

  it('commits without waiting for the backlog of a follower that the majority needs', () => {
    for (let run = seed; run < seed + 100; run++) world.runBacklog(run);
  });

  for (const name of ['backlog-awaited', 'skipped-entry-counted']) {
    it(`fails with the mutant ${name}`, async () => {
      const { runBacklog } = await loadMutant<typeof world>(name, 'test/support/log-world.ts');
      assert.throws(() => {
        for (let run = seed; run < seed + 100; run++) runBacklog(run);
      }, assert.AssertionError);
    });
  }

  for (const name of [
    'ballot-not-stored',
    'vote-not-stored',
    'lower-ballot-accepted',
    'vote-for-lower-log',
    'served-before-first-commit',
    'predecessor-unchecked',
    'unverified-entry-committed',
    'unstored-entry-acknowledged',
    'leader-counts-unstored',
    'earlier-ballot-committed',
    'minority-commits',
    'continued-entry-kept',
    'stable-before-applied',
    'recovery-asks-one',
    'recovery-ignores-promises',
    'recovery-ignores-logs',
    'earlier-round-confirms',
    'append-not-repeated',
    'longest-log-wins',
  ]) {
    it(`fails with the mutant ${name}`, async () => {
      const mutated = await loadMutant<typeof world>(name, 'test/support/log-world.ts');
      assert.throws(
        () => runAll(mutated, mutantRunsMax),
        ({ cause }: Error) => !(cause instanceof TypeError || cause instanceof ReferenceError),
      );
    });
  }
});
