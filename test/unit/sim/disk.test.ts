/**
 * The disk of a simulated machine: what oracles see on it, and what its faults do. Its volume is tested in
 * disk-volume.test.ts.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DISK_PROFILE_IDLE, type DiskProfile, SimDisk, type SimStorage } from '../../../sim/world/disk.ts';
import { Schedule } from '../../../sim/world/schedule.ts';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { Durability } from '../../../src/ports/storage.ts';

class World {
  readonly schedule = new Schedule();
  readonly prng: Prng;
  readonly disk: SimDisk;
  /** The keys of the entries that were reported to the disk monitor. */
  readonly reported = new Set<string>();
  storage: SimStorage;

  constructor(seed: number, profile: Partial<DiskProfile> = {}) {
    this.prng = new Prng(seed);
    this.disk = new SimDisk(this.schedule, this.prng.fork(), { ...DISK_PROFILE_IDLE, ...profile });
    this.disk.onEntry = (key) => this.reported.add(key);
    this.storage = this.open();
  }

  open(): SimStorage {
    this.storage = this.disk.open({ complete: (run) => run(), log: LOG_SILENT });
    return this.storage;
  }

  advance(milliseconds: number): void {
    this.schedule.runUntil(this.schedule.now + milliseconds * 1000);
  }

  /** Writes a row and lets half a second pass. */
  write(key: string, text = key, durability: Durability = 'always'): CodedError | undefined {
    let result: CodedError | undefined | 'nothing' = 'nothing';
    this.storage.write([{ key, value: bytesOf(text) }], durability, (error) => {
      result = error;
    });
    this.advance(500);
    assert.notEqual(result, 'nothing');
    return result as unknown as CodedError | undefined;
  }

  get held(): string[] {
    return [...this.disk.entries()].map(([key]) => key);
  }
}

