/** Scratch files return what was appended or fail, leave nothing behind, and give way to the store. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimVolume } from '../../../sim/world/disk-volume.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { Prng } from '../../../src/base/prng.ts';
import { EngineStorage } from '../../../src/engine/storage.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';

const MiB = 1024 * 1024;

class World {
  readonly schedule = new Schedule();
  readonly volume = new SimVolume(this.schedule, new Prng(1));
  engine = this.open();

  open(): EngineStorage {
    const engine = new EngineStorage({
      disk: this.volume.open(),
      random: new Prng(2),
      log: LOG_SILENT,
      compression: { compress: () => assert.fail(), decompress: () => assert.fail() },
      later: (run) => this.schedule.after(1, run),
    });
    this.settle();
    return engine;
  }

  settle(): void {
    while (this.schedule.step(Number.POSITIVE_INFINITY));
  }

  get scratchNames(): string[] {
    return [...this.volume.files().keys()].filter((name) => name.startsWith('scratch'));
  }
}

test('a chunk is readable before, during and after its write, and even if that fails', () => {
  const world = new World();
  const file = world.engine.scratch.create();
  world.volume.hung = 'all';
  const bytes = Uint8Array.of(1, 2, 3);
  const first = file.append(bytes)!;
  bytes.fill(9);
  assert.deepEqual(file.read(first, 3), Uint8Array.of(1, 2, 3));
  world.volume.recover();
  world.settle();
  world.volume.writesFail = 1;
  const second = file.append(bytes)!;
  world.settle();
  assert.deepEqual([file.read(first, 3), file.read(second, 3)], [Uint8Array.of(1, 2, 3), bytes]);
  assert.equal(file.append(bytes), undefined);
});

test('a flipped bit loses the file', () => {
  const world = new World();
  const file = world.engine.scratch.create();
  // The write goes to the page cache, while the removal of the name waits.
  world.volume.hung = 'syncs';
  const at = file.append(new Uint8Array(100))!;
  world.settle();
  world.volume.flip('scratch-1', 77);
  assert.throws(() => file.read(at, 100), { code: 'corrupt' });
  assert.ok(file.isLost);
});

test('a file has no name, and one that a crash has left is removed at the start', () => {
  const world = new World();
  world.engine.scratch.create().append(new Uint8Array(1));
  world.settle();
  assert.deepEqual(world.scratchNames, []);
  world.engine.scratch.create().append(new Uint8Array(1));
  world.volume.crash();
  assert.deepEqual(world.scratchNames, ['scratch-2']);
  world.open();
  assert.deepEqual(world.scratchNames, []);
});

test('a slow disk delays bulk writers, and then refuses appends', () => {
  const world = new World();
  const { scratch } = world.engine;
  const file = scratch.create();
  let calls = 0;
  world.volume.hung = 'all';
  file.append(new Uint8Array(MiB - 4));
  scratch.afterWrites(() => calls++);
  file.append(new Uint8Array(3 * MiB - 4));
  scratch.afterWrites(() => calls++);
  assert.equal(calls, 1);
  assert.notEqual(file.append(new Uint8Array(1)), undefined);
  assert.equal(file.append(new Uint8Array(1)), undefined);
  world.volume.recover();
  world.settle();
  assert.equal(calls, 2);
  assert.notEqual(file.append(new Uint8Array(1)), undefined);
});

test('the files take at most half of the free space, and are given up when the store needs it', () => {
  const world = new World();
  const { engine, volume } = world;
  volume.bytesMax = volume.bytesUsed + 1000;
  engine.tick();
  const [one, other] = [engine.scratch.create(), engine.scratch.create()];
  assert.notEqual(one.append(new Uint8Array(496)), undefined);
  assert.equal(other.append(new Uint8Array(1)), undefined);
  world.settle();
  engine.tick();
  assert.ok(!one.isLost);
  engine.write([{ key: 'key', value: new Uint8Array(8 * MiB).fill(1) }], 'always', assert.ok);
  world.settle();
  engine.tick();
  assert.ok(one.isLost && !other.isLost);
  assert.equal(other.append(new Uint8Array(1)), undefined);
});
