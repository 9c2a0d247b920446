/** A store that is filled with rows at hand holds exactly these, also when the filling was cut off again and again. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { Prng } from '../../../src/base/prng.ts';
import { bulkLoad } from '../../../src/engine/bulk-load.ts';
import { type Job, JobRunner } from '../../../src/engine/job.ts';
import type { StorageEntry } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

function rowsOf(prng: Prng, count: number): StorageEntry[] {
  const rows = new Map<string, Uint8Array>();
  for (let i = 0; i < count; i++) {
    const slot = String.fromCharCode(prng.below(64), prng.below(256));
    const value = new Uint8Array(prng.pick([0, 3, 40, 300, 1000, 20_000]));
    // Half of it can be packed.
    for (let at = 0; at < value.length / 2; at++) value[at] = prng.below(256);
    rows.set(`${slot}key ${i}\x00\x00`, value);
  }
  rows.set('\xffidentity', new Uint8Array([1, 2]));
  return [...rows].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => ({ key, value }));
}

/** @param patience after so many pages the process is killed */
function fill(world: EngineWorld, rows: readonly StorageEntry[], patience: number): boolean {
  let pages = 0;
  let error: unknown;
  const job = bulkLoad({
    disk: world.volume.open(),
    random: world.prng,
    compression: blockCompression,
    isCounted: (key) => key < '\xff',
    chunkBytes: 50_000,
    onChunk: () => {},
    read: (from, done) => {
      if (++pages > patience) return;
      const first = rows.findIndex(({ key }) => key >= from);
      const page = first < 0 ? [] : rows.slice(first, first + 7);
      world.schedule.after(10, () => done(undefined, page));
    },
  });
  let isDone = false;
  const runner = new JobRunner(
    () => (isDone ? undefined : whole()),
    (thrown) => {
      error = thrown;
    },
    () => run(),
  );
  function* whole(): Job {
    yield* job;
    isDone = true;
  }
  const run = (): void => {
    while (runner.step(1000).hasMore);
  };
  run();
  world.advance(60_000);
  assert.equal(error, undefined);
  return isDone;
}

describe('filling an empty store', () => {
  for (const seed of [1, 2, 3, 4]) {
    test(`gives what was put in, seed ${seed}`, () => {
      const prng = new Prng(seed);
      const rows = rowsOf(prng, seed === 1 ? 0 : 400);
      const world = new EngineWorld(seed);
      let cuts = 0;
      // Each time at least a piece more is there, so it comes to an end.
      while (!fill(world, rows, seed === 4 ? Number.POSITIVE_INFINITY : 20 + prng.below(30))) {
        world.volume.losePower();
        assert.ok(++cuts < 30);
      }
      if (seed === 2) assert.ok(cuts > 0);
      const engine = world.open();
      world.advance(1000);
      assert.equal(engine.loss, undefined);
      const all = { from: '', to: '\xff\xff', limit: 10_000 };
      assert.deepEqual(engine.readRange(all), rows);
      for (const { key, value } of rows) assert.deepEqual(engine.get(key), value);
      assert.deepEqual(engine.countRows([0, 0xff00]), { rows: rows.length - 1, isExact: true });
      // And it is a store like any other.
      const value = new Uint8Array(500).fill(7);
      assert.equal(
        world.write(
          [
            { key: rows[0]!.key, value },
            { key: 'new', value },
          ],
          'always',
        ),
        undefined,
      );
      world.volume.losePower();
      const again = world.open();
      assert.equal(again.loss, undefined);
      assert.deepEqual(again.get('new'), value);
      assert.equal(again.readRange(all).length, rows.length + 1);
    });
  }
});
