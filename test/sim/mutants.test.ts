/** Planted bugs are kept as patches of the source, and must go on fitting it. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { bugNamed, loadWithBug, PLANTED_BUGS, plant } from '../../sim/mutants/load.ts';
import { HUNTS, huntOf } from '../../sim/targeted-search.ts';

const sourceOf = (file: string): string => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');

describe('planted bugs', () => {
  it('have names of their own, and so have those with plans that reveal them', () => {
    assert.equal(new Set(PLANTED_BUGS.map(({ name }) => name)).size, PLANTED_BUGS.length);
    assert.equal(new Set(HUNTS.map(({ bug }) => bugNamed(bug))).size, HUNTS.length);
    assert.throws(() => bugNamed('nobody'), /unknown mutant nobody; known mutants: .*dot-reused/);
    assert.throws(() => huntOf('fence-forgotten'), /no targeted search for fence-forgotten/);
  });

  for (const bug of PLANTED_BUGS) {
    it(`${bug.name} applies`, async () => {
      assert.ok(bug.patches.length > 0);
      for (const file of new Set(bug.patches.map((patch) => patch.file))) {
        const source = sourceOf(file);
        assert.notEqual(plant(bug, file, source), source);
        await loadWithBug(bug.name, file);
      }
    });
  }

  it('that do not apply any more are named, with the file', () => {
    const patch = { file: 'src/a.ts', sound: 'x = 1;', broken: 'x = 2;' };
    const bug = { name: 'wrong-x', bug: 'x is wrong', patches: [patch] };
    assert.equal(plant(bug, 'src/a.ts', 'let x = 1;'), 'let x = 2;');
    assert.equal(plant(bug, 'src/b.ts', 'let x = 1;'), 'let x = 1;');
    assert.throws(() => plant(bug, 'src/a.ts', 'let x = 3;'), /wrong-x no longer applies to src\/a\.ts/);
    assert.throws(() => plant(bug, 'src/a.ts', 'x = 1; x = 1;'), /wrong-x .* occurs 2 times/);
  });

  it('are in the modules that were asked for with them, and in no other', async () => {
    const sound = await import('../../src/paxos/proposer.ts');
    const file = 'src/paxos/proposer.ts';
    const broken = await loadWithBug<typeof sound>('paxos-majority-wrong', file);
    const options = { node: 'a', acceptors: ['a', 'b', 'c', 'd'], value: new Uint8Array() };
    assert.equal(new broken.Proposer(options).majority, 2);
    assert.equal(new sound.Proposer(options).majority, 3);
    await assert.rejects(loadWithBug('paxos-majority-wrong', 'src/paxos/acceptor.ts'), /patches neither/);
  });
});
