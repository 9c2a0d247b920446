/** Which node of a Redis Cluster counts as the master of a shard, given views that disagree. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseClusterNodes } from '../../../../src/transfer/import/cluster-nodes.ts';
import { type ClusterView, SourceShards } from '../../../../src/transfer/import/source-shards.ts';

/** @param claims by port, which is also the node's id: the epoch and the slots */
function viewOf(port: number, claims: Record<number, string>): ClusterView {
  const lines = Object.entries(claims).map(([id, claim]) => {
    const flags = Number(id) === port ? 'myself,master' : 'master';
    return `${id} 127.0.0.1:${id}@0 ${flags} - 0 0 ${claim.replace(' ', ' connected ')}`;
  });
  return { endpoint: { host: '127.0.0.1', port }, nodes: parseClusterNodes(lines.join('\n')) };
}

describe('the master of a shard', () => {
  const before = { 1: '1 0-99', 2: '2 100-16383' };
  const after = { 3: '3 0-99', 2: '2 100-16383' };

  function locator(): (...views: ClusterView[]) => (number | undefined)[] {
    const first = viewOf(1, before);
    const shards = new SourceShards(first, first.nodes);
    return (...views) => shards.mastersIn(views).map((endpoint) => endpoint?.port);
  }

  it('is not a deposed master that still claims the slots, even if it alone answers later', () => {
    const locate = locator();
    assert.deepEqual(locate(viewOf(1, before), viewOf(2, before)), [1, 2]);
    assert.deepEqual(locate(viewOf(1, before), viewOf(2, after)), [undefined, 2]);
    assert.deepEqual(locate(viewOf(1, before), viewOf(2, before), viewOf(3, after)), [3, 2]);
    assert.deepEqual(locate(viewOf(1, before)), [undefined, undefined]);
  });

  it('is missing while a failover leaves the slots unassigned, which is no resharding', () => {
    assert.deepEqual(locator()(viewOf(2, { 2: before[2] })), [undefined, 2]);
  });

  it('is not sought once any node shows a slot that moves or has moved', () => {
    const locate = (claims: Record<number, string>) => () => locator()(viewOf(1, before), viewOf(2, claims));
    assert.throws(locate({ ...before, 2: '2 100-16383 [99-<-1]' }), /is being resharded/);
    assert.throws(locate({ 1: '1 0-98', 2: '3 99-16383' }), /has been resharded/);
  });
});
