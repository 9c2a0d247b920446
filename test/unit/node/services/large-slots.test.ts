/** The local part of SCAN in slots of every size: it lists each key once, and reads each row a few times at most. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { SimVolume, VOLUME_PROFILE_IDLE } from '../../../../sim/world/disk-volume.ts';
import { Schedule } from '../../../../sim/world/schedule.ts';
import { ByteWriter } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { ScratchFiles } from '../../../../src/engine/scratch-files.ts';
import { LocalScans } from '../../../../src/node/services/keyspace/local-scans.ts';
import { SlotIndex, scanPositionOf } from '../../../../src/node/services/keyspace/slot-index.ts';
import type { DiskFile } from '../../../../src/ports/disk.ts';
import { LOG_SILENT } from '../../../../src/ports/log.ts';
import { Replica } from '../../../../src/replica/replica.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { encodeRow, KIND_STRING, ROW_HEADER_BYTES } from '../../../../src/rows/row.ts';
import { ManualStorage } from '../../../support/manual-storage.ts';

const time = 1_700_000_000_000;
const end = SLOT_COUNT * POSITIONS_PER_SLOT;
const MiB = 1024 * 1024;

const keysOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

class World {
  readonly storage = new ManualStorage(true);
  readonly scans: LocalScans;
  rowsRead = 0;
  now = 0;
  peakBytes = 0;
  /** Runs between two steps of a scan. */
  meanwhile = (): void => {};
  #isAwake = false;

  constructor(keys: readonly string[], indexBytes = 64 * MiB) {
    const { storage } = this;
    const range = storage.range.bind(storage);
    storage.range = (query, done) =>
      range(query, (error, entries) => {
        this.rowsRead += entries.length;
        done(error, entries);
      });
    const replica = new Replica({
      storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
      partitionCount: 64,
    });
    replica.start({ time: 0, logical: 0 });
    const wake = (): void => {
      this.#isAwake = true;
    };
    this.scans = new LocalScans(storage, replica, () => time + this.now, wake, {
      requestBytesMax: 4 * indexBytes,
      now: () => this.now,
      afterApplied: (proceed) => proceed(),
      afterBarrier: (proceed) => proceed(),
      hasFlushedRows: () => false,
    });
    for (const key of keys) this.set(key);
  }

  set(key: string, expireAt = 0): void {
    const rowKey = rowKeyOf(key);
    const body = { kind: KIND_STRING, value: new Uint8Array(1), expireAt };
    this.#write(rowKey, encodeRow(rowKey, body, { time, logical: 0, actor: 7, counter: 1 }));
  }

  remove(key: string): void {
    this.#write(rowKeyOf(key), undefined);
  }

  #write(key: string, value: Uint8Array | undefined): void {
    this.scans.indexes.rowChanged(key);
    this.storage.write([{ key, value }], 'always', () => {});
  }

  step(): boolean {
    if (!this.#isAwake) return false;
    this.#isAwake = false;
    this.meanwhile();
    this.scans.advanceScans();
    this.peakBytes = Math.max(this.peakBytes, this.scans.indexes.memoryBytes);
    return true;
  }

  /** Yields the live keys of each page. */
  *pages(count: number, from = 0): Generator<string[]> {
    for (let cursor = from; cursor < end;) {
      const results: { error: unknown; next: number; keys: string[] }[] = [];
      this.scans.scan(
        cursor,
        SLOT_COUNT,
        count,
        () => true,
        (error, next, rows) =>
          results.push({ error, next, keys: rows.filter(({ live }) => live).map(({ key }) => key) }),
      );
      while (this.step());
      assert.equal(results.length, 1);
      const { error, next, keys } = results[0]!;
      if (error !== undefined) throw error;
      assert.ok(next > cursor && keys.length <= count + 1);
      cursor = next;
      yield keys;
    }
  }

  list(count: number): string[] {
    return [...this.pages(count)].flat().sort();
  }
}

