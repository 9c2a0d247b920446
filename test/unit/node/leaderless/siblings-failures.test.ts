/**
 * Siblings on full, lost and damaged disks. A write that a later one includes is not reported as failed, and a node
 * stops using an actor whose writes its disk may have lost.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { Versions } from '../../../../src/node/api/api.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, textBody } from '../../../support/pumped-cluster.ts';

const policy: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
const one: Policy = { ...policy, r: 1, w: 1 };
const key = 'cart';

interface Result {
  error: CodedError | undefined;
  answered: boolean;
}

function begin(
  cluster: PumpedCluster,
  id: string,
  value: string,
  context?: Uint8Array,
  requestPolicy = policy,
): Result {
  const result: Result = { error: undefined, answered: false };
  const options = context === undefined ? { policy: requestPolicy } : { policy: requestPolicy, context };
  cluster.node(id).write(key, textBody(value), options, (error) => {
    result.answered = true;
    result.error = error;
  });
  return result;
}

function put(
  cluster: PumpedCluster,
  id: string,
  value: string,
  context?: Uint8Array,
  requestPolicy = policy,
): void {
  const result = begin(cluster, id, value, context, requestPolicy);
  cluster.pump();
  assert.deepEqual(result, { error: undefined, answered: true }, value);
}

function versions(cluster: PumpedCluster, id: string, requestPolicy: Policy = policy): Versions {
  let read: Versions | undefined;
  cluster.node(id).readVersions(key, { policy: requestPolicy }, (error, found) => {
    assert.equal(error, undefined);
    read = found;
  });
  cluster.pump();
  assert.ok(read, 'the read is answered');
  return read;
}

function values(cluster: PumpedCluster, id: string, requestPolicy: Policy = policy): string[] {
  return versions(cluster, id, requestPolicy)
    .versions.map(({ value }) => byteString(value))
    .sort();
}

/** Returns the actors in the vector of a node's stored row. */
function actors(cluster: PumpedCluster, id: string): number[] {
  return versionsOfRow(cluster.stored(id, key)).vector.map(({ actor }) => actor);
}

describe('siblings on a full disk', () => {
  const full = (): CodedError => new CodedError('storage-full', 'fail', 'the disk is full');

  test('a write whose batch was rejected is unknown if a later write includes it', () => {
    const cluster = new PumpedCluster({});
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    const first = begin(cluster, 'n1', 'first');
    cluster.endIteration('n1');
    // The first write is in flight to the disk, and the second builds on its row.
    const second = begin(cluster, 'n1', 'second');
    storage.complete(full());
    cluster.endIteration('n1');
    storage.complete();
    storage.automatic = true;
    cluster.pump();
    assert.equal(first.error?.outcome, 'unknown');
    assert.deepEqual(second, { error: undefined, answered: true });
    assert.deepEqual(values(cluster, 'n2'), ['first', 'second']);
    cluster.finish();
  });

  test('a write whose batch was rejected fails if no later write includes it', () => {
    const cluster = new PumpedCluster({});
    const { storage } = cluster.machine('n1');
    storage.automatic = false;
    const first = begin(cluster, 'n1', 'first');
    cluster.endIteration('n1');
    storage.complete(full());
    storage.automatic = true;
    cluster.pump();
    assert.equal(first.error?.outcome, 'fail');
    put(cluster, 'n1', 'second');
    assert.deepEqual(values(cluster, 'n2'), ['second']);
    cluster.finish();
  });
});

describe('siblings on a disk that may have lost writes', () => {
  test('a node keeps its actor if it restarts while all members are live', () => {
    const cluster = new PumpedCluster({});
    put(cluster, 'n1', 'a');
    cluster.advance(500);
    cluster.kill('n1');
    cluster.pump();
    cluster.restart('n1');
    cluster.advance(3500);
    put(cluster, 'n1', 'b');
    assert.equal(actors(cluster, 'n1').length, 1);
    assert.deepEqual(values(cluster, 'n2'), ['a', 'b']);
  });

  test('a node that starts while a member is down uses one temporary actor until that member returns', () => {
    const cluster = new PumpedCluster({});
    put(cluster, 'n1', 'a');
    cluster.advance(500);
    cluster.kill('n3');
    cluster.kill('n1');
    cluster.pump();
    cluster.restart('n1');
    cluster.advance(3500);
    put(cluster, 'n1', 'b');
    put(cluster, 'n1', 'c');
    assert.equal(actors(cluster, 'n1').length, 2, 'its own actor and a temporary one');
    cluster.restart('n3');
    cluster.advance(3500);
    put(cluster, 'n1', 'd');
    assert.equal(actors(cluster, 'n1').length, 2, 'it uses its own actor again');
    assert.deepEqual(values(cluster, 'n2', { ...policy, r: 3 }), ['a', 'b', 'c', 'd']);
  });

  test('a node uses a temporary actor after a damaged row was replaced, and hides no value', () => {
    const cluster = new PumpedCluster({ nodes: 4, policy: one });
    const rowKey = rowKeyOf(key);
    const [owner, ...others] = cluster.table.preferenceList(slotOf(key)) as [string, ...string[]];
    put(cluster, owner, 'known', undefined, one);
    cluster.advance(500);
    const { storage } = cluster.machine(owner);
    const actorsBefore = actors(cluster, owner).length;
    const row = storage.entries.get(rowKey)!.slice();
    row[row.length - 1]! ^= 1;
    storage.entries.set(rowKey, row);
    assert.deepEqual(values(cluster, others[0]!, { ...policy, r: 2 }), ['known']);
    // A read detects the damage, and the row is replaced once no write can be in flight.
    versions(cluster, owner, { ...policy, r: 2 });
    cluster.advance(5000);
    assert.deepEqual(values(cluster, owner, one), ['known']);
    put(cluster, owner, 'later', undefined, one);
    cluster.advance(100);
    assert.equal(actors(cluster, owner).length, actorsBefore + 1);
    assert.deepEqual(values(cluster, others[1]!, one), ['known', 'later']);
  });

  test('a value is sent only once it is locally durable, or the next write after a crash would hide it', async () => {
    for (const mutant of [undefined, 'sibling-sent-early']) {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      cluster.machine('n1').storage.automatic = false;
      const first = begin(cluster, 'n1', 'first');
      cluster.pump();
      assert.equal(first.answered, mutant !== undefined);
      assert.equal(cluster.stored('n2', key) === undefined, mutant === undefined);
      cluster.kill('n1');
      cluster.pump();
      cluster.restart('n1');
      put(cluster, 'n1', 'second');
      assert.deepEqual(
        values(cluster, 'n2', { ...policy, r: 3 }),
        ['second'],
        'only the second value is left, even if the first was acknowledged',
      );
    }
  });

  test('a replica that has lost rows leaves the write to another replica', async () => {
    for (const mutant of [undefined, 'sibling-written-after-data-loss']) {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      put(cluster, 'n2', 'a');
      put(cluster, 'n3', 'b');
      cluster.advance(500);
      cluster.kill('n1');
      cluster.pump();
      cluster.restart('n1', 'its log is torn');
      put(cluster, 'n1', 'c');
      assert.equal(actors(cluster, 'n2').length, mutant === undefined ? 2 : 3);
      assert.deepEqual(values(cluster, 'n2'), ['a', 'b', 'c']);
    }
  });
});
