/**
 * Cluster metadata, which is replicated like policies (`policies.test.ts`). These tests cover what is specific to it,
 * and that the later of two concurrent changes wins on all nodes.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import type { CodedError } from '../../../../src/base/errors.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const ids = ['n1', 'n2', 'n3'];
const fast = { r: 1, w: 1, strict: false };

function set(
  cluster: PumpedCluster,
  id: string,
  entries: Record<string, string | undefined>,
): CodedError | undefined {
  const lines = Object.entries(entries).map(([name, value]): [string, Uint8Array | undefined] => [
    name,
    value === undefined ? undefined : bytesOf(value),
  ]);
  const results: (CodedError | undefined)[] = [];
  cluster.node(id).setMetadata(new Map(lines), (error) => results.push(error));
  cluster.pump();
  assert.equal(results.length, 1);
  return results[0];
}

function assertOnAllNodes(cluster: PumpedCluster, expected: readonly string[]): void {
  for (const id of ids) {
    const entries = [...cluster.node(id).metadata].map(([name, value]) => `${name} ${byteString(value)}`);
    assert.deepEqual(entries, expected, id);
  }
}

describe('cluster metadata', () => {
  test('reaches all nodes, including one that was isolated, and survives a restart of all', () => {
    const cluster = new PumpedCluster();
    assert.equal(set(cluster, 'n2', { b: '1', a: '2' }), undefined);
    assertOnAllNodes(cluster, ['b 1', 'a 2']);
    cluster.isolate('n3');
    cluster.advance(2000, 100);
    set(cluster, 'n1', { a: undefined, c: '3' });
    assert.equal(cluster.node('n3').metadata.size, 2);
    cluster.healAll();
    cluster.advance(5000, 100);
    assertOnAllNodes(cluster, ['b 1', 'c 3']);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) cluster.restart(id);
    cluster.advance(100, 100);
    assertOnAllNodes(cluster, ['b 1', 'c 3']);
    cluster.finish();
  });

  test('converges to the later of two changes across a network partition', () => {
    for (const later of ['written', 'dropped']) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', { a: '1', b: '1' });
      cluster.isolate('n3');
      cluster.advance(2000, 100);
      const change = {
        written: () => set(cluster, 'n3', { a: '2' }),
        dropped: () => set(cluster, 'n1', { a: undefined }),
      };
      change[later === 'written' ? 'dropped' : 'written']();
      cluster.advance(100, 100);
      change[later === 'written' ? 'written' : 'dropped']();
      cluster.healAll();
      cluster.advance(5000, 100);
      assertOnAllNodes(cluster, later === 'written' ? ['b 1', 'a 2'] : ['b 1']);
      cluster.finish();
    }
  });

  test('does not count as policies, and deleted entries do not use up its limit', () => {
    const cluster = new PumpedCluster();
    const fingerprint = cluster.node('n1').status().policies?.fingerprint;
    for (let round = 0; round < 15; round++) {
      const names = Array.from({ length: 100 }, (_, at) => `a${round}-${at}`);
      for (const value of ['1', undefined]) {
        const entries = Object.fromEntries(names.map((name) => [name, value]));
        assert.equal(set(cluster, 'n1', entries), undefined, `${round}`);
      }
    }
    assertOnAllNodes(cluster, []);
    const status = cluster.node('n2').status().policies!;
    assert.deepEqual([status.atRunTime, status.changedAt], [0, 0]);
    assert.notEqual(status.fingerprint, fingerprint, 'the fingerprint covers the metadata');
    assert.equal(cluster.node('n1').policies().length, 1);
    cluster.node('n1').setPolicy('\xff{note}a', fast, (error) => assert.equal(error?.code, 'invalid'));
    const tooLarge = set(cluster, 'n1', { a: 'x'.repeat(5 * 1024 * 1024) });
    assert.equal(tooLarge?.code, 'invalid');
    assert.match(tooLarge.message, /the limit is 4194304; nothing was changed$/);
    cluster.finish();
  });

  test('can be overwritten and deleted at the limit of entries', () => {
    const cluster = new PumpedCluster();
    const all = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`a${at}`, '1']));
    assert.equal(set(cluster, 'n1', all), undefined);
    assert.match(set(cluster, 'n1', { b: '1' })?.message ?? '', /the limit is 1000 cluster metadata entries/);
    assert.equal(set(cluster, 'n2', { a7: '2' }), undefined);
    const none = Object.fromEntries(Object.keys(all).map((name) => [name, undefined]));
    assert.equal(set(cluster, 'n3', none), undefined);
    assertOnAllNodes(cluster, []);
    cluster.finish();
  });
});