describe('disk of a simulated machine', () => {
  it('reports an fsync that hangs for over a second, while buffered writes complete', () => {
    const world = new World(1);
    world.write('a');
    world.disk.volume.hung = 'syncs';
    assert.equal(world.write('b', 'b', 'interval'), undefined);
    world.storage.tick();
    world.advance(500);
    assert.equal(world.write('c', 'c', 'interval'), undefined);
    assert.equal(world.storage.syncOverdueMs, 0);
    world.advance(2000);
    assert.equal(world.storage.syncOverdueMs, 2000);
    world.disk.volume.recover();
    world.advance(500);
    assert.equal(world.storage.syncOverdueMs, 0);
  });

  it('lists the entries that a process would find if it opened the store now', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const world = new World(seed, { logBytes: 4096, writeLaterShare: 0.5 });
      const { prng, disk } = world;
      for (let i = 0; i < 200; i++) {
        const value = prng.chance(0.2) ? undefined : bytesOf(`${i}`.padEnd(prng.below(500), '.'));
        world.storage.write(
          [{ key: `k${prng.below(50)}`, value }],
          prng.pick(['always', 'interval']),
          () => {},
        );
        if (prng.chance(0.3)) world.advance(prng.pick([0.1, 1, 20]));
        if (prng.chance(0.02)) {
          disk.crash();
          assert.deepEqual(new Map(disk.entries()), disk.readFromCopy());
          world.open();
        }
        if (i % 10 === 0) assert.deepEqual(new Map(disk.entries()), disk.readFromCopy());
      }
      assert.ok(world.held.length > 20);
    }
  });

  it('reports every stored entry to the disk monitor, even if the process crashed before the write completed', () => {
    let uncompleted = 0;
    for (let seed = 1; seed <= 50; seed++) {
      const world = new World(seed, { writeLaterShare: 1 });
      world.advance(100);
      const done: string[] = [];
      for (const key of ['a', 'b', 'c', 'd']) {
        world.storage.write([{ key, value: bytesOf(key) }], 'always', () => done.push(key));
        world.advance(0.2);
      }
      world.disk.crash();
      assert.deepEqual([...world.reported].sort(), world.held);
      if (world.held.length > done.length) uncompleted++;
    }
    assert.ok(uncompleted > 5, 'some writes were stored but never completed');
  });

  it('reports to the disk monitor a write that failed but was stored', () => {
    const world = new World(1);
    world.write('a');
    world.disk.volume.syncsFail = 1;
    assert.equal(world.write('b')?.code, 'storage-failed');
    assert.deepEqual([...world.reported], ['a']);
    world.disk.crash();
    assert.deepEqual(world.held, ['a', 'b']);
    assert.deepEqual([...world.reported], ['a', 'b']);
  });

  for (const logBytes of [4096, 1024 * 1024]) {
    it(`keeps no commit after one that a power loss took, with WAL files of ${logBytes} bytes`, () => {
      const keys = Array.from({ length: 12 }, (_, at) => `k${at.toString(16)}`);
      for (let seed = 1; seed <= 30; seed++) {
        const world = new World(seed, { hasBootId: true, logBytes });
        world.write('a');
        world.disk.volume.hung = 'syncs';
        for (const key of keys) world.write(key, 'v'.repeat(700), 'interval');
        world.disk.volume.losePower(0.9);
        world.disk.losePower();
        world.disk.volume.recover();
        assert.equal(world.open().isLossCertain, false, `seed ${seed}`);
        const kept = world.held;
        assert.deepEqual(kept, ['a', ...keys].slice(0, Math.max(1, kept.length)), `seed ${seed}`);
        // The discarded commits do not return, before or after the next write.
        world.advance(500);
        world.storage.lossRecorded();
        assert.equal(world.open().loss, undefined);
        world.write('z');
        assert.equal(world.open().loss, undefined);
        assert.deepEqual(world.held, [...kept, 'z']);
      }
    });
  }

  it('reports damage to synced commits after a power loss, and keeps the later ones', () => {
    const world = new World(1, { hasBootId: true, logBytes: 1024 * 1024 });
    for (const key of ['a', 'b', 'c']) world.write(key, 'v'.repeat(700));
    world.write('d', 'd', 'interval');
    world.storage.tick();
    world.advance(500);
    world.disk.losePower();
    const wal = [...world.disk.volume.files().keys()].find((name) => name.startsWith('log'))!;
    world.disk.volume.flip(wal, 8 * 1100);
    assert.equal(world.open().isLossCertain, true);
    assert.deepEqual(world.held, ['a', 'c', 'd']);
  });

  it('may lose unsynced writes in a power loss, and reports the loss if the machine has a boot id', () => {
    for (const hasBootId of [false, true]) {
      let lost = 0;
      for (let seed = 1; seed <= 30; seed++) {
        const world = new World(seed, { hasBootId, tickUs: 1e9 });
        world.write('synced');
        world.disk.losePower();
        assert.equal(world.open().loss, undefined, 'nothing was lost');
        world.write('late', 'late', 'interval');
        world.disk.losePower();
        assert.ok(world.held.includes('synced'));
        if (!world.held.includes('late')) lost++;
        assert.equal(world.open().loss !== undefined, hasBootId);
        world.disk.crash();
        assert.equal(world.open().loss !== undefined, hasBootId, 'the loss is reported until it is recorded');
        world.storage.lossRecorded();
        assert.equal(world.open().loss, undefined);
        world.write('last', 'last', 'interval');
        world.storage.close(() => {});
        world.advance(500);
        world.disk.losePower();
        assert.ok(world.held.includes('last'));
        assert.equal(world.open().loss, undefined, 'an engine that was closed has lost nothing');
      }
      assert.ok(lost > 5);
    }
  });

  it('rejects writes while it is full, and after a failed sync until it is reopened', () => {
    const world = new World(1);
    world.write('a');
    world.disk.full = true;
    assert.equal(world.write('b')?.code, 'storage-full');
    world.disk.full = false;
    assert.equal(world.write('c'), undefined);
    world.disk.volume.syncsFail = 1;
    assert.equal(world.write('d')?.code, 'storage-failed');
    assert.equal(world.write('e')?.code, 'storage-failed');
    world.open();
    assert.equal(world.write('f'), undefined);
    assert.deepEqual(
      world.held.filter((key) => key !== 'd'),
      ['a', 'c', 'f'],
    );
  });

  it('returns to the content of a snapshot on restore, and is empty after a wipe', () => {
    const world = new World(1);
    world.write('a');
    const copy = world.disk.snapshot();
    world.write('b');
    world.disk.restore(copy);
    assert.deepEqual(world.held, ['a']);
    world.disk.losePower(true);
    assert.deepEqual(world.held, ['a'], 'the restored content is durable');
    assert.equal(world.open().loss, undefined);
    world.disk.wipe();
    assert.deepEqual(world.held, []);
    world.open();
    assert.deepEqual(world.held, []);
  });

  it('corrupts one bit of a value, unless that value is being written', () => {
    const world = new World(1);
    world.write('abc');
    assert.equal(world.disk.rot('nothing there', 3), false);
    for (const bit of [0, 13, 23, 24, 0xffff_ffff]) {
      const before = world.disk.peek('abc')!;
      assert.equal(world.disk.rot('abc', bit), true);
      const flips = [...world.storage.get('abc')!]
        .map((byte, i) => byte ^ before[i]!)
        .filter((bits) => bits !== 0);
      assert.equal(flips.length, 1);
      assert.equal(Math.log2(flips[0]!) % 1, 0, 'one bit');
    }
    world.storage.write([{ key: 'abc', value: bytesOf('new') }], 'always', () => {});
    assert.equal(world.disk.rot('abc', 1), false);
    world.advance(500);
    assert.equal(byteString(world.storage.get('abc')!), 'new');
    world.storage.close(() => {});
    assert.equal(world.disk.rot('abc', 1), false, 'a store that is closing is not changed');
    world.advance(500);
  });

  it('omits unreadable entries after random corruption, and the engine reports the loss', () => {
    let losses = 0;
    for (let seed = 1; seed <= 60; seed++) {
      const world = new World(seed, { logBytes: 2048 });
      for (let i = 0; i < 20; i++) world.write(`k${i}`, `${i}`.padEnd(300, '.'));
      for (let i = 0; i < 3; i++) world.disk.decay(world.prng);
      const held = world.held.length;
      world.open();
      const found = world.storage.all()!;
      world.advance(100);
      if (world.storage.loss === undefined) assert.equal(found.size, 20);
      else losses++;
      assert.equal(world.held.length, held);
    }
    assert.ok(losses > 10 && losses < 60, `${losses} losses`);
  });
});
