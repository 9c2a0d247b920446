/**
 * SCAN over siblings rows whose replicas differ. The order of two synthetic timestamps means nothing, so a key that is
 * live on one replica must not be hidden by another's reply.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Policy } from '../../../../src/policy/policy.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const ids = ['n1', 'n2', 'n3'] as const;
const policy: Policy = { r: 2, w: 2, strict: true, conflicts: 'siblings' };
const localOnly: Policy = { ...policy, r: 1, w: 1, strict: false };

/** Returns a key whose value is on n1 and n2, while n3 holds a concurrent delete. */
function divergedKey(laterMs: number): { cluster: PumpedCluster; key: string } {
  const cluster = new PumpedCluster({ policy });
  const key = cluster.keyOf('n3', 'n1');
  cluster.mustWrite('n1', key, 'eggs');
  let context: Uint8Array | undefined;
  cluster.node('n3').readVersions(key, {}, (_error, versions) => {
    context = versions!.context;
  });
  cluster.pump();
  cluster.isolate('n3');
  const early = cluster.machine(laterMs < 0 ? 'n3' : 'n1').clock;
  early.wallMs -= Math.abs(laterMs);
  cluster.mustWrite('n1', key, 'milk', { context: context! });
  cluster.mustWrite('n3', key, undefined, { policy: localOnly, context: context! });
  early.wallMs += Math.abs(laterMs);
  const rows = new Map(ids.map((id) => [id, cluster.stored(id, key)!]));
  cluster.healAll();
  cluster.advance(500, 50);
  // Restore the rows as they were before hints and repair made them equal.
  for (const [id, row] of rows) cluster.machine(id).storage.entries.set(rowKeyOf(key), row);
  return { cluster, key };
}

for (const laterMs of [100, -100]) {
  test(`a value with a concurrent delete ${laterMs} ms later is listed at every node`, () => {
    const { cluster, key } = divergedKey(laterMs);
    for (const id of ids) assert.deepEqual(cluster.mustScan(id, 10), [key], id);
    assert.equal(cluster.mustRead('n3', key), 'milk');
    cluster.finish();
  });
}

test('a last-write-wins delete that is later than all siblings hides the key', () => {
  const { cluster, key } = divergedKey(100);
  cluster.advance(200, 50);
  const row = cluster.stored('n1', key)!;
  cluster.mustWrite('n3', key, undefined, { policy: { ...policy, conflicts: 'last-write-wins' } });
  cluster.machine('n1').storage.entries.set(rowKeyOf(key), row);
  for (const id of ids) assert.deepEqual(cluster.mustScan(id, 10), [], id);
  cluster.finish();
});
