/**
 * Compare-and-set by causal context, in a pumped cluster. Of all writers that read the same state, only one succeeds,
 * even if their updates share a batch.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { Versions } from '../../../../src/node/api/api.ts';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { OPERATIONS as UPDATES } from '../../../support/scripts.ts';

const ids = ['n1', 'n2', 'n3'] as const;

/** The causal context of a key, as the text that an update takes. */
function contextOf(cluster: PumpedCluster, key: string): string {
  let read: Versions | undefined;
  cluster.node('n1').readVersions(key, {}, (error, versions) => {
    assert.equal(error, undefined);
    read = versions;
  });
  cluster.pump();
  return byteString(read!.context);
}

function withKey(run: (cluster: PumpedCluster, key: string, context: string) => void): void {
  const cluster = new PumpedCluster({ updates: UPDATES });
  const key = cluster.keyOf('n1');
  cluster.mustWrite('n1', key, 'first');
  run(cluster, key, contextOf(cluster, key));
  cluster.finish();
}

describe('compare-and-set by context', () => {
  test('lets only the first of two writes with the same context in one batch succeed', () =>
    withKey((cluster, key, context) => {
      const a = cluster.update('n1', key, 'putmatch', [context, 'a', '0']);
      const b = cluster.update('n1', key, 'putmatch', [context, 'b', '0']);
      cluster.pump();
      assert.deepEqual([a.reply, b.reply], [1, 0]);
      for (const id of ids) assert.equal(cluster.mustRead(id, key), 'a');
    }));

  test('lets only the first of a delete and a write in one batch succeed, in either order', () =>
    withKey((cluster, key, context) => {
      const removed = cluster.update('n1', key, 'delmatch', [context]);
      const put = cluster.update('n1', key, 'putmatch', [context, 'b', '0']);
      cluster.pump();
      assert.deepEqual([removed.reply, put.reply], [1, 0]);
      assert.equal(cluster.mustRead('n2', key), undefined);
      const deletedContext = contextOf(cluster, key);
      const again = cluster.update('n1', key, 'putmatch', [deletedContext, 'c', '0']);
      const late = cluster.update('n1', key, 'delmatch', [deletedContext]);
      cluster.pump();
      assert.deepEqual([again.reply, late.reply], [1, 0]);
      assert.equal(cluster.mustRead('n3', key), 'c');
    }));

  test('fails after an increment in the same batch, which its context cannot include', () =>
    withKey((cluster, key) => {
      cluster.mustWrite('n1', key, '7');
      const context = contextOf(cluster, key);
      const sum = cluster.update('n1', key, 'incr', ['1']);
      const put = cluster.update('n1', key, 'putmatch', [context, '0', '0']);
      cluster.pump();
      assert.deepEqual([Number(sum.reply), put.reply], [8, 0]);
      assert.equal(cluster.mustRead('n2', key), '8');
    }));

  test('lets exactly one of three nodes succeed, and all nodes read its value', () =>
    withKey((cluster, key, context) => {
      const calls = ids.map((id) => cluster.update(id, key, 'putmatch', [context, `by-${id}`, '0']));
      cluster.pump();
      const winners = ids.filter((_, i) => calls[i]!.reply === 1);
      assert.equal(winners.length, 1);
      assert.equal(calls.filter(({ reply }) => reply === 0).length, 2);
      for (const id of ids) assert.equal(cluster.mustRead(id, key), `by-${winners[0]}`);
    }));

  test('succeeds after an oversized write with the same context has failed in its batch', () =>
    withKey((cluster, key, context) => {
      const options = { order: new ConnectionOrder() };
      const large = cluster.update('n1', key, 'putmatch', [context, 'x'.repeat(9 * 2 ** 20), '0'], options);
      const small = cluster.update('n1', key, 'putmatch', [context, 'small', '0'], options);
      cluster.pump();
      assert.equal(large.error?.code, 'pair-too-large');
      assert.equal(small.reply, 1);
      assert.equal(cluster.mustRead('n1', key), 'small');
    }));

  test('fails with a stale context, an empty one, or that of another key', () =>
    withKey((cluster, key, context) => {
      cluster.mustWrite('n2', key, 'second');
      const other = cluster.keyOf('n2');
      cluster.mustWrite('n2', other, 'elsewhere');
      for (const wrong of [context, '', contextOf(cluster, other)]) {
        const call = cluster.update('n1', key, 'putmatch', [wrong, 'no', '0']);
        cluster.pump();
        assert.equal(call.reply, 0);
      }
      assert.equal(cluster.mustRead('n1', key), 'second');
    }));
});
