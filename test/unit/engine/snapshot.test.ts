/** Engine snapshots while flushes, compactions and garbage collection replace their files. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EngineWorld } from './engine-world.ts';

const all = { from: '', to: '\xff', limit: 10_000 };
const keys = Array.from({ length: 200 }, (_, at) => `key ${1000 + at}`);

/** Writes every key, with inline and separated values. */
function overwrite(world: EngineWorld, version: number): void {
  for (const [at, key] of keys.entries())
    assert.equal(world.write([{ key, value: new Uint8Array(at % 2 ? 50 : 900).fill(version) }]), undefined);
}

/** Returns a world with a snapshot whose files have all been replaced since. */
function outdatedSnapshot() {
  const world = new EngineWorld(1);
  const engine = world.open();
  overwrite(world, 1);
  world.advance(2000);
  const [expected, files] = [engine.readRange(all), [...world.volume.files().keys()]];
  const snapshot = engine.snapshot();
  for (let version = 2; version < 12; version++) overwrite(world, version);
  world.advance(2000);
  assert.deepEqual(
    files.filter((name) => /^(log|keys|cold)-/.test(name) && world.volume.files().has(name)),
    [],
  );
  return { world, engine, snapshot, expected };
}

describe('a snapshot of the engine', () => {
  it('reads its own files, and counts their space until it is closed', () => {
    const { engine, snapshot, expected } = outdatedSnapshot();
    assert.equal(expected.length, keys.length);
    assert.deepEqual(snapshot.range(all), expected);
    const { bytesDisk } = engine.stats();
    snapshot.close();
    assert.ok(bytesDisk - engine.stats().bytesDisk > 50_000);
    assert.equal(engine.get(keys[0]!)![0], 11);
  });

  it('keeps the files that it shares with another that is closed', () => {
    const world = new EngineWorld(2);
    const engine = world.open();
    overwrite(world, 1);
    const expected = engine.readRange(all);
    const [first, second] = [engine.snapshot(), engine.snapshot()];
    for (let version = 2; version < 8; version++) overwrite(world, version);
    first.close();
    first.close();
    assert.deepEqual(second.range(all), expected);
  });

  it('is invalidated when writes need its disk space', () => {
    const { world, snapshot } = outdatedSnapshot();
    world.volume.bytesMax = 0;
    assert.equal(world.write([{ key: 'more', value: new Uint8Array(5000) }])?.code, 'storage-full');
    world.advance(500);
    assert.throws(() => snapshot.range(all), /the disk is full, so the snapshot was given up/);
  });
});
