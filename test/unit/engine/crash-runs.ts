/**
 * Stories of an engine that crashes, on a disk that behaves badly. A process ends before or after any of its file operations, by a kill or with the
 * power; the store is opened again and must hold all that was acknowledged as durable, whole batches only, or say that something is lost.
 */

import assert from 'node:assert/strict';
import { type ByteString, byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { parseFileName } from '../../../src/engine/file-output.ts';
import type { Durability } from '../../../src/ports/storage.ts';
import { EngineWorld } from './engine-world.ts';

const keyCount = 60;
const logBytes = 4096;
/** In every other run it becomes a large store, which keeps values in the order of their keys. */
const largeBytes = 8192;

/** What a batch wrote, and what the engine said of it. */
interface Written {
  readonly keys: readonly ByteString[];
  readonly durability: Durability;
  /** `done`: acknowledged; `refused`: it says that it did not apply it. */
  state: 'open' | 'done' | 'refused' | 'unknown';
}

/**
 * Writes batches whose rows hold the number of their batch, so that it can be told which are there. Each batch writes the same number
 * to a few keys, or deletes them.
 */
class Witness {
  readonly batches: Written[] = [];
  readonly #world: EngineWorld;

  constructor(world: EngineWorld) {
    this.#world = world;
  }

  /** @param alwaysShare of the batches that are to be durable */
  write(alwaysShare = 0.4): void {
    const { prng, engine } = this.#world;
    const number = this.batches.length;
    const keys = [...new Set(Array.from({ length: prng.between(1, 4) }, () => `k${prng.below(keyCount)}`))];
    const durability = prng.chance(alwaysShare) ? 'always' : 'interval';
    const batch: Written = { keys, durability, state: 'open' };
    this.batches.push(batch);
    const text = `${number},`.padEnd(prng.pick([10, 100, 400, 900]), 'v');
    const rows = keys.map((key) => ({ key, value: bytesOf(text) }));
    engine.write(rows, durability, (error?: CodedError) => {
      if (error === undefined) batch.state = 'done';
      else batch.state = error.outcome === 'fail' ? 'refused' : 'unknown';
    });
  }

  /** The number of the batch each key is from. */
  found(): Map<ByteString, number> {
    const found = new Map<ByteString, number>();
    for (const { key, value } of this.#world.engine.readRange({ from: '', to: '\xff', limit: 1000 })) {
      const text = byteString(value);
      assert.match(text, /^\d+,v*$/, 'no value is damaged without a word');
      found.set(key, Number.parseInt(text, 10));
      assert.equal(byteString(this.#world.engine.get(key)!), text);
    }
    return found;
  }

  /**
   * Checks what is there: the state after some batch, which is at or behind the last that must be there.
   * @param mustBeThere index of the last batch that must be there, or -1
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
    // What is gone is gone for good: the next check expects what is there now.
    for (const { i } of applied) if (i > newest) this.batches[i]!.state = 'refused';
  }

  /** Each key is at least as new as the last durable batch that wrote it. */
  checkDurable(how: 'kill' | 'power'): void {
    const found = this.found();
    for (const [i, { keys, durability, state }] of this.batches.entries()) {
      if (state !== 'done' || (how === 'power' && durability !== 'always')) continue;
      for (const key of keys) assert.ok((found.get(key) ?? -1) >= i, `${key} of batch ${i} was durable`);
    }
  }

  /** The last batch that must be there after the process was killed, or after the power was lost. */
  last(how: 'kill' | 'power'): number {
    return this.batches.findLastIndex(
      ({ state, durability }) => state === 'done' && (how === 'kill' || durability === 'always'),
    );
  }
}

export interface CrashPlan {
  /** Operations of the disk until the process ends. */
  readonly steps: number;
  readonly how: 'kill' | 'power';
  readonly alwaysShare?: number;
  /** Called before each batch. */
  readonly beforeBatch?: (world: EngineWorld) => void;
}

/** Opens the store, writes until the process ends, and opens it again. @returns whether it ended as it should */
function live(
  world: EngineWorld,
  witness: Witness,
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
    witness.write(alwaysShare);
    if (prng.chance(0.6)) world.advance(prng.pick([0.05, 1, 5, 300]));
  }
  volume.onStep = undefined;
  if (!isOver && how === 'power') volume.losePower();
  world.end();
  volume.bytesMax = Number.POSITIVE_INFINITY;
  volume.syncsFail = 0;
  const must = witness.last(how);
  world.open();
  witness.checkDurable(how);
  if (world.engine.loss !== undefined) return false;
  witness.check(must);
  return true;
}

/**
 * One story again and again, ended one step of the disk later each time.
 * @returns the types of files that were made, and of those that were removed, before the last end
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
      live(world, new Witness(world), { steps, how });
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

/** Some lives for each seed. @returns the share of those after which the engine said that something is lost */
export function runCrashes(seed: number, runs: number, fateOf: (prng: Prng) => CrashPlan): number {
  let count = 0;
  let losses = 0;
  for (let i = 0; i < runs; i++) {
    const run = seed * 10_000 + i;
    const world = new EngineWorld(run, { logBytes, ...(i % 2 === 0 && { largeBytes }) });
    const witness = new Witness(world);
    try {
      for (let life = 0; life < 4; life++) {
        count++;
        if (live(world, witness, fateOf(world.prng))) continue;
        // What was not durable may be lost in any order. The engine says so, and the other replicas mend it.
        losses++;
        break;
      }
    } catch (error) {
      throw new Error(`run ${run}`, { cause: error });
    }
  }
  return losses / count;
}
