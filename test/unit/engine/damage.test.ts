/**
 * Silent corruption: a flipped bit or an unreadable sector anywhere in the files. Only the rows stored there are lost,
 * the engine reports the loss, and it keeps working.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type ByteString, byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { type StorageEntry, type StorageWrite, ValuePlace } from '../../../src/ports/storage.ts';
import { seed } from '../../support/seed.ts';
import { EngineWorld } from './engine-world.ts';

const keyCount = 1500;

function keyOf(n: number): ByteString {
  return `k${String(n).padStart(5, '0')}`;
}

/** Returns a store with rows in logs, in several runs and in compressed files. */
function filled(): { world: EngineWorld; model: Map<ByteString, string> } {
  const world = new EngineWorld(seed, { logBytes: 32 * 1024 });
  const model = new Map<ByteString, string>();
  const { prng } = world;
  world.open();
  for (let i = 0; i < 1200; i++) {
    const batch = Array.from({ length: 5 }, () => {
      const key = keyOf(prng.below(keyCount));
      const text = `${key} ${i} `.padEnd(prng.pick([20, 100, 600]), String.fromCharCode(97 + prng.below(26)));
      return { key, text };
    });
    const rows: StorageWrite[] = batch.map(({ key, text }) => ({ key, value: bytesOf(text) }));
    // The first row refers to a value of the previous commit.
    const place = new ValuePlace();
    assert.equal(world.write([{ key: 'entry', value: rows[0]!.value, place }]), undefined);
    rows[0] = { ...rows[0]!, source: { place, offset: 0 } };
    assert.equal(world.write(rows), undefined);
    for (const { key, text } of batch) model.set(key, text);
    if (i % 10 === 0) world.advance(1);
  }
  assert.equal(
    world.wait((done) => world.engine.close(done)),
    undefined,
  );
  world.end();
  return { world, model };
}

/** Returns the value of a key, `damaged` or `gone`. */
function lookUp(world: EngineWorld, key: ByteString): string {
  try {
    const value = world.engine.get(key);
    return value === undefined ? 'gone' : byteString(value);
  } catch (error) {
    assert.ok(error instanceof CodedError && error.code === 'corrupt', String(error));
    return 'damaged';
  }
}

describe('corruption', () => {
  const { world, model } = filled();
  const { prng, volume } = world;
  // An interrupted job may have left an empty file.
  const files = new Map([...volume.files()].filter(([, content]) => content.length > 0));
  const kinds = new Set([...files.keys()].map((name) => name.split('-')[0]!));
  assert.deepEqual([...kinds].sort(), ['cold', 'durable', 'keys', 'log', 'manifest']);

  /**
   * Corrupts a random place in a file of the given kind, and reads all rows.
   * @returns the number of lost rows
   */
  function damage(kind: string): number {
    volume.restore(files);
    const name = prng.pick([...files.keys()].filter((name) => name.startsWith(kind)));
    const bits = files.get(name)!.length * 8;
    const bit = prng.below(bits);
    if (prng.chance(0.7)) volume.flip(name, bit);
    else volume.break(name, bit >>> 3);
    const engine = world.open();
    let reopenings = 0;
    engine.onReopened = () => reopenings++;
    const lost = new Set<ByteString>();
    const check = (): void => {
      for (const [key, text] of model) {
        const found = lookUp(world, key);
        if (found !== text) lost.add(key);
        // An older version may reappear where a newer one is lost, but only if the loss is reported.
        if (found !== text && found !== 'damaged')
          assert.ok(engine.loss !== undefined, `${name}: ${key} is ${found}`);
      }
    };
    check();
    // The first scan may find corruption. Once that is reported, the remaining rows can be listed.
    world.advance(1);
    const list = () => engine.readRange({ from: '', to: '\xff', limit: 10_000 });
    let entries: readonly StorageEntry[] = [];
    try {
      entries = list();
    } catch {
      // No point lookup had found the corruption.
      world.advance(1);
      entries = list();
    }
    const listed = new Map(entries.map(({ key, value }) => [key, byteString(value)]));
    for (const [key, text] of model)
      if (!lost.has(key)) assert.equal(listed.get(key), text, `${name}: ${key}`);
    // A lost row that is written again survives the following compactions and garbage collection.
    for (const key of lost) assert.equal(world.write([{ key, value: bytesOf(model.get(key)!) }]), undefined);
    for (let i = 0; i < 300; i++) {
      const value = bytesOf('x'.repeat(500));
      assert.equal(world.write([{ key: `other${prng.below(50)}`, value }]), undefined);
    }
    world.advance(5000);
    for (const [key, text] of model) assert.equal(lookUp(world, key), text, `${name}: ${key} at the end`);
    world.end();
    return lost.size;
  }

  for (const [kind, lostMax] of [
    ['manifest', 0],
    ['durable', 0],
    ['keys', 150],
    ['log', 20],
    ['cold', 60],
  ] as const) {
    it(`loses at most ${lostMax} rows in a file of kind ${kind}`, () => {
      let lostPeak = 0;
      for (let i = 0; i < 12; i++) lostPeak = Math.max(lostPeak, damage(kind));
      assert.ok(lostPeak <= lostMax, `${lostPeak} rows were lost`);
      assert.equal(lostPeak > 0, lostMax > 0, 'the corruption is detected');
    });
  }

  it('of SSTables fails no read in the iteration that opens the store, and later fails reads until it is reported', () => {
    /** Returns the number of reads that fail with the error about newly found corruption. */
    const countDamageErrors = (world: EngineWorld): number => {
      let count = 0;
      for (const key of model.keys()) {
        try {
          world.engine.get(key);
        } catch (error) {
          if (String(error).includes('retry to read')) count++;
        }
      }
      return count;
    };
    for (const isLater of [false, true]) {
      volume.restore(files);
      for (const name of files.keys()) if (name.startsWith('keys')) volume.flip(name, 1000);
      const engine = world.open();
      let reopenings = 0;
      engine.onReopened = () => reopenings++;
      if (isLater) world.advance(0.03);
      assert.equal(countDamageErrors(world) > 0, isLater);
      assert.notEqual(engine.loss, undefined);
      world.advance(1);
      assert.equal(reopenings, 1);
      assert.equal(countDamageErrors(world), 0);
      world.end();
    }
  });
});
