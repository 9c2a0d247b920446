/** References in the WAL: when a value is written once, when it is copied, and what damage to it costs. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { type StorageWrite, ValuePlace } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

const valueBytes = 2000;

interface Pair {
  readonly entry: StorageWrite;
  /** Its value is a part of the entry's. */
  readonly row: StorageWrite;
}

function pairOf(name: string, fill: number): Pair {
  const record = Uint8Array.from({ length: valueBytes + 200 }, (_, i) => fill + i * i);
  const place = new ValuePlace();
  return {
    entry: { key: `entry ${name}`, value: record, place },
    row: { key: `row ${name}`, value: record.slice(100, 100 + valueBytes), source: { place, offset: 100 } },
  };
}

/** Writes the row, and returns true if the WAL took less than its value. */
function isWrittenAsReference(world: EngineWorld, row: StorageWrite): boolean {
  const before = world.engine.stats().files!.bytesTaken;
  assert.equal(world.write([row]), undefined);
  assert.deepEqual(world.engine.get(row.key), row.value);
  return world.engine.stats().files!.bytesTaken - before < valueBytes;
}

function flush(world: EngineWorld): void {
  world.wait((done) => world.engine.flushMemtable(done));
  world.advance(1000);
}

test('a value is on disk once, and outlives its source through a restart and a flush', () => {
  const world = new EngineWorld(1);
  world.open();
  const { entry, row } = pairOf('a', 1);
  world.write([entry]);
  assert.ok(isWrittenAsReference(world, row));
  world.write([{ key: entry.key, value: undefined }]);
  world.open();
  assert.deepEqual(world.engine.get(row.key), row.value);
  flush(world);
  assert.equal(world.engine.layout().sstables, 1);
  assert.deepEqual(world.engine.get(row.key), row.value);
  assert.ok(world.engine.stats().bytesDisk < 2 * valueBytes);
});

test('a value is copied if its source is in an earlier WAL file, or from an earlier process', () => {
  for (const between of [flush, (world: EngineWorld) => world.open()]) {
    const world = new EngineWorld(2);
    world.open();
    const { entry, row } = pairOf('a', 1);
    world.write([entry]);
    between(world);
    assert.ok(!isWrittenAsReference(world, row));
  }
});

test('a value is copied if the write of its source has failed', () => {
  const world = new EngineWorld(3);
  world.open();
  world.write([{ key: 'first', value: new Uint8Array(1) }]);
  const { entry, row } = pairOf('a', 1);
  world.volume.bytesMax = 0;
  assert.equal(world.write([entry])?.code, 'storage-full');
  world.volume.bytesMax = Number.POSITIVE_INFINITY;
  assert.ok(!isWrittenAsReference(world, row));
});

/** Writes an entry, a commit with its row, and another commit. Then it flips a bit at `offset` in the entry's value. */
function damaged(offset: number): { world: EngineWorld; row: StorageWrite } {
  const world = new EngineWorld(5);
  world.open();
  const { entry, row } = pairOf('a', 1);
  world.write([entry]);
  world.write([row, { key: 'same commit', value: new Uint8Array(1) }]);
  world.write([{ key: 'later', value: new Uint8Array(1) }], 'always');
  world.volume.flip(world.engine.layout().wal.file, 8 * (entry.place!.at + offset));
  return { world, row };
}

test('damage to the rest of its source does not cost a row', () => {
  const { world, row } = damaged(10);
  assert.match(world.open().loss!, /damaged/);
  assert.equal(world.engine.get('entry a'), undefined);
  assert.deepEqual(world.engine.get(row.key), row.value);
  flush(world);
  assert.deepEqual(world.engine.get(row.key), row.value);
});

test('damage to its value costs a row its whole commit, and is reported', () => {
  const { world } = damaged(500);
  assert.match(world.open().loss!, /damaged/);
  const keys = world.engine.readRange({ from: '', to: '\xff', limit: 10 }).map(({ key }) => key);
  assert.deepEqual(keys, ['later']);
});

test('a value that is damaged before its flush fails its reads afterwards', () => {
  const { world, row } = damaged(500);
  flush(world);
  assert.throws(() => world.engine.get(row.key), { code: 'corrupt' });
});

/** Writes each row twice, has garbage collection move them, and returns the disk use for each byte of them. */
function amplificationAfterCollection(World: typeof EngineWorld): number {
  const world = new World(6, { space: { amplification: 1.1, allowanceWalFiles: 0 } });
  world.open();
  const rows: StorageWrite[] = [];
  for (let i = 0; i < 60; i++) {
    const { entry, row } = pairOf(`${i}`, i);
    const garbage = { key: entry.key, value: new Uint8Array(2 * valueBytes) };
    world.write([entry, row, row, garbage, { key: entry.key, value: undefined }]);
    rows.push(row);
  }
  flush(world);
  for (const { key, value } of rows) assert.deepEqual(world.engine.get(key), value);
  return world.engine.stats().bytesDisk / (rows.length * valueBytes);
}

test('garbage collection moves a value once although its row refers to it twice', async () => {
  const amplification = amplificationAfterCollection(EngineWorld);
  assert.ok(amplification < 1.3, `${amplification}`);
  const mutant = await loadMutant<typeof import('./engine-world.ts')>(
    'reference-moved-twice',
    'test/unit/engine/engine-world.ts',
  );
  assert.ok(amplificationAfterCollection(mutant.EngineWorld) > 1.7);
});