/** Its storage has scratch files, whose writes complete later. */
class DiskWorld extends World {
  readonly volume = new SimVolume(new Schedule(), new Prng(1), {
    ...VOLUME_PROFILE_IDLE,
    writeLaterShare: 0.5,
    writeBackShare: 0,
  });
  readonly scratch: ScratchFiles;
  readonly files: DiskFile[] = [];

  constructor(keys: readonly string[], indexBytes: number) {
    super(keys, indexBytes);
    const disk = this.volume.open();
    const create = disk.create.bind(disk);
    disk.create = (name) => this.files[this.files.push(create(name)) - 1]!;
    this.scratch = new ScratchFiles(disk, 0);
    Object.assign(this.storage, { scratch: this.scratch });
  }

  override step(): boolean {
    return super.step() || this.volume.schedule.step(Number.POSITIVE_INFINITY);
  }

  get bytesSpilled(): number {
    return this.files.reduce((sum, { size }) => sum + size, 0);
  }
}

test('a scan lists each key once, and reads each row a few times, whatever the sizes of the slots and pages', () => {
  for (const [size, count] of [
    [1, 10],
    [100, 10],
    [140, 10],
    [700, 1],
    [4000, 1000],
    [4700, 1000],
    [60_000, 1000],
  ] as const) {
    const keys = [...keysOf('{a}', size), ...keysOf('{b}', size >> 3), ...keysOf('plain', 50)];
    const world = new World(keys);
    assert.deepEqual(world.list(count), keys.toSorted());
    assert.ok(world.rowsRead <= (size > 4000 ? 2 : 20) * keys.length, `${world.rowsRead} rows for ${size}`);
  }
});

test('without scratch files, a slot beyond the limit of memory is listed in several passes, also by concurrent scans', () => {
  const keys = [...keysOf('{a}', 30_000), ...keysOf('{b}', 30_000)];
  const world = new World(keys, MiB);
  assert.deepEqual(world.list(500), keys.toSorted());
  assert.ok(world.rowsRead > 2 * keys.length && world.rowsRead < 8 * keys.length, `${world.rowsRead}`);

  world.rowsRead = 0;
  const scans = [700, 300, 200].map((count) => ({ pages: world.pages(count), found: [] as string[] }));
  for (let left = scans; left.length > 0; world.now += 50) {
    left = left.filter(({ pages, found }) => {
      const { done, value } = pages.next();
      return !done && found.push(...value) >= 0;
    });
  }
  for (const { found } of scans) assert.deepEqual(found.sort(), keys.toSorted());
  assert.ok(world.rowsRead < 40 * keys.length, `${world.rowsRead}`);
  assert.ok(world.peakBytes > MiB / 2 && world.peakBytes <= MiB);

  world.now += 60_000;
  world.scans.indexes.tick();
  assert.equal(world.scans.indexes.memoryBytes, 0);
});

test('a slot of many times the limit of memory is read once, for a scan and for pages at random positions', () => {
  for (const [prefix, size] of [
    ['{a}', 5000],
    ['{a}', 60_000],
    [`{a}${'k'.repeat(4096)}`, 1000],
  ] as const) {
    const keys = keysOf(prefix, size);
    const world = new DiskWorld(keys, MiB / 4);
    assert.deepEqual(world.list(20), keys.toSorted());
    const positions = keys.map((key) => scanPositionOf(rowKeyOf(key)));
    const prng = new Prng(size);
    for (let i = 0; i < 100; i++) {
      const at = prng.below(size);
      assert.equal(world.pages(1, positions[at]).next().value[0], keys[at]);
    }
    assert.ok(world.rowsRead < size + 500, `${world.rowsRead} rows for ${size}`);
    assert.ok(world.peakBytes <= MiB / 4);
    assert.ok(world.bytesSpilled > 0 && world.bytesSpilled < 3 * size * (prefix.length + 50));

    world.now += 60_000;
    world.scans.indexes.tick();
    assert.equal(world.scans.indexes.memoryBytes, 0);
    assert.throws(() => world.files[0]!.read(0, new Uint8Array(1)), /closed/);
  }
});

