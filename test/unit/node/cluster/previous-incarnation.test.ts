/**
 * An acknowledgement from before a member's restart does not count for a write in flight: the member may have lost its
 * disk, and been rebuilt from replicas that do not hold the row yet.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { SLOPPY_QUORUMS, STRICT_QUORUMS } from '../../../support/leaderless-policies.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';

const options = { policy: STRICT_QUORUMS, timeoutMs: 30_000 };
const sloppy = { policy: SLOPPY_QUORUMS, timeoutMs: 30_000 };

function clusterOf(more: PumpedOptions = {}): PumpedCluster {
  return new PumpedCluster({
    partitionCount: 4,
    limits: { repairIntervalMs: 3_600_000, hintBytesMax: 1 },
    ...more,
  }).settled(600);
}

function wipe(cluster: PumpedCluster, id: string): void {
  cluster.kill(id);
  cluster.machine(id).storage.entries.clear();
}

/** Starts a write at n3, which cannot store it. n2 acknowledges it, and the row is still in flight to n1. */
function startWrite(cluster: PumpedCluster): ReturnType<PumpedCluster['write']> {
  cluster.machine('n3').storage.writeError = new CodedError('storage-full', 'fail', 'full');
  cluster.hold('n3', 'n1');
  const write = cluster.write('n3', 'k', 'v', sloppy);
  cluster.pump();
  assert.equal(textOf(cluster.stored('n2', 'k')), 'v');
  assert.equal(cluster.stored('n1', 'k'), undefined);
  assert.equal(write.isDone, false);
  return write;
}

/** n2 is wiped and rebuilt from n1 while n3 cannot reach it. Then the row reaches n1. Returns a later strict read. */
function readAfterUnnoticedRebuild(more: PumpedOptions = {}): string | undefined {
  const cluster = clusterOf(more);
  const write = startWrite(cluster);
  wipe(cluster, 'n2');
  cluster.cut('n2', 'n3');
  cluster.cut('n3', 'n2');
  cluster.restart('n2');
  cluster.advance(1300);
  assert.equal(cluster.stored('n1', 'k'), undefined);
  cluster.release('n3', 'n1');
  cluster.pump();
  assert.equal(write.error, undefined, write.error?.message);
  assert.equal(write.isDone, true, 'n1 and the previous incarnation of n2 form the quorum');
  assert.equal(cluster.stored('n2', 'k'), undefined, 'n2 was compared with n1 before the row arrived');
  cluster.healAll();
  cluster.pump();
  for (let i = 0; i < 50 && cluster.node('n2').status().past?.whole !== true; i++) cluster.advance(100);
  assert.equal(cluster.node('n2').status().past?.whole, true);
  cluster.machine('n3').storage.writeError = undefined;
  cluster.isolate('n1');
  cluster.pump();
  const read = cluster.read('n2', 'k', options);
  cluster.pump();
  assert.equal(read.error, undefined, read.error?.message);
  const text = textOf(read.value);
  cluster.finish();
  return text;
}

describe('a member that restarts', () => {
  test('is sent the row of a write in flight again, and counts only once it has stored it', () => {
    const cluster = clusterOf();
    const write = startWrite(cluster);
    wipe(cluster, 'n2');
    cluster.restart('n2');
    assert.equal(textOf(cluster.stored('n2', 'k')), 'v');
    assert.equal(write.isDone, false, 'only one disk holds the row');
    cluster.release('n3', 'n1');
    cluster.pump();
    assert.equal(write.isDone && write.error === undefined, true);
    cluster.finish();
  });

  test('makes the outcome of a write in flight unknown if it stays unreachable', () => {
    const cluster = clusterOf();
    const write = startWrite(cluster);
    wipe(cluster, 'n2');
    cluster.cut('n3', 'n2');
    cluster.restart('n2');
    cluster.drop('n3', 'n1');
    cluster.cut('n3', 'n1');
    cluster.advance(31_000);
    assert.equal(write.error?.outcome, 'unknown');
    cluster.healAll();
    cluster.advance(6000, 100);
    cluster.finish();
  });

  test('is fully ready only after a comparison that began when all replicas knew of its restart', async () => {
    assert.equal(readAfterUnnoticedRebuild(), 'v');
    const mutant = await nodesWithMutant('previous-incarnation-counted');
    assert.equal(readAfterUnnoticedRebuild(mutant), undefined, 'the mutant loses the acknowledged write');
  });

  test('is sent the hint again if it was the fallback node of a write in flight', () => {
    const cluster = clusterOf({ nodes: 4, limits: { repairIntervalMs: 3_600_000 } });
    const slot = slotOf('plum');
    const [a, b, c] = cluster.table.preferenceList(slot) as [string, string, string];
    const fallback = cluster.table.fallbacks(slot)[0]!;
    cluster.kill(c);
    cluster.pump();
    cluster.machine(a).storage.writeError = new CodedError('storage-full', 'fail', 'full');
    cluster.hold(a, b);
    const write = cluster.write(a, 'plum', 'blue', sloppy);
    cluster.pump();
    assert.equal(cluster.node(fallback).stats().hints, 1);
    wipe(cluster, fallback);
    cluster.restart(fallback);
    assert.equal(cluster.node(fallback).stats().hints, 1, 'the fallback node holds the hint again');
    assert.equal(write.isDone, false);
    cluster.release(a, b);
    cluster.pump();
    assert.equal(write.isDone && write.error === undefined, true);
    cluster.restart(c);
    cluster.finish();
  });
});
