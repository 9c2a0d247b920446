/** An engine that is closed with reads outstanding completes each of them, and reads no closed file. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { EngineWorld } from './engine-world.ts';

it('reads fail with an error once the engine is closed', () => {
  const world = new EngineWorld(1, { logBytes: 2048 });
  const engine = world.open();
  for (let i = 0; i < 100; i++) {
    assert.equal(world.write([{ key: `k${i}`, value: new Uint8Array(100) }]), undefined);
  }
  world.advance(1000);
  const results: string[] = [];
  const ask = (): void =>
    engine.range({ from: '', to: '\xff', limit: 1000 }, (error, entries) => {
      results.push(error?.code ?? String(entries.length));
    });
  engine.write([{ key: 'k1', value: undefined }], 'always', ask);
  engine.close((error) => {
    assert.equal(error, undefined);
    ask();
    assert.throws(() => engine.get('k2'), { code: 'unavailable' });
  });
  world.advance(1000);
  assert.equal(results.length, 2);
  assert.equal(results.at(-1), 'unavailable');
});
