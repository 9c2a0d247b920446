/** The WAL's write buffers are reused after a flush, and that changes no value that a reader or a snapshot has. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lastingBytes, WalBuffers } from '../../../src/engine/wal-buffers.ts';
import type { StorageEntry } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

const everything = { from: 'a', to: 'b', limit: 100 };

function rowsOf(count: number, bytes: number, fill: number): StorageEntry[] {
  return Array.from({ length: count }, (_, i) => ({ key: `a${i}`, value: new Uint8Array(bytes).fill(fill) }));
}

/** Fills and flushes several WAL files. */
function overwrite(world: EngineWorld): void {
  for (let round = 0; round < 20; round++) {
    world.write(rowsOf(8, 1000, 100 + round));
    world.advance(50);
  }
}

test('a buffer is reused after its file is released, unless a reader has a view of it', () => {
  const buffers = new WalBuffers(1000);
  const copied = buffers.take(1, 0, 10);
  const viewed = buffers.take(1, 1000, 10);
  assert.notEqual(lastingBytes(copied, copied.bytes.subarray(0, 200)).buffer, copied.bytes.buffer);
  assert.notEqual(lastingBytes(viewed, viewed.bytes.subarray(0, 200)).buffer, viewed.bytes.buffer);
  assert.equal(lastingBytes(viewed, viewed.bytes.subarray(0, 200)).buffer, viewed.bytes.buffer);
  assert.equal(buffers.bytesFree, 0);
  buffers.release(1);
  assert.equal(buffers.take(3, 0, 10).bytes, copied.bytes);
  assert.equal(buffers.bytesFree, 0);
});

test('an engine keeps free buffers only while it takes writes', () => {
  const world = new EngineWorld(1);
  world.open();
  world.write(rowsOf(1, 1000, 1));
  world.wait((done) => world.engine.flushMemtable(done));
  world.advance(200);
  const { bytesMemory } = world.engine.stats();
  world.advance(3000);
  assert.equal(bytesMemory - world.engine.stats().bytesMemory, 16 * 1024);
});

for (const bytes of [100, 1000, 6000]) {
  test(`values of ${bytes} bytes that were read from a memtable never change`, () => {
    const world = new EngineWorld(2);
    world.open();
    const rows = rowsOf(2, bytes, 1);
    world.write(rows);
    const value = world.engine.get('a0');
    const entries = world.engine.readRange(everything);
    overwrite(world);
    assert.deepEqual(value, rows[0]!.value);
    assert.deepEqual(entries, rows);
  });
}

test('a snapshot reads its memtable after later files have been written', () => {
  const world = new EngineWorld(3);
  world.open();
  const rows = rowsOf(2, 1000, 1);
  world.write(rows);
  const snapshot = world.engine.snapshot();
  overwrite(world);
  assert.deepEqual(snapshot.range(everything), rows);
});
