/** The descents that the status reports: the path from the root of a Merkle tree to the rows that differ. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Descents } from '../../../../../src/node/repair/anti-entropy/descent.ts';
import { slotOf } from '../../../../../src/ring/slots.ts';
import { Pair } from '../../../../support/repair-pair.ts';

describe('a recorded Merkle tree descent', () => {
  for (const partitionCount of [64, 512]) {
    it(`leads from the root to the bucket of the row that differs (${partitionCount} partitions)`, () => {
      const pair = new Pair({ partitionCount });
      for (let i = 0; i < 100; i++) for (const side of [pair.a, pair.b]) side.put(`key ${i}`, i);
      pair.a.put('only here', 500);
      const descents = new Descents(partitionCount);
      for (const outcome of pair.compare(pair.a).outcomes) descents.record('b', outcome, 1000);
      const [descent, ...others] = descents.status(1200);
      assert.equal(others.length, 0);
      const { levels, ...rest } = descent!;
      const partition = pair.table.partitionOfSlot(slotOf('only here'));
      const stats = { rowsDiffering: 1, rowsSent: 1, rowsTaken: 0 };
      assert.deepEqual(rest, { peer: 'b', partition, ageMs: 200, ...stats });
      assert.equal(levels.at(-1)!.of, 2 ** 18 / partitionCount, 'the last level is that of the buckets');
      let above = { of: 1, differing: [0] };
      for (const { of, differing } of levels) {
        assert.equal(differing.length, 1);
        const step = of / above.of;
        assert.ok(step === 4 || (step === 2 && of === levels.at(-1)!.of));
        assert.equal(
          Math.floor(differing[0]! / step),
          above.differing[0],
          'the node is a child of the one that differed',
        );
        above = { of, differing: [...differing] };
      }
    });
  }

  it('is kept only for the last four comparisons that found a difference', () => {
    const pair = new Pair();
    const descents = new Descents(64);
    for (let round = 0; round < 6; round++) {
      pair.b.put(`key ${round}`, round);
      for (const outcome of pair.compare(pair.a).outcomes) descents.record('b', outcome, round);
      for (const outcome of pair.compare(pair.a).outcomes) descents.record('b', outcome, round);
    }
    assert.deepEqual(
      descents.status(6).map(({ ageMs, rowsTaken }) => [ageMs, rowsTaken]),
      [1, 2, 3, 4].map((age) => [age, 1]),
    );
  });
});
