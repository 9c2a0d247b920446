/**
 * Databases on several nodes: a flush of one leaves the others and reaches a node that was unreachable, and counts and
 * scans cover only one.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ScanPage } from '../../../../src/node/api/api.ts';
import { databasePrefix } from '../../../../src/ring/databases.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const first = `${databasePrefix(1)}key`;
const second = `${databasePrefix(2)}key`;

function flushOf(cluster: PumpedCluster, id: string, database: number): void {
  const call = cluster.flush(id, {}, database);
  cluster.pump();
  assert.deepEqual([call.isDone, call.error], [true, undefined]);
}

describe('a flush of one database', () => {
  test('leaves the other databases, also on a node that was isolated and then restarts', () => {
    const cluster = new PumpedCluster();
    for (const key of ['key', first, second]) cluster.mustWrite('n1', key, 'old');
    cluster.isolate('n3');
    flushOf(cluster, 'n1', 1);
    cluster.healAll();
    cluster.pump();
    for (const id of ['n3', 'n1', 'n2']) {
      assert.equal(cluster.mustRead(id, first), undefined);
      assert.equal(cluster.mustRead(id, 'key'), 'old');
      assert.equal(cluster.mustRead(id, second), 'old');
    }
    cluster.advance(3000);
    cluster.kill('n3');
    cluster.restart('n3');
    cluster.healAll();
    cluster.advance(4000);
    assert.equal(cluster.stored('n3', first), undefined, 'the sweep removed the flushed row');
    assert.notEqual(cluster.stored('n3', second), undefined);
    for (const id of ['n1', 'n2', 'n3']) assert.equal(cluster.mustRead(id, first), undefined);
    cluster.mustWrite('n2', first, 'new');
    flushOf(cluster, 'n2', 0);
    const left = ['key', first, second].map((key) => cluster.mustRead('n3', key));
    assert.deepEqual(left, [undefined, 'new', 'old']);
    const all = cluster.flush('n3');
    cluster.pump();
    assert.equal(all.error, undefined);
    for (const key of ['key', first, second]) assert.equal(cluster.mustRead('n1', key), undefined);
    cluster.finish();
  });
});

describe('counts and scans', () => {
  test('cover only one database', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const sizes = [30, 7, 50];
    for (const [database, size] of sizes.entries()) {
      for (let i = 0; i < size; i++) cluster.mustWrite('n1', `${databasePrefix(database)}k${i}`, 'v');
    }
    for (const [database, size] of sizes.entries()) {
      const count = cluster.countDatabase('n2', database);
      cluster.pump();
      assert.equal(count.value, size);
      const keys: string[] = [];
      let cursor = 0;
      do {
        const scan = cluster.scan('n2', cursor, 4, {}, database);
        cluster.pump();
        assert.equal(scan.error, undefined);
        const page = scan.value as ScanPage;
        for (const { key } of page.entries) keys.push(key);
        cursor = page.cursor;
      } while (cursor !== 0);
      const expected = Array.from({ length: size }, (_, i) => `${databasePrefix(database)}k${i}`);
      assert.deepEqual(keys.sort(), expected.sort());
    }
    cluster.finish();
  });
});
