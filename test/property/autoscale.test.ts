/**
 * Properties of the autoscaling controller, on a model cluster whose nodes share an arbitrary load, and whose changes
 * take time and advance the epoch. The controller stays within its bounds, makes at most one change per cool-down, and
 * does not flap on noise within its hysteresis band.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { Controller } from '../../src/autoscale/controller.ts';
import type { NodeLoad } from '../../src/autoscale/load.ts';
import { AUTOSCALE_DEFAULTS, type AutoscaleSettings } from '../../src/autoscale/settings.ts';

const target = 1000;
const settings: AutoscaleSettings = {
  ...AUTOSCALE_DEFAULTS,
  nodesMin: 3,
  nodesMax: 8,
  operationsTarget: target,
  cpuTarget: 0,
  growAfterMs: 20_000,
  shrinkAfterMs: 60_000,
  coolDownMs: 30_000,
};
const stepMs = 2000;

interface Change {
  readonly action: 'grow' | 'shrink';
  readonly at: number;
  readonly endedAt: number;
  readonly nodes: number;
}

interface Conditions {
  /** The total operations per second at a given time. */
  readonly load: (now: number) => number;
  /** The factor, around 1, by which a sample is distorted. */
  readonly noise: (now: number, index: number) => number;
  /** Whether a node's sample is missing. */
  readonly isMissing: (now: number, index: number) => boolean;
  readonly changeMs: number;
  /** The default is 3. */
  readonly replicas?: number;
}

type ControllerUnderTest = Pick<Controller, 'observe' | 'failed'>;

/** Runs the model cluster. Returns its changes, and its number of nodes over time. */
function simulate(
  controller: ControllerUnderTest,
  conditions: Conditions,
  durationMs: number,
): { changes: Change[]; sizes: number[] } {
  const changes: Change[] = [];
  const sizes: number[] = [];
  let count = 3;
  let epoch = 1;
  let busyUntil = -1;
  for (let now = 0; now < durationMs; now += stepMs) {
    if (busyUntil >= 0 && now >= busyUntil) {
      const { action } = changes.at(-1)!;
      count += action === 'grow' ? 1 : -1;
      epoch += 2;
      busyUntil = -1;
    }
    sizes.push(count);
    const nodes = Array.from({ length: count }, (_, i): NodeLoad => {
      const operations = conditions.isMissing(now, i)
        ? undefined
        : (conditions.load(now) / count) * conditions.noise(now, i);
      return {
        id: `n${i + 1}`,
        zone: 'z',
        operations,
        cpu: undefined,
        p99Ms: undefined,
        diskBytes: undefined,
      };
    });
    const { action } = controller.observe(now, {
      epoch,
      nodes,
      replicas: conditions.replicas ?? 3,
      changeInProgress: busyUntil >= 0 ? 'a change' : '',
      progress: '',
      obstacle: '',
      removable: nodes.map(({ id }) => id),
    });
    if (action === 'hold') continue;
    assert.equal(busyUntil, -1, 'a change was requested while another was in progress');
    epoch++;
    busyUntil = now + conditions.changeMs;
    changes.push({ action, at: now, endedAt: busyUntil, nodes: count });
  }
  return { changes, sizes };
}

const steady: Conditions = { load: () => 2500, noise: () => 1, isMissing: () => false, changeMs: 8000 };

/** A pseudo-random number in [0, 1), determined by the seed, the time and the node. */
function randomAt(seed: number, now: number, index: number): number {
  let x = (seed ^ Math.imul(now + 1, 0x9e3779b1) ^ Math.imul(index + 1, 0x85ebca6b)) | 0;
  x = Math.imul(x ^ (x >>> 16), 0x7feb352d);
  x = Math.imul(x ^ (x >>> 15), 0x846ca68b);
  return ((x ^ (x >>> 16)) >>> 0) / 2 ** 32;
}

function assertCoolDowns(changes: readonly Change[]): void {
  for (let i = 1; i < changes.length; i++) {
    const pause = changes[i]!.at - changes[i - 1]!.endedAt;
    assert.ok(pause >= settings.coolDownMs, `change ${i} began ${pause} ms after the previous one ended`);
  }
}

