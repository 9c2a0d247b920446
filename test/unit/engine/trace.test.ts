/** The engine's inspector: traced lookups, and a flush on request. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { EngineStorage } from '../../../src/engine/storage.ts';
import { EngineWorld } from './engine-world.ts';

const value = new Uint8Array([1, 2, 3]);

function pathOf(engine: EngineStorage, key: string): string[] {
  return engine.trace(key).map(({ place, result, fileReads }) => `${place} ${result} ${fileReads}`);
}

function flush(world: EngineWorld): void {
  assert.equal(
    world.wait((done) => world.engine.flushMemtable(done)),
    undefined,
  );
  world.advance(2000);
}

test('a flush on request moves a key from the memtable to an SSTable, and happens once', () => {
  const world = new EngineWorld(1);
  const engine = world.open();
  world.write([{ key: 'a', value }]);
  assert.deepEqual(pathOf(engine, 'a'), ['memtable found 0']);
  const before = engine.layout();
  flush(world);
  assert.deepEqual(pathOf(engine, 'a'), ['memtable absent 0', 'sstable found 1']);
  const after = engine.layout();
  assert.deepEqual([before.sstables, after.sstables], [0, 1]);
  assert.notEqual(after.wal.file, before.wal.file);
  world.write([{ key: 'b', value }]);
  assert.equal(engine.layout().wal.file, after.wal.file);
  assert.deepEqual(engine.get('a'), value);
});

test('a trace reads from the file exactly if the Bloom filter does not rule the key out', () => {
  const world = new EngineWorld(2);
  const engine = world.open();
  world.write(Array.from({ length: 50 }, (_, index) => ({ key: `a${index}`, value })));
  flush(world);
  const paths = Array.from({ length: 2000 }, (_, index) => pathOf(engine, `b${index}`).at(-1));
  assert.deepEqual(new Set(paths), new Set(['sstable filtered 0', 'sstable absent 1']));
});
