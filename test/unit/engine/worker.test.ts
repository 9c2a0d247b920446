/**
 * The protocol between the main thread and the worker, on a simulated volume: corruption, and a worker that dies or is
 * slow.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import type { ByteString } from '../../../src/base/bytes.ts';
import { runsMax } from '../../../src/engine/compaction-policy.ts';
import { LocalWorker } from '../../../src/engine/worker.ts';
import { seed } from '../../support/seed.ts';
import { EngineWorld } from './engine-world.ts';
import { damageFoundByWorker } from './worker-damage.ts';

type Model = Map<ByteString, Uint8Array | undefined>;

function writeSome(world: EngineWorld, model: Model, rows: number): void {
  const { prng } = world;
  for (let i = 0; i < rows; i++) {
    const key = `k${prng.below(200)}`;
    const value = prng.chance(0.1) ? undefined : new Uint8Array(prng.pick([0, 50, 700])).fill(i);
    assert.equal(world.write([{ key, value }]), undefined);
    model.set(key, value);
  }
}

function check({ engine }: EngineWorld, model: Model): void {
  for (const [key, value] of model) assert.deepEqual(engine.get(key), value, key);
  assert.equal(engine.loss, undefined);
}

test('corruption that only the worker finds is reported, and recorded in the manifest', async () => {
  const { loss, reopenings, storedLoss } = damageFoundByWorker();
  assert.match(loss ?? '', /rows in SSTable \d+ are damaged/);
  assert.ok(reopenings > 0);
  assert.equal(storedLoss, loss);
  const mutant = await loadMutant<typeof import('./worker-damage.ts')>(
    'worker-damage-unreported',
    'test/unit/engine/worker-damage.ts',
  );
  assert.equal(mutant.damageFoundByWorker().loss, undefined);
});

for (const how of ['flip', 'break'] as const) {
  test(`a log that is corrupted (${how}) before its flush loses no row, because the memtable is flushed`, () => {
    // A large store rewrites its values. In a small one, a value in the log would stay corrupted.
    const world = new EngineWorld(seed, { largeBytes: -1 });
    const model: Model = new Map();
    world.open();
    // Keys that are not written again.
    for (let i = 0; i < 6; i++) model.set(`first ${i}`, new Uint8Array(200 * i).fill(i));
    for (const [key, value] of model) world.write([{ key, value }]);
    world.volume[how]('log-1', 1000);
    writeSome(world, model, 300);
    world.advance(5000);
    assert.ok(!world.volume.files().has('log-1'), 'the log was flushed');
    check(world, model);
    world.open();
    check(world, model);
  });
}

test('a worker that dies at any point of its tasks loses nothing, and leaves no orphaned file', () => {
  const world = new EngineWorld(seed);
  let deathsWithFiles = 0;
  world.workerOf = (options) => {
    let worker = new LocalWorker({ ...options, iterationCost: 50 });
    return {
      // Messages are copied as they are between threads.
      run: (task, notify) => {
        let bytes = 0;
        worker.run(structuredClone(task), (report) => {
          notify(structuredClone(report));
          if (report.kind !== 'progress') return;
          bytes += report.bytesWritten;
          if (!world.prng.chance(0.02)) return;
          if (bytes > 0) deathsWithFiles++;
          worker.close(() => notify({ kind: 'abandoned' }));
          worker = new LocalWorker({ ...options, iterationCost: 50 });
        });
      },
      close: (done) => worker.close(done),
    };
  };
  const model: Model = new Map();
  world.open();
  while (deathsWithFiles < 5 && world.schedule.now < 600_000_000) writeSome(world, model, 200);
  assert.ok(deathsWithFiles >= 5);
  world.advance(5000);
  check(world, model);
  const numbered = [...world.volume.files()].filter(([name]) => /^(log|keys|cold)-/.test(name));
  const bytes = numbered.reduce((sum, [, { length }]) => sum + length, 0);
  assert.equal(bytes, world.engine.stats().bytesDisk);
  world.open();
  check(world, model);
});

/** Writes rows back to back, with a worker of a tenth of the usual speed. */
function outrun(
  logBytes: number,
  rows: number,
  keys: number,
): { stalls: number | undefined; longestUs: number; runCountPeak: number } {
  const world = new EngineWorld(3, { logBytes }, { writeLaterShare: 0, delayMinUs: 10, delayMeanUs: 10 });
  const { schedule } = world;
  let runCountPeak = 0;
  world.workerOf = (options) => {
    const worker = new LocalWorker({ ...options, iterationCost: 50 });
    return {
      run: (task, notify) => {
        runCountPeak = Math.max(runCountPeak, task.tree.runs.length);
        worker.run(task, notify);
      },
      close: (done) => worker.close(done),
    };
  };
  const engine = world.open();
  world.advance(1000);
  let written = 0;
  let longestUs = 0;
  let last = schedule.now;
  const next = (): void => {
    longestUs = Math.max(longestUs, schedule.now - last);
    last = schedule.now;
    if (++written < rows)
      engine.write([{ key: `k${written % keys}`, value: new Uint8Array(1000) }], 'interval', next);
  };
  next();
  world.advance(60_000);
  assert.equal(written, rows);
  return { stalls: engine.stats().files?.stalls, longestUs, runCountPeak };
}

test('a slow worker throttles writes with short pauses, without a stall', () => {
  const { stalls, longestUs } = outrun(1024 * 1024, 20_000, 4000);
  assert.equal(stalls, 0);
  assert.ok(longestUs < 2000, `${longestUs} µs`);
});

test('a slow worker still compacts, although flushes have priority', () => {
  // About sixty flushes, and no garbage to collect.
  const { runCountPeak } = outrun(512 * 1024, 30_000, 30_000);
  // A few flushes precede the compaction that is due above `runsMax` runs.
  assert.ok(runCountPeak <= runsMax + 8, `${runCountPeak} runs`);
});

test('a log that was started after all earlier files were removed is recovered at the next start', () => {
  const world = new EngineWorld(1);
  world.open();
  world.write([{ key: 'never there', value: undefined }], 'always');
  // The flush writes no table, and removes the log.
  world.open();
  world.advance(1000);
  world.open();
  world.write([{ key: 'k', value: new Uint8Array(1) }], 'always');
  assert.deepEqual(world.open().get('k'), new Uint8Array(1));
});

test('after a reported loss, get and scans return the same rows, even those that were cached', () => {
  const world = new EngineWorld(1, { blockCacheBytes: 0 });
  const engine = world.open();
  const keys = Array.from({ length: 20 }, (_, i) => `cached ${i}`);
  for (const key of keys) world.write([{ key, value: Uint8Array.of(1) }]);
  writeSome(world, new Map(), 300);
  world.advance(5000);
  for (const key of [...keys, ...keys, ...keys]) assert.ok(engine.get(key));
  for (const [name, { length }] of world.volume.files()) {
    if (name.startsWith('keys') && length > 0) world.volume.flip(name, 8 * 30);
  }
  const listed = () => engine.readRange({ from: 'cached', to: 'd', limit: 100 }).map(({ key }) => key);
  assert.throws(listed, /damaged/);
  world.advance(10);
  const remaining = listed();
  assert.ok(remaining.length < keys.length);
  assert.deepEqual(keys.filter((key) => engine.get(key) !== undefined).sort(), remaining);
});
