/**
 * Scans and counts over a whole cluster: every key that exists throughout is returned, even if nodes fail or refuse
 * meanwhile.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { ScanPage } from '../../../../src/node/api/api.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

describe('scans', () => {
  test('a scan of five nodes returns every key once for any page size, and every node counts them', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const keys = Array.from({ length: 300 }, (_, i) => `key ${i}`).sort();
    for (const key of keys) cluster.write('n1', key, 'v');
    cluster.write('n1', 'gone', undefined);
    cluster.pump();
    for (const count of [1, 7, 100, 10_000]) {
      assert.deepEqual(cluster.mustScan('n2', count).sort(), keys, `pages of ${count}`);
    }
    for (const id of cluster.ids) {
      const count = cluster.count(id);
      cluster.pump();
      assert.equal(count.value, 300);
    }
    cluster.finish();
  });

  test('a scan returns all keys that exist throughout, despite writes, deletes and a restart', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    const stable = Array.from({ length: 100 }, (_, i) => `stay ${i}`);
    for (const key of stable) cluster.write('n1', key, 'v');
    cluster.pump();
    const returned = cluster.mustScan('n3', 5, (page) => {
      cluster.mustWrite('n2', `comes ${page}`, 'v');
      if (page > 3) cluster.mustWrite('n4', `comes ${page - 3}`, undefined);
      const touched = stable[page % 100]!;
      cluster.mustWrite('n5', touched, `again ${page}`);
      if (page === 5) {
        cluster.kill('n2');
        cluster.restart('n2');
      }
    });
    for (const key of stable) assert.ok(returned.includes(key), `${key} was returned`);
    assert.equal(new Set(returned.filter((key) => key.startsWith('stay'))).size, 100);
    cluster.finish();
  });

  test('a scan returns all keys of a slot that exceeds one storage page', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC' });
    const keys = Array.from({ length: 1500 }, (_, i) => `{tag}${i}`).sort();
    for (const key of keys) cluster.write('n1', key, 'v');
    cluster.pump();
    for (const count of [50, 900]) assert.deepEqual(cluster.mustScan('n1', count).sort(), keys);
    cluster.finish();
  });

  test('pages of long keys are limited in bytes, well below the frame limit', () => {
    const cluster = new PumpedCluster({ policy: 'PA/EC', limits: { pairBytesMax: 40_000 } });
    const keys = Array.from({ length: 160 }, (_, i) => `{tag}${'x'.repeat(30_000)}${i}`).sort();
    for (const key of keys) cluster.write('n1', key, 'v');
    cluster.pump();
    let pages = 1;
    const returned = cluster.mustScan('n1', 10_000, () => pages++);
    assert.deepEqual(returned.sort(), keys);
    assert.ok(pages >= 2, `${pages} pages for 4.8 MB of keys`);
    cluster.finish();
  });

  test('a scan returns no flushed key, even at a replica that missed the flush', () => {
    const cluster = new PumpedCluster();
    for (let i = 0; i < 20; i++) cluster.mustWrite('n1', `key ${i}`, 'v');
    cluster.isolate('n3');
    const flush = cluster.flush('n1');
    cluster.pump();
    assert.equal(flush.error, undefined);
    cluster.healAll();
    cluster.pump();
    assert.ok(cluster.stored('n3', 'key 1') !== undefined, 'n3 still holds the row');
    for (const id of ['n3', 'n1', 'n2']) assert.deepEqual(cluster.mustScan(id, 100), []);
    cluster.finish();
  });

  test('another replica takes over if a node is lost during a page or a count', () => {
    for (const victim of ['n2', 'n3', 'n4', 'n5']) {
      const cluster = new PumpedCluster({ nodes: 5 });
      cluster.disableDetours();
      for (let i = 0; i < 60; i++) cluster.mustWrite('n1', `key ${i}`, 'v');
      // A scan avoids a replica until it has reported that it is up to date.
      cluster.advance(100);
      let lost = 0;
      const keys = new Set<string>();
      for (let cursor = 0, more = true; more;) {
        cluster.hold(victim, 'n1');
        const scan = cluster.scan('n1', cursor, 10);
        const count = cluster.count('n1');
        cluster.pump();
        assert.equal(count.isDone, false, 'the victim counts a share');
        if (!scan.isDone) lost++;
        cluster.cut('n1', victim);
        cluster.pump();
        assert.equal(scan.error, undefined, scan.error?.message);
        assert.equal(count.error, undefined, count.error?.message);
        assert.equal(count.value, 60);
        const page = scan.value as ScanPage;
        for (const { key } of page.entries) {
          assert.equal(keys.has(key), false, 'each key is returned once');
          keys.add(key);
        }
        cursor = page.cursor;
        more = cursor !== 0;
        // The victim's replies arrive too late to be used.
        cluster.heal('n1', victim);
        cluster.release(victim, 'n1');
        cluster.pump();
      }
      assert.equal(keys.size, 60);
      assert.ok(lost > 0, 'pages waited for the victim');
      cluster.finish();
    }
  });

  test('a node that refuses a page or a count is skipped, and the request fails only if all refuse', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    for (let i = 0; i < 60; i++) cluster.mustWrite('n1', `key ${i}`, 'v');
    const refusal = new CodedError('unavailable', 'none', 'the database is being reopened');
    for (const victim of cluster.ids) {
      cluster.machine(victim).storage.rangeError = refusal;
      assert.equal(cluster.mustScan('n1', 7).length, 60, `without ${victim}`);
      const count = cluster.count('n1');
      cluster.pump();
      assert.equal(count.error, undefined, count.error?.message);
      assert.equal(count.value, 60);
      cluster.machine(victim).storage.rangeError = undefined;
    }
    for (const { storage } of cluster.machines.values()) storage.rangeError = refusal;
    const scan = cluster.scan('n1', 0, 7);
    const count = cluster.count('n1');
    cluster.pump();
    assert.equal(scan.error?.code, 'quorum-unreachable');
    assert.equal(count.error?.code, 'quorum-unreachable');
    cluster.finish();
  });

  test('a page and a count fail if all peers are lost meanwhile, and a later scan succeeds', () => {
    const cluster = new PumpedCluster({ nodes: 5 });
    for (let i = 0; i < 50; i++) cluster.mustWrite('n1', `key ${i}`, 'v');
    for (const id of cluster.ids.slice(1)) cluster.hold(id, 'n1');
    const scan = cluster.scan('n1', 0, 100);
    const count = cluster.count('n1');
    cluster.pump();
    cluster.isolate('n1');
    assert.equal(scan.error?.code, 'quorum-unreachable');
    assert.equal(count.error?.code, 'quorum-unreachable');
    cluster.releaseAll();
    cluster.healAll();
    cluster.pump();
    assert.equal(cluster.mustScan('n1', 100).length, 50);
    cluster.finish();
  });
});
