/** Concurrent leaderless reads with R=2 share one message to each peer, and fall back to quorum reads of their own. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { REQUEST_DEFAULTS } from '../../../src/node/api/api.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../support/leaderless-policies.ts';
import { PumpedCluster, type PumpedOptions, textBody, textOf } from '../../support/pumped-cluster.ts';

/** Returns a cluster with the value `old` under three keys, which n1 reads together with n2. */
function clusterWithKeys(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, ...options });
  const tag = cluster.keyOf('n1', 'n2');
  const keys = ['a', 'b', 'c'].map((name) => `{${tag}}${name}`);
  for (const key of keys) cluster.mustWrite('n1', key, 'old');
  cluster.advance(20);
  cluster.trace.length = 0;
  return { cluster, keys, absent: `{${tag}}absent` };
}

function valuesOf(reads: readonly { isDone: boolean; error: unknown; value: unknown }[]) {
  return reads.map(({ isDone, error, value }) => (isDone ? (error ?? textOf(value)) : 'waiting'));
}

describe('batched reads', () => {
  for (const policy of [SLOPPY_QUORUMS, STRICT_QUORUMS]) {
    test(`${policy.strict ? 'strict' : 'sloppy'}: one message and one reply serve all reads after the first`, () => {
      const { cluster, keys, absent } = clusterWithKeys({ policy });
      const reads = [...keys, absent].map((key) => cluster.read('n1', key));
      assert.equal(cluster.node('n1').stats().requestsInFlight, 4);
      cluster.pump();
      assert.deepEqual(valuesOf(reads), ['old', 'old', 'old', undefined]);
      assert.deepEqual(cluster.trace, [
        'n1>n2 read',
        'n1>n2 read-batch',
        'n2>n1 readEqual',
        'n2>n1 read-batch-reply',
      ]);
      cluster.finish();
    });
  }

  test('a read returns the newer row of its peer, also if the local replica has none', () => {
    const { cluster, keys, absent } = clusterWithKeys();
    cluster.hold('n3', 'n1');
    cluster.mustWrite('n3', keys[2]!, 'new');
    cluster.mustWrite('n3', absent, 'created');
    const reads = [...keys, absent].map((key) => cluster.read('n1', key));
    cluster.pump();
    assert.deepEqual(valuesOf(reads), ['old', 'old', 'new', 'created']);
    cluster.finish();
  });

  test('the reads go to another replica if the peer dies', () => {
    const { cluster, keys } = clusterWithKeys();
    cluster.hold('n1', 'n2');
    const reads = keys.map((key) => cluster.read('n1', key));
    cluster.pump();
    cluster.kill('n2');
    cluster.pump();
    assert.deepEqual(valuesOf(reads), ['old', 'old', 'old']);
    cluster.restart('n2');
    cluster.finish();
  });

  test('a slow peer causes hedges within their budget, and its late reply answers the others', () => {
    const { cluster, keys } = clusterWithKeys({ limits: { hedgeShareMax: 0.4 } });
    cluster.hold('n2', 'n1');
    const reads = keys.map((key) => cluster.read('n1', key));
    cluster.advance(20);
    assert.deepEqual(valuesOf(reads), ['old', 'old', 'waiting']);
    assert.equal(cluster.node('n1').stats().hedges, 2);
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.deepEqual(valuesOf(reads), ['old', 'old', 'old']);
    cluster.finish();
  });

  test('each read keeps its deadline', () => {
    const { cluster, keys } = clusterWithKeys({ limits: { hedgeShareMax: 0 } });
    cluster.hold('n2', 'n1');
    const reads = keys.map((key, at) => cluster.read('n1', key, { timeoutMs: at === 1 ? 50 : 200 }));
    cluster.advance(60);
    assert.deepEqual(
      reads.map(({ error }) => error?.code),
      [undefined, 'deadline-exceeded', undefined],
    );
    cluster.release('n2', 'n1');
    cluster.pump();
    assert.equal(textOf(reads[2]!.value), 'old');
    cluster.finish();
  });

  test('a large number of reads is split', () => {
    const { cluster, absent } = clusterWithKeys();
    const reads = Array.from({ length: 600 }, (_, at) => cluster.read('n1', absent + at));
    cluster.pump();
    assert.deepEqual(new Set(valuesOf(reads)), new Set([undefined]));
    assert.equal(cluster.trace.filter((line) => line === 'n1>n2 read-batch').length, 3);
    cluster.finish();
  });
});

test('a read does not share one that began while the previous iteration was ending', () => {
  const { cluster, keys } = clusterWithKeys();
  const key = keys[0]!;
  cluster.hold('n2', 'n1');
  cluster.hold('n3', 'n1');
  // The write completes when the iteration's batch is stored, and its pipeline then starts a read.
  const write = cluster.call<never>('write', () => cluster.read('n1', key));
  const local = { ...REQUEST_DEFAULTS, policy: { r: 1, w: 1, strict: false } };
  cluster.node('n1').write(keys[1]!, textBody('x'), local, write.done);
  cluster.pump();
  assert.ok(cluster.trace.some((line) => line.startsWith('n1>n2 read')));
  cluster.mustWrite('n3', key, 'new');
  const later = cluster.read('n1', key);
  cluster.release('n2', 'n1');
  cluster.pump();
  assert.equal(textOf(later.value), 'new');
  cluster.finish();
});
