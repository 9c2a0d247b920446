/**
 * Crashes an engine on a faulty disk, by a kill or a power loss before or after any file operation. The reopened store
 * must have every batch that was acknowledged as durable, and only whole batches, or it must report data loss.
 */

import assert from 'node:assert/strict';
import { type ByteString, byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { parseFileName } from '../../../src/engine/file-output.ts';
import { type Durability, type StorageWrite, ValuePlace } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

const keyCount = 60;
/** Outside the range that is checked. */
const aheadKey = '\xffahead';
const logBytes = 4096;
/** In every other run it becomes a large store, which keeps values in the order of their keys. */
const largeBytes = 8192;

/** A write batch, and its outcome. */
interface WrittenBatch {
  readonly keys: readonly ByteString[];
  readonly durability: Durability;
  /** `done` means acknowledged, and `refused` that the engine reported the batch as not applied. */
  state: 'open' | 'done' | 'refused' | 'unknown';
}

/** Writes batches whose rows contain the batch's number, so that the stored rows show which batches have survived. */
class BatchWriter {
  readonly batches: WrittenBatch[] = [];
  readonly #world: EngineWorld;
  /** The value of the next batch, if the previous one has written it ahead, as a log entry does. */
  #ahead: StorageWrite | undefined = undefined;

  constructor(world: EngineWorld) {
    this.#world = world;
  }

  /** @param alwaysShare the share of batches with the durability `always` */
  write(alwaysShare = 0.4): void {
    const { prng, engine } = this.#world;
    const number = this.batches.length;
    const keys = [...new Set(Array.from({ length: prng.between(1, 4) }, () => `k${prng.below(keyCount)}`))];
    const durability = prng.chance(alwaysShare) ? 'always' : 'interval';
    const batch: WrittenBatch = { keys, durability, state: 'open' };
    this.batches.push(batch);
    const valueFor = (of: number): Uint8Array =>
      bytesOf(`${of},`.padEnd(prng.pick([10, 100, 400, 900]), 'v'));
    const value = this.#ahead?.value ?? valueFor(number);
    const source = this.#ahead && { source: { place: this.#ahead.place!, offset: 0 } };
    const rows: StorageWrite[] = keys.map((key) => ({ key, value, ...source }));
    this.#ahead = prng.chance(0.4)
      ? { key: aheadKey, value: valueFor(number + 1), place: new ValuePlace() }
      : undefined;
    if (this.#ahead !== undefined) rows.push(this.#ahead);
    engine.write(rows, durability, (error?: CodedError) => {
      if (error === undefined) batch.state = 'done';
      else batch.state = error.outcome === 'fail' ? 'refused' : 'unknown';
    });
  }

  /** Returns the number of the batch that each stored row is from. */
  found(): Map<ByteString, number> {
    const found = new Map<ByteString, number>();
    for (const { key, value } of this.#world.engine.readRange({ from: '', to: '\xff', limit: 1000 })) {
      const text = byteString(value);
      assert.match(text, /^\d+,v*$/, 'no value is silently corrupted');
      found.set(key, Number.parseInt(text, 10));
      assert.equal(byteString(this.#world.engine.get(key)!), text);
    }
    return found;
  }

  /**
   * Checks that the store is in the state after some batch.
   * @param mustBeThere the index of the last batch that must have survived, or -1
   */
  check(mustBeThere: number): void {
    const found = this.found();
    const applied = this.batches
      .map((batch, i) => ({ ...batch, i }))
      .filter(({ state }) => state !== 'refused');
    const newest = Math.max(-1, ...found.values());
    assert.ok(
      newest >= mustBeThere || applied.length === 0,
      `batch ${mustBeThere} was durable, ${newest} is the last`,
    );
    const expected = new Map<ByteString, number>();
    for (const { keys, i } of applied) if (i <= newest) for (const key of keys) expected.set(key, i);
    assert.deepEqual(new Map([...found].sort()), new Map([...expected].sort()));
    // Lost batches must not reappear in a later check.
    for (const { i } of applied) if (i > newest) this.batches[i]!.state = 'refused';
  }

  /** Checks that each key is at least as new as the last durable batch that wrote it. */
  checkDurable(how: 'kill' | 'power'): void {
    const found = this.found();
    for (const [i, { keys, durability, state }] of this.batches.entries()) {
      if (state !== 'done' || (how === 'power' && durability !== 'always')) continue;
      for (const key of keys) assert.ok((found.get(key) ?? -1) >= i, `${key} of batch ${i} was durable`);
    }
  }

  /** Returns the last batch that must survive a kill, or a power loss. */
  last(how: 'kill' | 'power'): number {
    return this.batches.findLastIndex(
      ({ state, durability }) => state === 'done' && (how === 'kill' || durability === 'always'),
    );
  }
}

export interface CrashPlan {
  /** The number of disk operations before the crash. */
  readonly steps: number;
  readonly how: 'kill' | 'power';
  readonly alwaysShare?: number;
  /** Called before each batch. */
  readonly beforeBatch?: (world: EngineWorld) => void;
}

/** Opens the store, writes until the crash, reopens it and checks it. Returns false if the engine reports data loss. */
function runUntilCrash(
  world: EngineWorld,
  writer: BatchWriter,
  { steps, how, alwaysShare, beforeBatch }: CrashPlan,
): boolean {
  const { prng, volume } = world;
  let left = steps;
  let isOver = false;
  volume.onStep = () => {
    if (--left >= 0 || isOver) return;
    isOver = true;
    if (how === 'kill') volume.crash();
    else volume.losePower();
  };
  world.open();
  for (let i = 0; i < 400 && !isOver; i++) {
    beforeBatch?.(world);
    writer.write(alwaysShare);
    if (prng.chance(0.6)) world.advance(prng.pick([0.05, 1, 5, 300]));
  }
  volume.onStep = undefined;
  if (!isOver && how === 'power') volume.losePower();
  world.end();
  volume.bytesMax = Number.POSITIVE_INFINITY;
  volume.syncsFail = 0;
  const must = writer.last(how);
  world.open();
  writer.checkDurable(how);
  if (world.engine.loss !== undefined) return false;
  writer.check(must);
  return true;
}

/**
 * Repeats one run, with the crash one disk operation later each time.
 * @returns the types of the files that were created, and of those that were removed before the last crash
 */
export function crashAtEveryStep(
  seed: number,
  stepCount: number,
  how: CrashPlan['how'],
): { made: string[]; removed: string[] } {
  const seen = new Set<string>();
  let names: string[] = [];
  for (let steps = 0; steps < stepCount; steps++) {
    const world = new EngineWorld(seed, { logBytes, largeBytes });
    try {
      runUntilCrash(world, new BatchWriter(world), { steps, how });
    } catch (error) {
      throw new Error(`at step ${steps}`, { cause: error });
    }
    names = [...world.volume.files().keys()];
    for (const name of names) seen.add(name);
  }
  const typesOf = (files: Iterable<string>): string[] =>
    [...new Set([...files].flatMap((name) => parseFileName(name)?.type ?? []))].sort();
  return { made: typesOf(seen), removed: typesOf(seen.difference(new Set(names))) };
}

/**
 * Crashes `runs` stores up to four times each. Returns the share of crashes after which the engine reported data loss.
 */
export function runCrashes(seed: number, runs: number, planOf: (prng: Prng) => CrashPlan): number {
  let count = 0;
  let losses = 0;
  for (let i = 0; i < runs; i++) {
    const run = seed * 10_000 + i;
    const options = { logBytes, ...(i % 2 === 0 && { largeBytes }) };
    const world = new EngineWorld(run, options, { hasHoles: i % 3 === 0 });
    const writer = new BatchWriter(world);
    try {
      for (let crashes = 0; crashes < 4; crashes++) {
        count++;
        if (runUntilCrash(world, writer, planOf(world.prng))) continue;
        // Unsynced writes may be lost in any order. The engine reports that, and the node then rebuilds from its peers.
        losses++;
        break;
      }
    } catch (error) {
      throw new Error(`run ${run}`, { cause: error });
    }
  }
  return losses / count;
}
