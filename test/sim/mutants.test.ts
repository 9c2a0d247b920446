/** How mutants are patched in, loaded and searched for. `scripts/check-mutants.ts` checks that their patches apply. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { applyMutant, loadMutant, MUTANTS, mutantNamed } from '../../sim/mutants/load.ts';
import { MUTANT_SEARCHES, mutantSearchOf, seedsToTry } from '../../sim/search/mutant-search.ts';

describe('mutants', () => {
  it('have unique names, and at most one search each', () => {
    assert.equal(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
    assert.equal(
      new Set(MUTANT_SEARCHES.map(({ mutant }) => mutantNamed(mutant))).size,
      MUTANT_SEARCHES.length,
    );
    assert.throws(() => mutantNamed('nobody'), /unknown mutant nobody; known mutants: .*dot-reused/);
    assert.throws(() => mutantSearchOf('fence-not-stored'), /no search for fence-not-stored/);
  });

  it('are searched for with the recorded seed first, then with every other seed of the budget', () => {
    assert.deepEqual(seedsToTry(4, 3), [3, 1, 2, 4]);
    assert.deepEqual(seedsToTry(3, undefined), [1, 2, 3]);
    assert.deepEqual(seedsToTry(2, 7), [1, 2]);
  });

  it('throw an error that names the mutant and the file if a patch no longer applies', () => {
    const patch = { file: 'src/a.ts', original: 'x = 1;', mutated: 'x = 2;' };
    const mutant = { name: 'wrong-x', description: 'x is wrong', patches: [patch] };
    assert.equal(applyMutant(mutant, 'src/a.ts', 'let x = 1;'), 'let x = 2;');
    assert.equal(applyMutant(mutant, 'src/b.ts', 'let x = 1;'), 'let x = 1;');
    assert.throws(
      () => applyMutant(mutant, 'src/a.ts', 'let x = 3;'),
      /wrong-x no longer applies to src\/a\.ts/,
    );
    assert.throws(() => applyMutant(mutant, 'src/a.ts', 'x = 1; x = 1;'), /wrong-x .* occurs 2 times/);
  });

  it('affect only the modules that are loaded with them', async () => {
    const original = await import('../../src/paxos/quorum.ts');
    const mutated = await loadMutant<typeof original>('paxos-majority-wrong', 'src/paxos/quorum.ts');
    assert.equal(mutated.isQuorum(4, ['intact', 'intact']), true);
    assert.equal(original.isQuorum(4, ['intact', 'intact']), false);
    await assert.rejects(loadMutant('paxos-majority-wrong', 'src/paxos/acceptor.ts'), /patches neither/);
  });
});
