/** A background job with a large backlog keeps to its share of `limits.requestsMax`, and still finishes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hintKey } from '../../../src/node/handoff/hint-keys.ts';
import { slotOf } from '../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { PumpedCluster, textOf } from '../../support/pumped-cluster.ts';
import { advanceUntil, deliverAll } from '../../support/pumped-faults.ts';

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
    peak = Math.max(peak, node.figures().requestsInFlight);
  };
  advanceUntil(cluster, isDone, 20_000);
  return peak;
}

function damage(cluster: PumpedCluster, id: string, storageKey: string): void {
  const { entries } = cluster.seat(id).storage;
  const bytes = new Uint8Array(entries.get(storageKey)!);
  bytes[bytes.length - 1]! ^= 4;
  entries.set(storageKey, bytes);
}

const holdsAll = (cluster: PumpedCluster, id: string, wanted: readonly string[]) => () =>
  wanted.every((key) => textOf(cluster.stored(id, key)) === 'value');

describe('requests in flight', () => {
  it('of row repair', () => {
    const cluster = new PumpedCluster({ limits });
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

  it('of hint repair', () => {
    const cluster = new PumpedCluster({ limits, nodes: 4 });
    const tagged = keys.map((key) => `{${cluster.keyOf('n1', 'n2', 'n3')}}${key}`);
    cluster.kill('n3');
    cluster.advance(500, 50);
    for (const key of tagged) cluster.mustWrite('n1', key, 'value');
    cluster.advance(500, 50);
    for (const key of tagged) damage(cluster, 'n4', hintKey('n3', rowKeyOf(key)));
    cluster.restart('n3');
    assert.equal(
      peakUntil(cluster, 'n4', () => cluster.node('n4').figures().hintBytes === 0),
      share,
    );
  });

  /** Returns keys of different slots that n1 leads. n2 has accepted a write of each, but no COMMIT. */
  function uncommittedAtFollower() {
    const cluster = new PumpedCluster({ limits, policy: 'PC/EC' });
    const led = keys.filter((key) => cluster.table.preferenceList(slotOf(key))[0] === 'n1');
    for (const key of led) cluster.mustWrite('n1', key, 'old');
    assert.ok(led.length > 2 * share);
    cluster.advance(500, 50);
    for (const other of ['n2', 'n3']) cluster.hold('n1', other);
    for (const key of led) cluster.write('n1', key, 'value');
    deliverAll(cluster, 'n1', 'n2');
    cluster.pump();
    return { cluster, led };
  }

  it('that finish the records of a dead leader', () => {
    const { cluster, led } = uncommittedAtFollower();
    cluster.kill('n1');
    assert.equal(peakUntil(cluster, 'n2', holdsAll(cluster, 'n2', led)), share);
  });

  it('that fetch superseded writes', () => {
    const { cluster, led } = uncommittedAtFollower();
    cluster.release('n1', 'n3');
    cluster.advance(20);
    cluster.cut('n1', 'n2');
    cluster.heal('n1', 'n2');
    cluster.release('n1', 'n2');
    cluster.pump();
    // Without n2's promise, the next records do not carry the writes.
    cluster.hold('n2', 'n1');
    for (const key of led) {
      // After a pause, a record goes to both followers.
      cluster.advanceClocks(25);
      cluster.mustWrite('n1', `{${key}}-neighbour`, 'x');
    }
    cluster.kill('n1');
    assert.equal(peakUntil(cluster, 'n2', holdsAll(cluster, 'n2', led)), share);
  });
});
