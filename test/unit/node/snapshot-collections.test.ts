/** Large collections in a snapshot. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Collection } from '../../../src/rows/collection.ts';
import { numbered, PumpedLoad, piecesOf, rdbValue } from '../../support/pumped-loader.ts';

/** Returns the size of each collection in a snapshot, and `string` for the other keys. */
function sizesIn({ cluster }: PumpedLoad): Record<string, number | 'string'> {
  const sizes: Record<string, number | 'string'> = {};
  let isOver = false;
  cluster.node('n1').readSnapshot((error, reader) => {
    assert.ifError(error);
    const next = (): void =>
      reader!.next((failure, keys) => {
        assert.ifError(failure);
        for (const { key, content } of keys ?? [])
          sizes[key] = content instanceof Collection ? content.size : 'string';
        isOver = keys === undefined;
        if (isOver) reader!.close();
        else next();
      });
    next();
  });
  cluster.pump();
  assert.ok(isOver);
  return sizes;
}

describe('a snapshot', () => {
  it('has no collection that is still being loaded', async () => {
    const world = new PumpedLoad({ nodes: 1, replicas: 1, partitionCount: 16 });
    const [first, last] = piecesOf('list', rdbValue(numbered(2100)));
    const loader = await world.load([first!]);
    assert.equal(world.ask('LLEN', 'list'), 1000);
    // Only a collection can have the mark, and the greatest expiry time is none.
    world.ask('SET', 'text', 'v', 'PXAT', world.ask('PEXPIRETIME', 'list') as number);
    world.ask('SADD', '{list}set', 'a');
    world.ask('PEXPIREAT', '{list}set', 2 ** 50);
    assert.deepEqual(sizesIn(world), { text: 'string', '{list}set': 1 });
    await world.load([last!], loader);
    assert.deepEqual(sizesIn(world), { text: 'string', '{list}set': 1, list: 2100 });
  });
});
