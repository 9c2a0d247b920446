/** The policy handler under faults: a disk that is briefly full or hangs, and a clock that went back. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { TimestampOffset } from '../../../../src/causality/timestamp-offset.ts';
import type { PolicyChange } from '../../../../src/node/api/api.ts';
import { policiesKey } from '../../../../src/node/cluster/policies/policy-store.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const fast: Policy = { r: 1, w: 1, strict: false };
const strict: Policy = { r: 1, w: 1, strict: true };

interface Result {
  error: CodedError | undefined;
  change: PolicyChange | undefined;
}

function setPolicy(cluster: PumpedCluster, id: string, prefix: string, policy: Policy | undefined): Result {
  const result: Result = { error: undefined, change: undefined };
  cluster.node(id).setPolicy(prefix, policy, (error, change) => {
    result.error = error;
    result.change = change;
  });
  return result;
}

describe('a policy change', () => {
  test('whose write batch failed is not reported as failed if a later batch stores it', () => {
    const cluster = new PumpedCluster({ nodes: 1, storageAutomatic: false });
    const { storage } = cluster.machine('n1');
    const first = setPolicy(cluster, 'n1', 'a', strict);
    cluster.pump();
    const second = setPolicy(cluster, 'n1', 'b', strict);
    cluster.pump();
    storage.complete(new CodedError('storage-full', 'fail', 'no space'));
    cluster.pump();
    storage.complete();
    cluster.pump();
    assert.ok(second.change !== undefined);
    const isInForce = cluster.node('n1').policyOf('a').strict;
    assert.equal(first.error?.code, 'storage-full');
    assert.ok(!isInForce || first.error.outcome === 'unknown', `${isInForce} ${first.error.outcome}`);
    const third = setPolicy(cluster, 'n1', 'c', strict);
    cluster.pump();
    storage.complete(new CodedError('storage-full', 'fail', 'no space'));
    cluster.pump();
    assert.equal(third.error?.outcome, 'fail', 'no later batch carries this change');
    storage.automatic = true;
    cluster.finish();
  });

  test('is refused if its timestamp would be too far ahead for other nodes to accept', (t) => {
    const cluster = new PumpedCluster();
    cluster.isolate('n1');
    cluster.advance(6000, 100);
    const { clock } = cluster.machine('n1');
    clock.wallMs += 3_600_000;
    const ahead = setPolicy(cluster, 'n1', 'a', fast);
    cluster.pump();
    assert.deepEqual(ahead.change, { acknowledged: ['n1'], missed: ['n2', 'n3'] });
    clock.wallMs -= 3_600_000;
    // A raised offset would end the refusals.
    t.mock.method(TimestampOffset.prototype, 'raise', () => false);
    cluster.healAll();
    cluster.advance(6000, 100);
    const later = setPolicy(cluster, 'n1', 'a', strict);
    cluster.pump();
    assert.equal(later.change, undefined);
    assert.equal(later.error?.code, 'clock-offset');
    assert.match(later.error.message, /nothing was changed/);
    cluster.finish();
  });

  test('that is repeatedly sent to a node whose disk hangs is written only once', () => {
    const cluster = new PumpedCluster();
    cluster.isolate('n2');
    cluster.advance(6000, 100);
    setPolicy(cluster, 'n1', 'a', strict);
    cluster.pump();
    const { storage } = cluster.machine('n2');
    storage.automatic = false;
    cluster.healAll();
    cluster.advance(30_000, 200);
    assert.equal(cluster.node('n2').policyOf('a').strict, true, 'a hung disk keeps no old policy in use');
    let writes = 0;
    for (let batches = 0; storage.pending.length > 0 && batches < 100; batches++) {
      writes += storage.pending[0]!.batch.filter(({ key }) => key === policiesKey).length;
      storage.complete();
      cluster.pump();
    }
    assert.equal(writes, 1);
    storage.automatic = true;
    cluster.finish();
  });

  test('is not reported as acknowledged by nodes that hold a later change', () => {
    const cluster = new PumpedCluster();
    cluster.isolate('n3');
    cluster.advance(6000, 100);
    for (const id of ['n1', 'n2']) cluster.machine(id).clock.wallMs += 400;
    setPolicy(cluster, 'n1', 'a', strict);
    cluster.pump();
    // The comparison of fingerprints is still in flight when n3, whose clock is slow, accepts a change.
    for (const peer of ['n1', 'n2']) cluster.hold(peer, 'n3');
    cluster.healAll();
    cluster.advance(200, 20);
    const superseded = setPolicy(cluster, 'n3', 'a', fast);
    cluster.releaseAll();
    cluster.advance(2500, 100);
    for (const id of ['n1', 'n2', 'n3']) assert.equal(cluster.node(id).policyOf('a').strict, true, id);
    assert.deepEqual(superseded.change, { acknowledged: ['n3'], missed: ['n1', 'n2'] });
    for (const id of ['n1', 'n2']) cluster.machine(id).clock.wallMs -= 400;
    cluster.finish();
  });
});
