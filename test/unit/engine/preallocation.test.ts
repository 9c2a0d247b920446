/** Preallocation of the WAL: which commits get it, and what it means for recovery, full disks and disk usage. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import type { Durability } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

const logBytes = 4 * 1024 * 1024;
const stepBytes = 256 * 1024;

async function worldClassOf(mutant: string | undefined): Promise<typeof EngineWorld> {
  if (mutant === undefined) return EngineWorld;
  const file = 'test/unit/engine/engine-world.ts';
  return (await loadMutant<typeof import('./engine-world.ts')>(mutant, file)).EngineWorld;
}

function openWorld(World = EngineWorld, hasHoles = false): EngineWorld {
  const world = new World(1, { logBytes }, { hasHoles });
  world.open();
  world.advance(10);
  return world;
}

function put(world: EngineWorld, key: string, bytes: number, durability: Durability = 'always'): void {
  assert.equal(world.write([{ key, value: new Uint8Array(bytes).fill(7) }], durability), undefined);
}

function walSizeOf({ engine, volume }: EngineWorld): number {
  return volume.files().get(engine.layout().wal.file)!.length;
}

/** Returns the number of commits that changed the file's size, and the most zeros that followed a commit. */
function writeMany(count: number, bytes: number, durability: Durability) {
  const world = openWorld();
  const sizes = new Set<number>();
  let zerosMax = 0;
  for (let i = 0; i < count; i++) {
    put(world, `k${i}`, bytes, durability);
    sizes.add(walSizeOf(world));
    zerosMax = Math.max(zerosMax, walSizeOf(world) - world.engine.layout().wal.bytes);
  }
  return { appends: sizes.size, zerosMax };
}

describe('a WAL file', () => {
  it('grows once in 256 KiB under small synced commits', () => {
    assert.deepEqual(writeMany(200, 3000, 'always'), { appends: 3, zerosMax: stepBytes });
  });

  it('is appended to if its commits are large, or need no fsync', () => {
    assert.deepEqual(writeMany(10, 300_000, 'always'), { appends: 10, zerosMax: 0 });
    assert.deepEqual(writeMany(10, 3000, 'interval'), { appends: 10, zerosMax: 0 });
  });

  it('reports no loss for its zeros, but does for a last commit that has reverted to zeros', () => {
    const world = openWorld();
    put(world, 'first', 100);
    const { file, bytes } = world.engine.layout().wal;
    put(world, 'last', 100);
    const files = world.volume.files();
    assert.deepEqual([world.open().loss, world.engine.get('last')?.length], [undefined, 100]);
    files.get(file)!.fill(0, bytes);
    world.volume.restore(files);
    assert.match(world.open().loss ?? '', /were durable but are missing/);
  });

  for (const mutant of [undefined, 'preallocation-kept']) {
    it(`loses its zeros when it becomes a value log file${mutant ? `, unless ${mutant}` : ''}`, async () => {
      const world = openWorld(await worldClassOf(mutant));
      put(world, 'large', 5000);
      const { file, bytes } = world.engine.layout().wal;
      world.open();
      world.advance(1000);
      assert.equal(world.engine.get('large')?.length, 5000);
      assert.equal(world.volume.files().get(file)!.length - bytes, mutant === undefined ? 0 : stepBytes);
    });
  }
});

describe('on a nearly full disk', () => {
  it('commits succeed as long as they fit without the zeros, and leave the rest free', () => {
    const world = openWorld();
    world.volume.bytesMax = world.volume.bytesUsed + 10_000;
    for (let i = 0; i < 3; i++) put(world, `k${i}`, 3000);
    assert.equal(walSizeOf(world), world.engine.layout().wal.bytes);
    const error = world.write([{ key: 'k3', value: new Uint8Array(3000).fill(7) }], 'always');
    assert.deepEqual([error?.code, error?.outcome], ['storage-full', 'fail']);
    assert.deepEqual([world.open().loss, world.engine.get('k2')?.length], [undefined, 3000]);
    assert.equal(world.engine.get('k3'), undefined);
  });

  for (const mutant of [undefined, 'complete-commit-rejected']) {
    it(`a commit that lacks only zeros counts as written${mutant ? `, unless ${mutant}` : ''}`, async () => {
      const world = openWorld(await worldClassOf(mutant), true);
      put(world, 'first', 100, 'always');
      // The frame takes 1,032 bytes, of which the last 40 are zeros.
      const value = new Uint8Array(1000).fill(7, 0, 960);
      world.volume.bytesMax = world.volume.bytesUsed + 1000;
      const error = world.write([{ key: 'last', value }], 'always');
      assert.equal(error?.code, mutant === undefined ? undefined : 'storage-full');
      if (mutant !== undefined) return;
      world.volume.losePower();
      world.volume.bytesMax = Number.POSITIVE_INFINITY;
      assert.deepEqual(world.open().get('last'), value);
    });
  }

  it('a rejected commit is not completed by the zeros of the next preallocation', () => {
    for (let seed = 1; seed <= 100; seed++) {
      const world = new EngineWorld(seed, {}, { writeBackShare: 1 });
      world.open();
      put(world, 'first', 100, 'interval');
      world.advance(500);
      // The frame takes 152 bytes, of which the last 80 are zeros.
      world.volume.bytesMax = world.volume.bytesUsed + 100;
      const error = world.write([{ key: 'last', value: new Uint8Array(120).fill(7, 0, 40) }], 'always');
      assert.deepEqual([error?.code, error?.outcome], ['storage-full', 'fail']);
      world.volume.bytesMax = Number.POSITIVE_INFINITY;
      world.engine.write([{ key: 'next', value: new Uint8Array(10) }], 'always', () => {});
      world.volume.losePower();
      assert.equal(world.open().get('last'), undefined, `seed ${seed}`);
    }
  });
});
