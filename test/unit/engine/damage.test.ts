/**
 * Damage that nobody tells of: a flipped bit, or a sector that cannot be read, anywhere in the files. It costs the rows that lie there and no
 * others, the engine says so, and it goes on.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { type ByteString, byteString, bytesOf } from '../../../src/base/bytes.ts';
import { CodedError } from '../../../src/base/errors.ts';
import type { StorageEntry } from '../../../src/ports/storage.ts';
import { seed } from '../../support/seed.ts';
import { EngineWorld } from './engine-world.ts';

const keyCount = 1500;

function keyOf(n: number): ByteString {
  return `k${String(n).padStart(5, '0')}`;
}

/** A store in which there are rows in logs, in several runs, and in packed files. */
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
    assert.equal(world.write(batch.map(({ key, text }) => ({ key, value: bytesOf(text) }))), undefined);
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

/** What the engine says of a key: its value, `damaged`, or `gone`. */
function lookUp(world: EngineWorld, key: ByteString): string {
  try {
    const value = world.engine.get(key);
    return value === undefined ? 'gone' : byteString(value);
  } catch (error) {
    assert.ok(error instanceof CodedError && error.code === 'corrupt', String(error));
    return 'damaged';
  }
}

describe('engine and damage', () => {
  const { world, model } = filled();
  const { prng, volume } = world;
  // A job that was cut off may have begun one.
  const files = new Map([...volume.files()].filter(([, content]) => content.length > 0));
  const kinds = new Set([...files.keys()].map((name) => name.split('-')[0]!));
  assert.deepEqual([...kinds].sort(), ['cold', 'durable', 'keys', 'log', 'manifest']);

  /** Damages a place in a file of a kind, and looks at all rows. @returns how many cannot be had any more */
  function damage(kind: string): number {
    volume.restore(files);
    const name = prng.pick([...files.keys()].filter((name) => name.startsWith(kind)));
    const bits = files.get(name)!.length * 8;
    const bit = prng.below(bits);
    if (prng.chance(0.7)) volume.flip(name, bit);
    else volume.break(name, bit >>> 3);
    const engine = world.open();
    let told = 0;
    engine.onReopened = () => told++;
    const lost = new Set<ByteString>();
    const check = (): void => {
      for (const [key, text] of model) {
        const found = lookUp(world, key);
        if (found !== text) lost.add(key);
        // An older row may come to light again where a newer one is lost; but not without a word.
        if (found !== text && found !== 'damaged')
          assert.ok(engine.loss !== undefined, `${name}: ${key} is ${found}`);
      }
    };
    check();
    // The first look may find damage; when it was told, the rest can be listed.
    world.advance(1);
    const list = () => engine.readRange({ from: '', to: '\xff', limit: 10_000 });
    let entries: readonly StorageEntry[] = [];
    try {
      entries = list();
    } catch {
      // No look at a single row met it.
      world.advance(1);
      entries = list();
    }
    const listed = new Map(entries.map(({ key, value }) => [key, byteString(value)]));
    for (const [key, text] of model)
      if (!lost.has(key)) assert.equal(listed.get(key), text, `${name}: ${key}`);
    // It goes on: written anew, a lost row is there again, whatever is merged and cleaned meanwhile.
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
    it(`costs at most ${lostMax} rows in a file of kind ${kind}`, () => {
      let most = 0;
      for (let i = 0; i < 12; i++) most = Math.max(most, damage(kind));
      assert.ok(most <= lostMax, `it cost ${most}`);
      assert.equal(most > 0, lostMax > 0, 'damage is met');
    });
  }

  it('of keys is no error on the turn that opens the store, and later an error until it was told', () => {
    /** How many questions are answered with the news of damage. */
    const newsTo = (world: EngineWorld): number => {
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
      let told = 0;
      engine.onReopened = () => told++;
      if (isLater) world.advance(0.03);
      assert.equal(newsTo(world) > 0, isLater);
      assert.notEqual(engine.loss, undefined);
      world.advance(1);
      assert.equal(told, 1);
      assert.equal(newsTo(world), 0);
      world.end();
    }
  });
});
