/** Damage in key tables that the worker meets, and no reader. */

import assert from 'node:assert/strict';
import { EngineWorld } from './engine-world.ts';

/** @returns what the engine says is lost, how often it told its owner, and what the next process finds noted */
export function damageFoundByWorker(): { loss: string | undefined; told: number; noted: string | undefined } {
  const world = new EngineWorld(1);
  const engine = world.open();
  let told = 0;
  engine.onReopened = () => told++;
  const writeAll = (): void => {
    for (let i = 0; i < 2000; i++) {
      assert.equal(world.write([{ key: `k${i % 500}`, value: new Uint8Array(300) }]), undefined);
    }
  };
  writeAll();
  // Before a tick, at which the main thread might look up the rows in memory to count them.
  for (const [name, { length }] of world.volume.files()) {
    if (name.startsWith('keys') && length > 0) world.volume.flip(name, 8 * 30);
  }
  writeAll();
  world.wait((done) => engine.close(done));
  return { loss: engine.loss, told, noted: world.open().loss };
}
