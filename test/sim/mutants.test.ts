/** Mutants are kept as patches of the source, and must go on fitting it. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { applyMutant, loadMutant, MUTANTS, mutantNamed } from '../../sim/mutants/load.ts';
import { TARGETED_SEARCHES, targetedSearchOf } from '../../sim/targeted-search.ts';

const sourceOf = (file: string): string => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');

describe('mutants', () => {
  it('have names of their own, and so have those with plans that reveal them', () => {
    assert.equal(new Set(MUTANTS.map(({ name }) => name)).size, MUTANTS.length);
    assert.equal(
      new Set(TARGETED_SEARCHES.map(({ mutant }) => mutantNamed(mutant))).size,
      TARGETED_SEARCHES.length,
    );
    assert.throws(() => mutantNamed('nobody'), /unknown mutant nobody; known mutants: .*dot-reused/);
    assert.throws(() => targetedSearchOf('fence-forgotten'), /no targeted search for fence-forgotten/);
  });

  for (const bug of MUTANTS) {
    it(`${bug.name} applies`, async () => {
      assert.ok(bug.patches.length > 0);
      for (const file of new Set(bug.patches.map((patch) => patch.file))) {
        const source = sourceOf(file);
        assert.notEqual(applyMutant(bug, file, source), source);
        await loadMutant(bug.name, file);
      }
    });
  }

  it('that do not apply any more are named, with the file', () => {
    const patch = { file: 'src/a.ts', original: 'x = 1;', mutated: 'x = 2;' };
    const bug = { name: 'wrong-x', description: 'x is wrong', patches: [patch] };
    assert.equal(applyMutant(bug, 'src/a.ts', 'let x = 1;'), 'let x = 2;');
    assert.equal(applyMutant(bug, 'src/b.ts', 'let x = 1;'), 'let x = 1;');
    assert.throws(
      () => applyMutant(bug, 'src/a.ts', 'let x = 3;'),
      /wrong-x no longer applies to src\/a\.ts/,
    );
    assert.throws(() => applyMutant(bug, 'src/a.ts', 'x = 1; x = 1;'), /wrong-x .* occurs 2 times/);
  });

  it('are in the modules that were asked for with them, and in no other', async () => {
    const sound = await import('../../src/paxos/proposer.ts');
    const file = 'src/paxos/proposer.ts';
    const broken = await loadMutant<typeof sound>('paxos-majority-wrong', file);
    const options = { node: 'a', acceptors: ['a', 'b', 'c', 'd'], value: new Uint8Array() };
    assert.equal(new broken.Proposer(options).majority, 2);
    assert.equal(new sound.Proposer(options).majority, 3);
    await assert.rejects(loadMutant('paxos-majority-wrong', 'src/paxos/acceptor.ts'), /patches neither/);
  });
});