test('a slot that fits into memory is not spilled', () => {
  const world = new DiskWorld(keysOf('{a}', 2000), MiB / 4);
  assert.equal(world.list(100).length, 2000);
  assert.equal(world.files.length, 0);
});

test('a scan that deletes what it lists reads a spilled slot once', () => {
  const keys = keysOf('{a}', 20_000);
  const world = new DiskWorld(keys, MiB / 8);
  const found: string[] = [];
  for (const page of world.pages(100)) {
    found.push(...page);
    for (const key of page) world.remove(key);
  }
  assert.deepEqual(found.sort(), keys.toSorted());
  assert.ok(world.rowsRead < 1.1 * keys.length, `${world.rowsRead}`);
  assert.ok(world.peakBytes <= MiB / 8);
  assert.deepEqual(world.list(100), []);
});

test('an index whose buckets alone would exceed the limit forgets those that the scan has passed', () => {
  const keys = keysOf(`{a}${'k'.repeat(4096)}`, 4000);
  const world = new DiskWorld(keys, MiB / 8);
  assert.deepEqual(world.list(20), keys.toSorted());
  assert.ok(world.rowsRead < 1.1 * keys.length, `${world.rowsRead}`);
  assert.ok(world.peakBytes <= MiB / 8);
  world.pages(20).next();
  assert.ok(world.rowsRead > 2 * keys.length, `${world.rowsRead}`);
});

test('a scan is complete although the disk fills up, or fails to write, at any step', () => {
  const keys = keysOf('{a}', 8000);
  const faults = [
    (world: DiskWorld) => world.scratch.tick(0, true),
    (world: DiskWorld) => world.scratch.tick(1, false),
    (world: DiskWorld) => world.volume.writesFail++,
  ];
  const world = new DiskWorld(keys, MiB / 12);
  for (const fault of faults) {
    for (const faultAt of [1, 4, 7, 12]) {
      world.scans.indexes.storageReopened();
      world.scratch.tick(0, false);
      world.volume.writesFail = 0;
      let steps = 0;
      world.meanwhile = () => ++steps === faultAt && fault(world);
      assert.deepEqual(world.list(500), keys.toSorted());
    }
  }
  assert.ok(world.peakBytes <= MiB / 12);
});

test('a damaged scratch file fails one page, and the index is built again', () => {
  // The first is found by a page, and the second by a reload.
  for (const size of [3000, 20_000]) {
    const world = new DiskWorld(keysOf('{a}', size), MiB / 8);
    world.pages(10).next();
    const file = world.files[0]!;
    file.write(0, new Uint8Array(file.size), () => {});
    while (world.step());
    const middle =
      (Math.floor(scanPositionOf(rowKeyOf('{a}')) / POSITIONS_PER_SLOT) + 0.25) * POSITIONS_PER_SLOT;
    assert.throws(() => [...world.pages(10, middle)], { code: 'corrupt' });
    assert.equal(world.list(500).length, size);
  }
});

test('a page shows the writes, removals and expiries since its index was begun', () => {
  for (const [Kind, indexBytes] of [
    [World, 64 * MiB],
    [World, MiB / 8],
    [DiskWorld, MiB / 16],
  ] as const) {
    const prng = new Prng(1);
    const live = new Set(keysOf('{a}', 5000));
    const world = new Kind([...live], indexBytes);
    const change = (): void => {
      const key = `{a}${prng.below(7000)}`;
      const kind = prng.pick(['set', 'set', 'remove', 'expire']);
      if (kind === 'remove') world.remove(key);
      else world.set(key, kind === 'expire' ? time - 1 : 0);
      if (kind === 'set') live.add(key);
      else live.delete(key);
    };
    for (const changes of [10, 1000, 6000, 10]) {
      world.meanwhile = () => Array.from({ length: 20 }, change);
      world.pages(10).next();
      world.meanwhile = () => {};
      for (let i = 0; i < changes; i++) change();
      assert.deepEqual(world.list(300), [...live].sort());
    }
  }
});

