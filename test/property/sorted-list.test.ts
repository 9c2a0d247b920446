/** `SortedList` against an array, while it grows and shrinks at its ends and at random positions. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { SortedList } from '../../src/base/sorted-list.ts';
import { runToEnd } from '../../src/base/steps.ts';

const numbers = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

/** Ways to choose the position of the next insertion or removal, out of `count`. */
const choosers: readonly ((count: number, random: Prng) => number)[] = [
  () => 0,
  (count) => count - 1,
  (count, random) => random.below(count),
];

describe('a sorted list', () => {
  test('returns the same ranks, items and slices as an array', () => {
    const random = new Prng(1);
    const model = numbers(3000).map((id) => ({ id }));
    const list = new SortedList(model.slice());
    const spotOf = (rank: number): ReturnType<typeof list.find> =>
      list.find((item) => model.indexOf(item) < rank);
    for (let phase = 0; phase < 24; phase++) {
      const [insertAt, removeAt, growth] = [
        random.pick(choosers),
        random.pick(choosers),
        random.pick([0.1, 0.5, 0.8]),
      ];
      for (let step = 0; step < 1500; step++) {
        if (model.length === 0 || random.chance(growth)) {
          const [rank, item] = [insertAt(model.length + 1, random), { id: 3000 + phase * 1500 + step }];
          list.insert(spotOf(rank), item);
          model.splice(rank, 0, item);
        } else {
          const rank = removeAt(model.length, random);
          list.remove(spotOf(rank));
          model.splice(rank, 1);
        }
        const rank = random.below(model.length + 1);
        assert.equal(list.rankOf(spotOf(rank)), rank);
        assert.equal(list.at(rank), model.at(rank));
        assert.equal(list.at(-1 - rank), model.at(-1 - rank));
        if (step % 50 === 0) assert.deepEqual(list.slice(rank, rank + 700), model.slice(rank, rank + 700));
      }
      assert.deepEqual([list.size, list.slice(), [...list]], [model.length, model, model]);
      const from = phase * 7;
      assert.deepEqual(runToEnd(list.sliceInSteps()), model);
      assert.deepEqual(runToEnd(list.sliceInSteps(from, from + 700)), model.slice(from, from + 700));
    }
  });

  test('has few blocks left after most items have been removed', () => {
    const list = new SortedList(numbers(100_000));
    for (const removed of numbers(100_000))
      if (removed % 100 !== 0) list.remove(list.find((item) => item < removed));
    assert.equal(list.size, 1000);
    assert.ok(list.find(() => true).block < 10);
  });

  test('looks up a rank among a million items in less than ten times the time for ten thousand', () => {
    const microsecondsOf = (size: number): number => {
      const list = new SortedList(numbers(size));
      const rank = Math.floor(size * 0.9);
      const spot = list.find((item) => item < rank);
      const tries = numbers(5).map(() => {
        const began = process.threadCpuUsage();
        let sum = 0;
        for (let i = 0; i < 100_000; i++)
          sum += list.rankOf(spot) + list.at(rank)! + list.slice(rank, rank + 1)[0]!;
        const { user, system } = process.threadCpuUsage(began);
        assert.equal(sum, 300_000 * rank);
        return user + system;
      });
      return Math.min(...tries);
    };
    const [few, many] = [microsecondsOf(10_000), microsecondsOf(1_000_000)];
    assert.ok(many < 10 * few + 10_000, `${many} µs against ${few}`);
  });
});
