/** After a prefetch, a lookup reads nothing from a file that the prefetch has not loaded. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import type { DiskFile } from '../../../src/ports/disk.ts';
import { EngineWorld } from './engine-world.ts';

for (const largeBytes of [0, Number.POSITIVE_INFINITY]) {
  test(`a prefetch covers every read of its lookup, in a ${largeBytes === 0 ? 'large' : 'small'} store`, (t) => {
    const world = new EngineWorld(5, { largeBytes, blockCacheBytes: 64 * 1024 });
    const engine = world.open();
    const prng = new Prng(6);
    const values = new Map<string, Uint8Array | undefined>();
    for (let i = 0; i < 3000; i++) {
      const key = `k${prng.below(1500)}`;
      const length = prng.pick([5, 200, 300, 2000]);
      values.set(key, prng.chance(0.1) ? undefined : new Uint8Array(length).fill(i));
      world.write([{ key, value: values.get(key) }]);
    }
    world.advance(5000);

    const files: DiskFile = Object.getPrototypeOf(world.volume.copy().open().create('sample'));
    const [read, prefetch] = [t.mock.method(files, 'read'), t.mock.method(files, 'prefetch')];
    const prefetchCounts = new Set<number>();
    for (let i = 0; i < 1600; i++) {
      const key = `k${i}`;
      const extent = prng.pick(['header', 'value'] as const);
      read.mock.resetCalls();
      prefetch.mock.resetCalls();
      if (engine.isCold(key, extent)) world.wait<void>((done) => engine.prefetch(key, extent, done));
      const found = extent === 'value' ? engine.get(key) : engine.head(key)?.slice(0, 5);
      assert.deepEqual(found, extent === 'value' ? values.get(key) : values.get(key)?.slice(0, 5));
      for (const { this: file, arguments: args } of read.mock.calls) {
        const isLoaded = prefetch.mock.calls.some(
          (call) =>
            call.this === file && call.arguments[0] === args[0] && call.arguments[1] === args[1]!.length,
        );
        assert.ok(isLoaded, `${key}: ${args[1]!.length} bytes at ${args[0]}`);
      }
      prefetchCounts.add(prefetch.mock.callCount());
    }
    assert.ok([0, 1, 2].every((count) => prefetchCounts.has(count)));
  });
}