test('the controller scales from 3 to 6 nodes and back, one at a time, when the load triples and falls again', () => {
  const load = (now: number): number => (now < 100_000 || now >= 700_000 ? 1900 : 5700);
  const { changes, sizes } = simulate(new Controller(settings), { ...steady, load }, 1_600_000);
  assert.deepEqual(
    changes.map(({ action }) => action),
    ['grow', 'grow', 'grow', 'shrink', 'shrink', 'shrink'],
  );
  assert.equal(Math.max(...sizes), 6);
  assert.equal(sizes.at(-1), 3);
  assertCoolDowns(changes);
});

const anyConditions = fc.record({
  seed: fc.integer(),
  noiseShare: fc.constantFrom(0, 0.1, 0.5, 1),
  missingShare: fc.constantFrom(0, 0, 0.1, 0.7),
  changeMs: fc.constantFrom(1, 5000, 45_000),
  levels: fc.array(fc.integer({ min: 0, max: 12_000 }), { minLength: 1, maxLength: 8 }),
});

type Drawn = typeof anyConditions extends fc.Arbitrary<infer T> ? T : never;

const levelMs = 240_000;

function conditionsOf({ seed, noiseShare, missingShare, changeMs, levels }: Drawn): Conditions {
  return {
    load: (now) => levels[Math.min(levels.length - 1, Math.floor(now / levelMs))]!,
    noise: (now, index) => 1 + noiseShare * (2 * randomAt(seed, now, index) - 1),
    isMissing: (now, index) => randomAt(seed + 1, now, index) < missingShare,
    changeMs,
  };
}

test('the controller stays within its bounds and respects the cool-down under any load', async () => {
  await fc.assert(
    fc.property(anyConditions, (drawn) => {
      const { changes, sizes } = simulate(new Controller(settings), conditionsOf(drawn), levelMs * 8);
      assertCoolDowns(changes);
      assert.ok(sizes.every((size) => size >= 3 && size <= 8));
    }),
    { numRuns: 60 },
  );
});

/** Returns true if the controller scales in one direction only, under a steady load with a noise of `share`. */
function settles(make: () => ControllerUnderTest, total: number, share: number, seed: number): boolean {
  const conditions = { ...steady, load: () => total, noise: noiseOf(seed, share) };
  const { changes } = simulate(make(), conditions, 3_000_000);
  return !changes.some(({ action }, i) => i > 0 && action !== changes[0]!.action);
}

function noiseOf(seed: number, share: number): Conditions['noise'] {
  return (now, index) => 1 + share * (2 * randomAt(seed, now, index) - 1);
}

/** Half the width of the hysteresis band, so that the mean of three or more nodes stays within the band. */
const noiseShareMax = 0.15;

test('the controller does not flap under a steady load with noise', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 9000 }), fc.integer(), (total, seed) =>
      settles(() => new Controller(settings), total, noiseShareMax, seed),
    ),
    { numRuns: 60 },
  );
});

test('the properties detect a controller without hysteresis, and one without a cool-down', () => {
  const flapping = { ...settings, shrinkBelow: 1.2, growAfterMs: 0, shrinkAfterMs: 0 };
  const found = Array.from({ length: 20 }, (_, seed) =>
    settles(() => new Controller(flapping), 3900, noiseShareMax, seed),
  );
  assert.ok(found.includes(false), 'a controller without hysteresis was not detected');
  const withoutCoolDown = new Controller({ ...settings, coolDownMs: 0, growAfterMs: 0 });
  const { changes } = simulate(withoutCoolDown, { ...steady, load: () => 8000 }, 600_000);
  assert.throws(() => assertCoolDowns(changes));
});

test('the controller does not treat missing samples as low load', async () => {
  const idle: Conditions = { ...steady, load: () => 0, replicas: 1 };
  const alone = { ...settings, nodesMin: 1 };
  await fc.assert(
    fc.property(fc.integer(), (seed) => {
      const isMissing: Conditions['isMissing'] = (now, index) =>
        index === Math.floor(randomAt(seed, now, 0) * 3);
      return simulate(new Controller(alone), { ...idle, isMissing }, 600_000).changes.length === 0;
    }),
    { numRuns: 30 },
  );
  // With all samples present, it removes two nodes.
  assert.equal(simulate(new Controller(alone), idle, 600_000).changes.length, 2);
});
