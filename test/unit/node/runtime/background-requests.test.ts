/** A background job with a large backlog keeps to its share of `limits.requestsMax`, and still finishes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hintKey } from '../../../../src/node/leaderless/handoff/hint-keys.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

const limits = { requestsMax: 32 };
const share = limits.requestsMax / 16;
const keys = Array.from({ length: 24 }, (_, i) => `key ${i}`);

/** Returns the most requests that a node has in flight after a tick, until `isDone` holds. */
function peakUntil(cluster: PumpedCluster, id: string, isDone: () => boolean): number {
  const node = cluster.node(id);
  const tick = node.tick.bind(node);
  let peak = 0;
  node.tick = () => {
    tick();
    peak = Math.max(peak, node.stats().requestsInFlight);
  };
  advanceUntil(cluster, isDone, 20_000);
  return peak;
}

function damage(cluster: PumpedCluster, id: string, storageKey: string): void {
  const { entries } = cluster.machine(id).storage;
  const bytes = new Uint8Array(entries.get(storageKey)!);
  bytes[bytes.length - 1]! ^= 4;
  entries.set(storageKey, bytes);
}

describe('a background job keeps to its share of the requests in flight', () => {
  it('when it repairs damaged rows', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, limits });
    for (const key of keys) cluster.mustWrite('n1', key, 'value');
    cluster.advance(10_000, 100);
    for (const key of keys) damage(cluster, 'n1', rowKeyOf(key));
    // The reads find the damage, but cannot repair it.
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    for (const key of keys) cluster.read('n1', key, { timeoutMs: 10 });
    cluster.pump();
    cluster.kill('n2');
    cluster.kill('n3');
    cluster.advance(100);
    cluster.releaseAll();
    cluster.restart('n2');
    cluster.restart('n3');
    const isRepaired = (key: string) =>
      Buffer.compare(cluster.stored('n1', key)!, cluster.stored('n2', key)!) === 0;
    assert.equal(
      peakUntil(cluster, 'n1', () => keys.every(isRepaired)),
      share,
    );
  });

  it('when it repairs damaged hints', () => {
    const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS, limits, nodes: 4 });
    const tagged = keys.map((key) => `{${cluster.keyOf('n1', 'n2', 'n3')}}${key}`);
    cluster.kill('n3');
    cluster.advance(500, 50);
    for (const key of tagged) cluster.mustWrite('n1', key, 'value');
    cluster.advance(500, 50);
    for (const key of tagged) damage(cluster, 'n4', hintKey('n3', rowKeyOf(key)));
    cluster.restart('n3');
    assert.equal(
      peakUntil(cluster, 'n4', () => cluster.node('n4').stats().hintBytes === 0),
      share,
    );
  });
});
