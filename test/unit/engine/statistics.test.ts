/** The statistics that the engine reports to operators, and its write throttling. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EngineWorld } from './engine-world.ts';

test('the file statistics count live bytes, reads from disk and write amplification', () => {
  const world = new EngineWorld(1, { rowCacheBytes: 0, blockCacheBytes: 0 });
  world.open();
  const value = (n: number): Uint8Array => new Uint8Array(1000).fill(n);
  const bytes = 1000 + 'k10'.length;
  for (let round = 0; round < 10; round++) {
    for (let i = 10; i < 60; i++) world.write([{ key: `k${i}`, value: value(i + round) }]);
  }
  world.advance(10_000);
  const { files } = world.engine.stats();
  assert.ok(files !== undefined);
  assert.equal(files.bytesTaken, 500 * bytes);
  assert.ok(files.bytesWritten > files.bytesTaken && files.bytesWritten < 4 * files.bytesTaken);
  // All keys, and at most one log of older values that are not yet accounted as dead.
  assert.ok(files.bytesLive >= 50 * bytes && files.bytesLive < 50 * bytes + 2 * 17_000, `${files.bytesLive}`);
  assert.deepEqual([files.gets, files.getsFromFiles], [0, 0]);
  for (let i = 10; i < 60; i++) assert.deepEqual(world.engine.get(`k${i}`), value(i + 9));
  assert.equal(world.engine.get('k99'), undefined);
  const { gets, getsFromFiles } = world.engine.stats().files!;
  assert.equal(gets, 51);
  // The last rows written are still in memory.
  assert.ok(getsFromFiles > 20 && getsFromFiles < 50, `${getsFromFiles}`);
});

test('dead bytes count overwritten values while their file exists', () => {
  const world = new EngineWorld(1);
  world.open();
  const deadAfter = (keys: readonly string[]): number => {
    for (const key of keys) world.write([{ key, value: new Uint8Array(1000) }]);
    world.advance(10_000);
    return world.engine.stats().files!.bytesDead;
  };
  const named = (letter: string, count: number, step = 1): string[] =>
    Array.from({ length: count }, (_, i) => `${letter}${i * step}`);
  const before = deadAfter(named('a', 100));
  assert.ok(before < 10_000, `${before} bytes of heads and filters`);
  // The other keys fill the log, so that it is flushed.
  const replaced = deadAfter([...named('a', 20, 4), ...named('b', 16)]) - before;
  assert.ok(replaced >= 20_000 && replaced < 25_000, `${replaced}`);
});

test('a stall is counted when writes have to wait', () => {
  // A sync takes ten seconds.
  const world = new EngineWorld(2, {}, { writeLaterShare: 0, delayMinUs: 10_000_000 });
  world.open();
  world.advance(100_000);
  assert.equal(world.engine.stats().files?.stalls, 0);
  // No log is flushed meanwhile.
  for (let i = 0; i < 200; i++) {
    world.engine.write([{ key: `k${i}`, value: new Uint8Array(1000) }], 'interval', () => {});
    world.advance(1);
  }
  assert.equal(world.engine.stats().files?.stalls, 1);
});

test('continuous writes yield to the event loop, and are throttled without a stall', () => {
  const world = new EngineWorld(
    3,
    { logBytes: 256 * 1024 },
    { writeLaterShare: 0, delayMinUs: 10, delayMeanUs: 10 },
  );
  const { engine, schedule } = { engine: world.open(), schedule: world.schedule };
  world.advance(1000);
  let written = 0;
  let longestUs = 0;
  let withoutYield = 0;
  let last = schedule.now;
  // Each write starts in the completion callback of the previous one.
  const next = (): void => {
    if (schedule.now > last) withoutYield = 0;
    longestUs = Math.max(longestUs, schedule.now - last);
    last = schedule.now;
    assert.ok(++withoutYield < 200, 'the writes yield to other work');
    if (++written < 10_000)
      engine.write([{ key: `k${written % 1000}`, value: new Uint8Array(1000) }], 'interval', next);
  };
  next();
  world.advance(60_000);
  assert.equal(written, 10_000);
  assert.equal(engine.stats().files?.stalls, 0);
  assert.ok(longestUs < 2000, `${longestUs} µs`);
});

test('a WAL file is flushed for many small keys, but not for as many overwrites of one', () => {
  const isFlushedBy = (keyOf: (at: number) => string): boolean => {
    const world = new EngineWorld(1, { logBytes: 64 * 1024 });
    world.open();
    for (let at = 0; at < 300; at++) world.write([{ key: keyOf(at), value: Uint8Array.of(1) }]);
    world.advance(10_000);
    // An SSTable's index and filter count as dead bytes, and a WAL file has none.
    return world.engine.stats().files!.bytesDead > 0;
  };
  assert.deepEqual([isFlushedBy((at) => `k${at}`), isFlushedBy(() => 'k')], [true, false]);
});
