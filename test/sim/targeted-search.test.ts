/**
 * Each mutant that has a search is detected within its budget of seeds, by a plan that passes on the original code.
 * `DURE_TEST_MUTANTS=a,b` runs only those searches.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { crc32 } from 'node:zlib';
import { mutantNamed } from '../../sim/mutants/load.ts';
import {
  MUTANT_SEARCHES,
  mutantSearchOf,
  recordedSeeds,
  runMutantSearch,
} from '../../sim/search/mutant-search.ts';
import { accelerateCrc32 } from '../../src/base/crc32.ts';

accelerateCrc32((bytes, seed) => crc32(bytes, seed));

for (const search of process.env.DURE_TEST_MUTANTS?.split(',').map(mutantSearchOf) ?? MUTANT_SEARCHES) {
  const { mutant, seedsMax } = search;
  it(`the simulation detects ${mutant}: ${mutantNamed(mutant).description}`, async (context) => {
    const caught = await runMutantSearch(search);
    assert.ok(caught, `not detected within ${seedsMax} seeds`);
    assert.ok(!caught.isFalsePositive, `seed ${caught.seed} also fails on the original code`);
    if (caught.seed !== recordedSeeds()[mutant])
      context.diagnostic(
        `note: the seed of ${mutant} is outdated; npm run sim -- --mutants records new ones`,
      );
  });
}
