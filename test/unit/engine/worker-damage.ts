/** Corrupts SSTables so that the worker finds the damage, and not a read. */

import assert from 'node:assert/strict';
import { EngineWorld } from './engine-world.ts';

/**
 * Returns the loss that the engine reports, the number of its `onReopened` calls, and the loss that the next process
 * finds.
 */
export function damageFoundByWorker(): {
  loss: string | undefined;
  reopenings: number;
  storedLoss: string | undefined;
} {
  const world = new EngineWorld(1);
  const engine = world.open();
  let reopenings = 0;
  engine.onReopened = () => reopenings++;
  const writeAll = (): void => {
    for (let i = 0; i < 2000; i++) {
      assert.equal(world.write([{ key: `k${i % 500}`, value: new Uint8Array(300) }]), undefined);
    }
  };
  writeAll();
  // This precedes the next tick, at which the main thread might look up the memtable's rows to count them.
  for (const [name, { length }] of world.volume.files()) {
    if (name.startsWith('keys') && length > 0) world.volume.flip(name, 8 * 30);
  }
  writeAll();
  world.wait((done) => engine.close(done));
  return { loss: engine.loss, reopenings, storedLoss: world.open().loss };
}
