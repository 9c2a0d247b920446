/** Random operations on an engine with small files, checked against a Map: rows, row counts and disk usage. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { type ByteString, byteString } from '../../../src/base/bytes.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { type StorageWrite, VALUE_HEAD_BYTES, ValuePlace } from '../../../src/ports/storage.ts';
import { seed } from '../../support/seed.ts';
import { keyOf, measureDiskUsage } from './disk-usage.ts';
import { EngineWorld } from './engine-world.ts';

const logBytes = 16 * 1024;

/** Returns a value of random size. Long values go to the value log, and some are compressible. */
function randomValue(prng: Prng): Uint8Array {
  const value = new Uint8Array(prng.pick([0, 10, 100, 300, 300, 1000, 1000, 5000]));
  for (let i = prng.below(2) * (value.length / 2); i < value.length; i++) value[i] = prng.u32();
  return value;
}

/** Returns a write of a new value, or of a part of a recent one, which it names as its source. */
function randomPut(prng: Prng, key: ByteString, recent: StorageWrite[]): StorageWrite {
  if (recent.length > 0 && prng.chance(0.3)) {
    const { value, place } = prng.pick(recent);
    const offset = prng.below(1 + (value!.length >> 1));
    return { key, value: value!.slice(offset), source: { place: place!, offset } };
  }
  const write = { key, value: randomValue(prng), place: new ValuePlace() };
  if (recent.push(write) > 10) recent.shift();
  return write;
}

function entriesOf(model: ReadonlyMap<ByteString, Uint8Array>): [ByteString, string][] {
  return [...model].sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => [key, byteString(value)]);
}

/** Writes and checks `rounds` batches over `keys` keys. `deletedShare` of the writes are deletes. */
function run(
  world: EngineWorld,
  model: Map<ByteString, Uint8Array>,
  rounds: number,
  keys: number,
  deletedShare: number,
): void {
  const { prng } = world;
  const recent: StorageWrite[] = [];
  for (let round = 0; round < rounds; round++) {
    const batch = Array.from({ length: prng.between(1, 12) }, () => {
      const key = keyOf(prng.below(keys));
      return prng.chance(deletedShare) ? { key, value: undefined } : randomPut(prng, key, recent);
    });
    assert.equal(world.write(batch, prng.chance(0.1) ? 'always' : 'interval'), undefined);
    for (const { key, value } of batch) {
      if (value === undefined) model.delete(key);
      else model.set(key, value);
    }
    if (prng.chance(0.05)) world.advance(prng.below(300));
    const key = keyOf(prng.below(keys));
    const head = world.engine.head(key)?.slice(0, VALUE_HEAD_BYTES);
    assert.deepEqual(head, model.get(key)?.slice(0, VALUE_HEAD_BYTES));
    assert.deepEqual(world.engine.get(key), model.get(key));
  }
}

function check(world: EngineWorld, model: ReadonlyMap<ByteString, Uint8Array>): void {
  const all = { from: '', to: '\xff', limit: 10_000 };
  const found = world.engine.readRange(all).map(({ key, value }) => [key, byteString(value)]);
  const expected = entriesOf(model);
  assert.deepEqual(found, expected);
}

describe('the engine', () => {
  for (let i = 0; i < 12; i++) {
    it(`agrees with a Map, run ${i}`, () => {
      const world = new EngineWorld(seed * 1000 + i, { logBytes });
      const model = new Map<ByteString, Uint8Array>();
      world.open();
      for (const [rounds, keys, deletedShare] of [
        [300, 800, 0.1],
        [300, 100, 0.3],
        [200, 2000, 0.9],
      ] as const) {
        run(world, model, rounds, keys, deletedShare);
        check(world, model);
        if (world.prng.chance(0.5)) world.open();
        check(world, model);
      }
      world.advance(10_000);
      for (const [from, to] of [
        [0, 0x1_0000],
        [0, 0x100],
        [0x100, 0x103],
      ] as const) {
        const rows = [...model.keys()].filter((key) => {
          const prefix = (key.charCodeAt(0) << 8) | key.charCodeAt(1);
          return prefix >= from && prefix < to;
        }).length;
        assert.deepEqual(world.engine.countRows([from, to]), { rows, isExact: true });
      }
    });
  }

  for (const valueBytes of [60, 300, 1000]) {
    it(`uses at most 1.5 times its live data plus four logs, with values of ${valueBytes} bytes`, () => {
      const { peak, allowed } = measureDiskUsage(seed, valueBytes);
      assert.ok(peak <= allowed, `${peak} of ${allowed} bytes`);
    });
  }

  it('keeps to the space amplification that is set, and writes less the higher it is', () => {
    const runs = [1.25, 1.5, 3].map((amplification) =>
      measureDiskUsage(seed, 1000, { space: { amplification, allowanceWalFiles: 0 } }),
    );
    // The engine adds up to 25 bytes to a row of 1,014, and counts them as live.
    for (const { peak, allowed } of runs) assert.ok(peak <= 1.025 * allowed, `${peak} of ${allowed} bytes`);
    assert.ok(runs[0]!.written > runs[1]!.written && runs[1]!.written > runs[2]!.written);
  });

  it('lets a small store keep eight WAL files of garbage, unless the disk is small too', () => {
    const dataBytes = 100_000;
    const roomy = measureDiskUsage(seed, 1000, { dataBytes });
    assert.ok(roomy.peak > roomy.allowed && roomy.peak <= roomy.allowedIfSmall, `${roomy.peak} bytes`);
    const tight = measureDiskUsage(seed, 1000, { dataBytes, diskBytes: 400_000 });
    assert.ok(tight.peak <= tight.allowed, `${tight.peak} of ${tight.allowed} bytes`);
    assert.ok(roomy.written < 0.8 * tight.written, `${roomy.written} against ${tight.written} bytes`);
  });

  it('exceeds that bound with the mutant dead-values-uncounted', async () => {
    const mutant = await loadMutant<typeof import('./disk-usage.ts')>(
      'dead-values-uncounted',
      'test/unit/engine/disk-usage.ts',
    );
    const { peak, allowed } = mutant.measureDiskUsage(seed, 1000);
    assert.ok(peak > 1.5 * allowed);
  });
});