test('a key expires although its index is older', () => {
  const world = new World(keysOf('{a}', 1000));
  world.set('{a}brief', time + 5);
  assert.equal(world.list(10).length, 1001);
  world.now = 5;
  assert.equal(world.list(10).length, 1000);
});

test('a pass goes on after its request has timed out, and serves the retry', () => {
  const world = new World(keysOf('{a}', 20_000));
  // More requests than may be in progress at once.
  for (let i = 0; i < 300; i++) {
    let isWanted = true;
    world.scans.indexes.storageReopened();
    world.scans.scan(0, SLOT_COUNT, 10, () => isWanted, assert.fail);
    while (world.scans.indexes.memoryBytes === 0) world.step();
    isWanted = false;
    world.step();
  }
  while (world.step());
  world.rowsRead = 0;
  assert.equal(world.list(10).length, 20_000);
  assert.ok(world.rowsRead < 1000);
});

test('a scan fails rather than omit an unreadable key', () => {
  const corrupt = new CodedError('corrupt', 'none', 'a block fails its checksum');
  const world = new World(keysOf('{a}', 5000));
  world.meanwhile = () => {
    if (world.scans.indexes.memoryBytes > 0) world.storage.rangeError = corrupt;
  };
  assert.throws(() => world.list(10), corrupt);
  world.meanwhile = () => {};
  world.storage.rangeError = undefined;
  assert.equal(world.list(10).length, 5000);
  world.set('{a}changed');
  world.storage.getError = corrupt;
  assert.throws(() => world.list(10), corrupt);
});

test('an index is built again once storage has been reopened', () => {
  const world = new World(keysOf('{a}', 1000));
  world.list(10);
  const [rowKey, row] = [...world.storage.entries].at(-1)!;
  world.storage.write([{ key: rowKey, value: undefined }], 'always', () => {});
  world.scans.indexes.storageReopened();
  assert.equal(world.list(10).length, 999);
  world.storage.write([{ key: rowKey, value: row }], 'always', () => {});
  world.scans.indexes.storageReopened();
  assert.equal(world.list(10).length, 1000);
});

test('a caller that asks for page after page, as KEYS does, gets one for each event-loop iteration', () => {
  const world = new World(keysOf('{a}', 20_000));
  world.list(1000);
  let pages = 0;
  const scanFrom = (cursor: number): void =>
    world.scans.scan(
      cursor,
      SLOT_COUNT,
      1000,
      () => true,
      (error, next) => {
        assert.ifError(error);
        pages++;
        if (next < end) scanFrom(next);
      },
    );
  scanFrom(0);
  let pagesAtOnceMax = pages;
  // Stop before the end of the index, because the page behind it is read from storage.
  for (let before = pages; pages < 19 && world.step(); before = pages)
    pagesAtOnceMax = Math.max(pagesAtOnceMax, pages - before);
  assert.equal(pagesAtOnceMax, 1);
  assert.equal(pages, 19);
});

test('an index counts the whole buffer that a long key has made grow', (t) => {
  const rowKey = rowKeyOf('k'.repeat(5000));
  const index = new SlotIndex(scanPositionOf(rowKey));
  const write = t.mock.method(ByteWriter.prototype, 'rawText');
  index.add(rowKey, new Uint8Array(ROW_HEADER_BYTES));
  const { bytes } = write.mock.calls[0]!.this as ByteWriter;
  assert.ok(index.memoryBytes > bytes.length, `${index.memoryBytes} for a buffer of ${bytes.length}`);
});
