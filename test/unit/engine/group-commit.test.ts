/** Group commit: durable writes that arrive close together share a sync, and a lone write does not wait for others. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { EngineWorld } from './engine-world.ts';

/**
 * Runs closed-loop writers for a second.
 * @param pauseUs the pause of every second writer; the others pause for 200 µs
 * @returns the number of rows written and of syncs
 */
function writeFor(writers: number, syncUs = 3000, pauseUs = 200): { rows: number; syncs: number } {
  const world = new EngineWorld(1, {}, { writeLaterShare: 0, delayMinUs: syncUs, delayMeanUs: 1 });
  const engine = world.open();
  world.advance(1000);
  let rows = 0;
  const before = engine.stats().syncs;
  const write = (n: number): void => {
    engine.write([{ key: `k${n}`, value: new Uint8Array(10) }], 'always', () => {
      rows++;
      world.schedule.after((n % 2 === 0 ? 200 : pauseUs) + n, () => write(n));
    });
  };
  // The writers start at different times.
  for (let n = 0; n < writers; n++) world.schedule.after((n % 2) * 1000, () => write(n));
  world.advance(1000);
  return { rows, syncs: engine.stats().syncs - before };
}

test('writers with short pauses share a sync', () => {
  const { rows, syncs } = writeFor(20);
  assert.ok(rows / syncs > 18, `${rows} rows, ${syncs} syncs`);
});

test('a lone writer waits only for its own sync', () => {
  const { rows } = writeFor(1);
  assert.ok(rows > 0.9 * (1_000_000 / (3000 + 200)), `${rows} rows`);
});

test('no writer waits for others if a sync is faster than that wait', () => {
  const { rows } = writeFor(2, 50, 1100);
  // One writes every 250 µs, the other every 1150.
  assert.ok(rows > 4000, `${rows} rows`);
});
