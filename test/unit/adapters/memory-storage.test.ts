/** The memory engine: the conformance suite, its accounting, and the limit on snapshots. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  MemoryStorage,
  type MemoryStorageOptions,
  rowOverheadBytes,
} from '../../../src/adapters/storage/memory-storage.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { StorageWrite } from '../../../src/ports/storage.ts';
import { storageConformance } from '../../conformance/storage.ts';

interface Fixture {
  readonly storage: MemoryStorage;
  put(key: string, bytes: number): CodedError | undefined;
  write(batch: readonly StorageWrite[]): CodedError | undefined;
}

function fixtureOf(options: Partial<MemoryStorageOptions> = {}): Fixture {
  const storage = new MemoryStorage({ random: new Prng(7), ...options });
  const write = (batch: readonly StorageWrite[]): CodedError | undefined => {
    let outcome: CodedError | undefined | null = null;
    storage.write(batch, 'interval', (error) => {
      outcome = error;
    });
    assert.notEqual(outcome, null, 'the memory engine completes before write returns');
    return outcome ?? undefined;
  };
  return {
    storage,
    write,
    put: (key, bytes) => write([{ key, value: new Uint8Array(bytes) }]),
  };
}

function key(n: number): string {
  const slot = (n * 7919) % 16_384;
  return `${String.fromCharCode(slot >>> 8, slot & 0xff)}key:${n}`;
}

storageConformance('memory', async () => ({ storage: fixtureOf().storage, close: async () => {} }), {
  runs: 200,
});

describe('memory engine: accounting', () => {
  it('counts the stored bytes, and returns to zero when all keys are deleted', () => {
    const fixture = fixtureOf();
    for (let i = 0; i < 1000; i++) fixture.put(key(i), 100 + (i % 50));
    for (let i = 0; i < 1000; i++) fixture.put(key(i), 200);
    let expected = 0;
    for (let i = 0; i < 1000; i++) expected += key(i).length + 200 + rowOverheadBytes;
    assert.equal(fixture.storage.stats().bytesMemory, expected);
    for (let i = 0; i < 1000; i++) fixture.write([{ key: key(i), value: undefined }]);
    assert.equal(fixture.storage.stats().bytesMemory, 0);
  });

  it('overwrites a value in place unless a reader holds a view of it', () => {
    const { storage } = fixtureOf();
    const filled = (byte: number): Uint8Array => new Uint8Array(1000).fill(byte);
    for (let i = 0; i < 1000; i++) storage.put(key(i), filled(1));
    const before = storage.arenaBytes;
    for (let round = 2; round < 20; round++) {
      for (let i = 0; i < 1000; i++) {
        storage.put(key(i), filled(round));
        assert.equal(storage.get(key(i), true)?.[999], round);
      }
    }
    assert.equal(storage.arenaBytes, before);
    const held = storage.get(key(7))!;
    storage.put(key(7), filled(77));
    assert.equal(held[999], 19);
    assert.equal(storage.get(key(7))?.[999], 77);
  });

  it('keeps the garbage of overwritten values below the live bytes', () => {
    const fixture = fixtureOf();
    const random = new Prng(3);
    const live = new Map<string, number>();
    for (let i = 0; i < 60_000; i++) {
      const k = key(random.below(4000));
      const bytes = random.chance(0.01) ? 50_000 : random.between(1, 2000);
      live.set(k, bytes);
      fixture.put(k, bytes);
    }
    let bytes = 0;
    for (const [k, length] of live) {
      bytes += length;
      assert.equal(fixture.storage.get(k)?.length, length);
    }
    assert.ok(
      fixture.storage.arenaBytes < 2 * bytes + 600_000,
      `${fixture.storage.arenaBytes} for ${bytes} live`,
    );
    assert.ok(fixture.storage.arenaBytes >= bytes);
  });
});

describe('a snapshot of the memory engine', () => {
  it('counts towards the memory in use, and is invalidated at its limit', () => {
    const { storage, put } = fixtureOf({ snapshotBytesMax: 1500 });
    const all = { from: '', to: '\xff', limit: 10 };
    for (const key of ['a', 'b']) put(key, 1000);
    const before = storage.stats().bytesMemory;
    const snapshot = storage.snapshot();
    put('a', 999);
    assert.equal(snapshot.range(all)[0]!.value.length, 1000);
    assert.ok(storage.stats().bytesMemory > before + 1000);
    assert.equal(put('b', 1001), undefined);
    assert.throws(() => snapshot.range(all), /memory is full/);
    assert.equal(storage.stats().bytesMemory, before);
  });
});

it('the memory engine keeps an access time across overwrites, and does not pass it to another key', () => {
  const { storage, put, write } = fixtureOf();
  for (const key of ['a', 'b']) put(key, 10);
  storage.get('a');
  assert.deepEqual(
    [storage.touch('a', 7), storage.touch('b', -8), storage.touch('c', 9)],
    [true, true, false],
  );
  put('a', 5000);
  assert.deepEqual([storage.touchedAt('a'), storage.touchedAt('b')], [7, -8]);
  storage.get('a');
  // The new key reuses the row number.
  write([{ key: 'a', value: undefined }]);
  put('c', 10);
  assert.deepEqual([storage.touch('a', 9), storage.touchedAt('c')], [false, 0]);
});
