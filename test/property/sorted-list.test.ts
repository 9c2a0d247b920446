/** The long list in order (`src/base/sorted-list.ts`) against an array, while it grows and shrinks at its ends and anywhere. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { SortedList } from '../../src/base/sorted-list.ts';
import { runToEnd } from '../../src/base/steps.ts';

const numbers = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

/** Where the next item goes or is taken, of so many places. */
const ways: readonly ((places: number, random: Prng) => number)[] = [
  () => 0,
  (places) => places - 1,
  (places, random) => random.below(places),
];

describe('a long list in order', () => {
  test('tells places and items as an array does', () => {
    const random = new Prng(1);
    const model = numbers(3000).map((id) => ({ id }));
    const list = new SortedList(model.slice());
    const spotOf = (place: number): ReturnType<typeof list.find> =>
      list.find((item) => model.indexOf(item) < place);
    for (let phase = 0; phase < 24; phase++) {
      const [adds, takes, growth] = [random.pick(ways), random.pick(ways), random.pick([0.1, 0.5, 0.8])];
      for (let step = 0; step < 1500; step++) {
        if (model.length === 0 || random.chance(growth)) {
          const [place, item] = [adds(model.length + 1, random), { id: 3000 + phase * 1500 + step }];
          list.insert(spotOf(place), item);
          model.splice(place, 0, item);
        } else {
          const place = takes(model.length, random);
          list.remove(spotOf(place));
          model.splice(place, 1);
        }
        const place = random.below(model.length + 1);
        assert.equal(list.rankOf(spotOf(place)), place);
        assert.equal(list.at(place), model.at(place));
        assert.equal(list.at(-1 - place), model.at(-1 - place));
        if (step % 50 === 0)
          assert.deepEqual(list.slice(place, place + 700), model.slice(place, place + 700));
      }
      assert.deepEqual([list.size, list.slice(), [...list]], [model.length, model, model]);
      const from = phase * 7;
      assert.deepEqual(runToEnd(list.sliceInSteps()), model);
      assert.deepEqual(runToEnd(list.sliceInSteps(from, from + 700)), model.slice(from, from + 700));
    }
  });

  test('keeps no more blocks than its items need, when most have gone', () => {
    const list = new SortedList(numbers(100_000));
    for (const gone of numbers(100_000)) if (gone % 100 !== 0) list.remove(list.find((item) => item < gone));
    assert.equal(list.size, 1000);
    assert.ok(list.find(() => true).block < 10);
  });

  test('finds a place among a million about as fast as among ten thousand', () => {
    const microsecondsOf = (size: number): number => {
      const list = new SortedList(numbers(size));
      const place = Math.floor(size * 0.9);
      const spot = list.find((item) => item < place);
      const tries = numbers(5).map(() => {
        const began = process.threadCpuUsage();
        let sum = 0;
        for (let i = 0; i < 100_000; i++)
          sum += list.rankOf(spot) + list.at(place)! + list.slice(place, place + 1)[0]!;
        const { user, system } = process.threadCpuUsage(began);
        assert.equal(sum, 300_000 * place);
        return user + system;
      });
      return Math.min(...tries);
    };
    const [few, many] = [microsecondsOf(10_000), microsecondsOf(1_000_000)];
    assert.ok(many < 10 * few + 10_000, `${many} µs against ${few}`);
  });
});
