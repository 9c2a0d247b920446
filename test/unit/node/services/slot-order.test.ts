/**
 * Scans of a slot with very many keys: a page reads about as many rows as it returns, and no key is missed while others
 * are written and deleted.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Prng } from '../../../../src/base/prng.ts';
import type { ScanPage } from '../../../../src/node/api/api.ts';
import { databasePrefix } from '../../../../src/ring/databases.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const prefix = databasePrefix(1);

describe('a scan of a slot with many keys', () => {
  test('reads each row about once, and returns every key that exists throughout', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    const prng = new Prng(Number(process.env.DURE_TEST_SEED ?? 1));
    const size = 3000;
    for (let i = 0; i < size; i++) cluster.write('n1', `${prefix}k${i}`, 'v');
    cluster.pump();
    const { storage } = cluster.machine('n1');
    let read = 0;
    const range = storage.range.bind(storage);
    storage.range = (query, done) =>
      range(query, (error, entries) => {
        read += entries.length;
        done(error, entries);
      });
    const returned = new Set<string>();
    const absent = new Set<string>();
    const deleted = new Set<string>();
    let [cursor, pages] = [0, 0];
    do {
      const scan = cluster.scan('n1', cursor, 20, {}, 1);
      cluster.pump();
      const page = scan.value as ScanPage;
      for (const { key } of page.entries) {
        assert.ok(!absent.has(key), 'the key was deleted before this page');
        returned.add(key);
      }
      cursor = page.cursor;
      pages++;
      const key = `${prefix}k${prng.below(size)}`;
      cluster.mustWrite('n1', key, pages % 2 === 0 ? 'new' : undefined);
      if (pages % 2 === 1) {
        absent.add(key);
        deleted.add(key);
      } else absent.delete(key);
      cluster.mustWrite('n1', `${prefix}later${pages}`, 'v');
    } while (cursor !== 0);
    for (let i = 0; i < size; i++) {
      const key = `${prefix}k${i}`;
      assert.ok(returned.has(key) || deleted.has(key), key);
    }
    assert.ok(pages > 100 && read < 3 * size, `${read} rows were read for ${pages} pages`);
    cluster.finish();
  });

  test('returns no key that was flushed since it began', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    for (let i = 0; i < 2000; i++) cluster.write('n1', `${prefix}k${i}`, 'v');
    cluster.pump();
    const first = cluster.scan('n1', 0, 10, {}, 1);
    cluster.pump();
    const flush = cluster.flush('n1', {}, 1);
    cluster.pump();
    assert.equal(flush.error, undefined);
    const next = cluster.scan('n1', (first.value as ScanPage).cursor, 2000, {}, 1);
    cluster.pump();
    assert.deepEqual((next.value as ScanPage).entries, []);
    cluster.finish();
  });
});
