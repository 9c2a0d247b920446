/**
 * FLUSHALL when prefixes have their own policies. Its quorum must suit the strictest of them, or a later linearizable
 * read could return flushed data.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Policies } from '../../../../src/node/cluster/policies/policies.ts';
import { type Policy, PolicyTable } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { policyEntries } from '../../../support/cluster-state.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { outcomeOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const fast: Policy = { r: 1, w: 1, strict: false };
const strict: Policy = { r: 2, w: 2, strict: true };
const all: Policy = { r: 1, w: 3, strict: true };

function keyOf(cluster: PumpedCluster, prefix: string, ...first: readonly string[]): string {
  for (let i = 0; i < 10_000; i++) {
    const list = cluster.table.preferenceList(slotOf(`${prefix}${i}`));
    if (first.every((id, at) => list[at] === id)) return `${prefix}${i}`;
  }
  throw new Error('no such key');
}

describe('FLUSHALL with per-prefix policies', () => {
  test('is not followed by a strict read of the old value', () => {
    const cluster = new PumpedCluster({ policy: fast, rules: [{ prefix: 'money:', policy: strict }] });
    const key = keyOf(cluster, 'money:', 'n2', 'n3');
    cluster.mustWrite('n1', key, 'old');
    const flush = cluster.flush('n1');
    cluster.endIterations();
    // The request for the clocks arrives, but the flush mark does not.
    for (const peer of ['n2', 'n3']) {
      cluster.deliver('n1', peer);
      cluster.hold('n1', peer);
    }
    cluster.pump();
    const read = cluster.read('n2', key);
    assert.equal(outcomeOf(cluster, read), 'ok');
    assert.ok(
      !flush.isDone || flush.error !== undefined || read.value === undefined,
      'a flushed value was read',
    );
    cluster.releaseAll();
    assert.equal(outcomeOf(cluster, flush), 'ok');
    for (const id of ['n1', 'n2', 'n3']) assert.equal(cluster.mustRead(id, key), undefined);
    cluster.finish();
  });

  test("at a node with a slow clock covers a write that was acknowledged under a prefix's smaller quorum", () => {
    const cluster = new PumpedCluster({ policy: all, rules: [{ prefix: 'money:', policy: strict }] });
    for (const id of ['n2', 'n3']) cluster.machine(id).clock.wallMs += 400;
    const key = keyOf(cluster, 'money:', 'n2', 'n3');
    elect(cluster, 'n2', key);
    cluster.hold('n2', 'n1');
    const write = cluster.write('n2', key, 'old');
    cluster.pump();
    assert.deepEqual([write.isDone, write.error], [true, undefined]);
    const flush = cluster.flush('n1');
    cluster.pump();
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual([flush.isDone, flush.error], [true, undefined]);
    assert.equal(cluster.mustRead('n3', key), undefined);
    cluster.finish();
  });

  test('covers a write that only an unreachable member with a faster clock holds', () => {
    const cluster = new PumpedCluster({ policy: fast });
    cluster.machine('n2').clock.wallMs += 400;
    cluster.isolate('n2');
    const key = keyOf(cluster, 'k', 'n2');
    cluster.mustWrite('n2', key, 'old');
    assert.equal(outcomeOf(cluster, cluster.flush('n1', { timeoutMs: 200 })), 'ok');
    cluster.healAll();
    cluster.advance(2000, 100);
    for (const id of cluster.ids) assert.equal(cluster.mustRead(id, key), undefined);
    cluster.finish();
  });

  test('derives its quorum from the current policies, and weaker ones do not lower it', () => {
    const configured = new PolicyTable(fast, [], 3);
    const policies = new Policies(configured);
    assert.deepEqual([policies.flushW, policies.flushWLeast], [1, 1]);
    policies.use(policyEntries(configured, [{ prefix: 'a', policy: strict }]));
    assert.deepEqual([policies.flushW, policies.flushWLeast], [2, 1]);
    policies.use(policyEntries(configured, [{ prefix: '', policy: all }]));
    assert.deepEqual([policies.flushW, policies.flushWLeast], [3, 3]);
    const both = [
      { prefix: '', policy: all },
      { prefix: 'a', policy: strict },
      { prefix: 'b', policy: fast },
    ];
    policies.use(policyEntries(configured, both));
    assert.deepEqual(
      [policies.flushW, policies.flushWLeast],
      [3, 2],
      'prefix b has no guarantee that a flush could break',
    );
  });
});
