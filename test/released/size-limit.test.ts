/** A cache of a release that had evicted keys under a limit set by CONFIG SET, and was killed, opened by the present code. */

import assert from 'node:assert/strict';
import { before, describe, it } from 'node:test';
import { until } from '../support/wait.ts';
import { readManifest, releasesWith } from './manifest.ts';
import type { Release } from './package.ts';
import { checkPolicies, nodesOnArchive, readByRedis, replay } from './stored.ts';

function testSizeLimit(release: Release): void {
  const stored = readManifest(release).sizeLimit!;
  const { nodes: names, bytesMax, policies, protectedKeys, reads } = stored;
  const nodes = nodesOnArchive(release, 'size-limit.tar.br', stored);
  before(() => nodes.settled());

  it('has the keys that were kept, and none that was evicted', async () => {
    const kept = reads.filter(({ reply }) => reply !== '(nil)').length;
    assert.ok(kept > 0 && kept < reads.length);
    for (const name of names) {
      await replay(nodes, name, reads);
      await readByRedis(nodes, name, protectedKeys);
      assert.equal(await nodes.ask(name, 'DBSIZE'), `(integer) ${kept + protectedKeys.length}`);
    }
  });

  it('has its limit, its eviction policy and its protected prefix', async () => {
    for (const name of names) {
      assert.equal(await nodes.ask(name, 'CONFIG', 'GET', 'maxmemory'), `[maxmemory, ${bytesMax}]`);
      assert.match(await nodes.ask(name, 'CONFIG', 'GET', 'maxmemory-policy'), /allkeys-lru/);
      await checkPolicies(nodes, name, policies);
    }
  });

  it('evicts to stay within the limit, but no protected key', async () => {
    const value = 'v'.repeat(3000);
    for (let i = 0; i < (3 * bytesMax) / value.length; i++)
      assert.equal(await nodes.ask(names[i % 2]!, 'SET', `new:${i}`, value), 'OK');
    // Every key has a value of this size, so the count does not rely on the node's own accounting.
    const keyCount = async (): Promise<number> =>
      (await nodes.terminals.get('n1')!.ask('DBSIZE')).reply as number;
    await until(async () => (await keyCount()) * value.length <= bytesMax, 'the data is within the limit');
    assert.ok((await keyCount()) * value.length > bytesMax / 2);
    for (const name of names) await readByRedis(nodes, name, protectedKeys);
  });
}

for (const release of releasesWith('sizeLimit'))
  describe(`the data of two nodes of ${release.version} with a size limit`, () => testSizeLimit(release));
