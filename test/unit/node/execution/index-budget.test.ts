/** The indexes of large collections stay within their share of the heap, and commands beyond it are refused. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../../sim/world/resp.ts';
import {
  CachedCollection,
  CollectionCache,
} from '../../../../src/node/execution/collections/collection-cache.ts';
import type { Collection } from '../../../../src/rows/collection.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import { awaitReplies, clusterWithClient } from '../../../support/pumped-commands.ts';

const indexBytesMax = 200_000;
const memberOf = (number: number): string => String(number).padEnd(1000, 'x');
const tooLarge = /^-ERR the collection has reached the 200000 bytes of memory .*nothing was written/;

/** The cache holds one collection, so each change of key loads an index. */
function begin() {
  const parts = { ...PART_LIMITS, standbyBytes: 1e9, partsPerIteration: 4, cachedBytesMax: 1, indexBytesMax };
  const { cluster, client } = clusterWithClient('n1', { updates: OPERATIONS, limits: { parts } });
  const keyOf = (name: string): string => `set:${name}`;
  /** Returns how many members were added before the first error. */
  const fill = (name: string, count: number): number => {
    let added = 0;
    while (added < count && client.askAndWait(['SADD', keyOf(name), memberOf(added)]) === ':1|') added++;
    return added;
  };
  const ask = (command: string, name: string, ...args: string[]): string =>
    client.askAndWait([command, keyOf(name), ...args]);
  return { cluster, parts, keyOf, fill, ask };
}

describe('the memory limit of collection indexes', () => {
  it('stops a collection from growing while it can still be loaded', () => {
    const { fill, ask } = begin();
    const added = fill('full', 1000);
    assert.ok(added > 100 && added < 200, `${added} members`);
    assert.match(ask('SADD', 'full', 'a', memberOf(added)), tooLarge);
    fill('other', 20);
    assert.equal(ask('SCARD', 'full'), `:${added}|`);
    assert.equal(ask('SREM', 'full', memberOf(0), memberOf(10), memberOf(20)), ':3|');
    assert.equal(ask('SADD', 'full', memberOf(added)), ':1|');
  });

  it('refuses to load a collection that a larger heap wrote, and can delete it', () => {
    const { parts, fill, ask } = begin();
    parts.indexBytesMax = Number.POSITIVE_INFINITY;
    assert.equal(fill('large', 300), 300);
    parts.indexBytesMax = indexBytesMax;
    fill('other', 20);
    assert.match(ask('SCARD', 'large'), tooLarge);
    assert.equal(ask('SCARD', 'other'), ':20|');
    assert.equal(ask('DEL', 'large'), ':1|');
    assert.equal(ask('SCARD', 'large'), ':0|');
  });

  it('abandons some of the loads that do not fit together, and a retry succeeds', () => {
    const { cluster, keyOf, fill, ask } = begin();
    const names = ['a', 'b', 'c'];
    for (const name of [...names, 'last']) assert.equal(fill(name, 100), 100);
    const answers = names.map((name) => cluster.client('n1').send(['SADD', keyOf(name), 'new']));
    const replies = awaitReplies(cluster, answers);
    const refused = names.filter((_, at) => replies[at] !== ':1|');
    assert.equal(refused.length, 2, replies.join(' '));
    for (const reply of replies) assert.match(reply, /^:1|^-TRYAGAIN the large collections in use need more/);
    for (const name of refused) assert.equal(ask('SADD', name, 'new'), ':1|');
    for (const name of names) assert.equal(ask('SCARD', name), ':101|');
  });

  it('evicts standby copies as they grow', () => {
    const parts = { ...PART_LIMITS, standbyBytes: 8192, cachedBytesMax: 300_000 };
    const cache = new CollectionCache(parts);
    const collections = [0, 1, 2].map(() => ({ bytes: 10_000, indexBytes: 10_000 }));
    const copies = collections.map(
      (each, at) => new CachedCollection(`k${at}`, each as Collection, () => false),
    );
    for (const copy of copies) {
      copy.waiting = undefined;
      cache.set(copy);
    }
    collections[1]!.indexBytes = 240_000;
    cache.grew(copies[1]!);
    assert.deepEqual([...cache.slow], copies.slice(1));
  });
});
