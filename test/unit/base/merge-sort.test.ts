/** An incremental sort gives the same result as a sort in one call. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { MergeSort } from '../../../src/base/merge-sort.ts';
import { Prng } from '../../../src/base/prng.ts';

for (const count of [0, 1, 5000, 50_000])
  it(`sorts ${count} items in bounded steps, and compares the duplicates of every value`, () => {
    const prng = new Prng(count + 1);
    const all = Array.from({ length: count }, () => prng.below(count * 2));
    const equal = new Set<number>();
    let compared = 0;
    const sort = new MergeSort<number>((one, other) => {
      compared++;
      if (one === other) equal.add(one);
      return one - other;
    });
    for (let at = 0; at < count; at += 700) sort.add(all.slice(at, at + 700));
    let sorted = sort.step(1000);
    let comparedMax = 0;
    while (sorted === undefined) {
      compared = 0;
      sorted = sort.step(1000);
      comparedMax = Math.max(comparedMax, compared);
    }
    assert.ok(comparedMax <= 1000, `${comparedMax} comparisons in one step`);
    assert.deepEqual(
      sorted,
      all.toSorted((a, b) => a - b),
    );
    const repeated = sorted.filter((item, at) => item === sorted[at - 1]);
    assert.deepEqual([...equal].sort(), [...new Set(repeated)].sort());
  });

it('items that are already in order take as many steps as others', () => {
  const stepsFor = (items: number[]): number => {
    const sort = new MergeSort<number>((one, other) => one - other);
    for (let at = 0; at < items.length; at += 1000) sort.add(items.slice(at, at + 1000));
    let steps = 1;
    while (sort.step(100) === undefined) steps++;
    return steps;
  };
  const ordered = [...Array(16_000).keys()];
  assert.equal(stepsFor(ordered), stepsFor(ordered.map((item) => (item * 7919) % ordered.length)));
});
