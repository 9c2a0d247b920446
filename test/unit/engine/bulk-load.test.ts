/** A bulk load stores exactly its rows, even if it is interrupted repeatedly. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { blockCompression } from '../../../src/adapters/storage/block-compression.ts';
import { Prng } from '../../../src/base/prng.ts';
import { bulkLoad } from '../../../src/engine/bulk-load.ts';
import { type Task, TaskRunner } from '../../../src/engine/task.ts';
import type { StorageEntry } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

function rowsOf(prng: Prng, count: number): StorageEntry[] {
  const rows = new Map<string, Uint8Array>();
  for (let i = 0; i < count; i++) {
    const slot = String.fromCharCode(prng.below(64), prng.below(256));
    const value = new Uint8Array(prng.pick([0, 3, 40, 300, 1000, 20_000]));
    // Half of the value is compressible.
    for (let at = 0; at < value.length / 2; at++) value[at] = prng.below(256);
    rows.set(`${slot}key ${i}\x00\x00`, value);
  }
  rows.set('\xffidentity', new Uint8Array([1, 2]));
  return [...rows].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => ({ key, value }));
}

/** @param pagesMax the process is killed after this many pages */
function fill(world: EngineWorld, rows: readonly StorageEntry[], pagesMax: number): boolean {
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
      if (++pages > pagesMax) return;
      const first = rows.findIndex(({ key }) => key >= from);
      const page = first < 0 ? [] : rows.slice(first, first + 7);
      world.schedule.after(10, () => done(undefined, page));
    },
  });
  let isDone = false;
  const runner = new TaskRunner(
    () => (isDone ? undefined : wholeJob()),
    (thrown) => {
      error = thrown;
    },
    () => run(),
  );
  function* wholeJob(): Task {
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

describe('a bulk load of an empty store', () => {
  for (const seed of [1, 2, 3, 4]) {
    test(`stores exactly its rows, seed ${seed}`, () => {
      const prng = new Prng(seed);
      const rows = rowsOf(prng, seed === 1 ? 0 : 400);
      const world = new EngineWorld(seed);
      let powerLosses = 0;
      // Each attempt stores at least one more chunk, so the loop ends.
      while (!fill(world, rows, seed === 4 ? Number.POSITIVE_INFINITY : 20 + prng.below(30))) {
        world.volume.losePower();
        assert.ok(++powerLosses < 30);
      }
      if (seed === 2) assert.ok(powerLosses > 0);
      const engine = world.open();
      world.advance(1000);
      assert.equal(engine.loss, undefined);
      const all = { from: '', to: '\xff\xff', limit: 10_000 };
      assert.deepEqual(engine.readRange(all), rows);
      for (const { key, value } of rows) assert.deepEqual(engine.get(key), value);
      assert.deepEqual(engine.countRows([0, 0xff00]), { rows: rows.length - 1, isExact: true });
      // The result is an ordinary store.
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
      const reopened = world.open();
      assert.equal(reopened.loss, undefined);
      assert.deepEqual(reopened.get('new'), value);
      assert.equal(reopened.readRange(all).length, rows.length + 1);
    });
  }
});
