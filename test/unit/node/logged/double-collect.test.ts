/** Interleavings of a read across groups with writes, expiry and flushes. It must return a state that has existed. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { slotOf, WIDE_KEY, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { elect, leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** Returns two keys that n1 does not store and that have different leaders, and a client of a third node. */
function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ updates: OPERATIONS, nodes: 5, ...options });
  const at = (id: string) => new PumpedClient(cluster, id);
  const keys = Array.from({ length: 40 }, (_, index) => `key${index}`);
  for (const client of cluster.ids.map(at)) for (const key of keys) client.askAndWait(`SET ${key} old`);
  cluster.advance(100);
  const remote = keys.filter((key) => !cluster.node('n1').table.isReplica(slotOf(key), 'n1'));
  const a = remote[0]!;
  const leaderA = leaderOf(cluster, a)!;
  const b = remote.find((key) => leaderOf(cluster, key) !== leaderA)!;
  const leaderB = leaderOf(cluster, b)!;
  const other = at(cluster.ids.find((id) => !['n1', leaderA, leaderB].includes(id))!);
  return { cluster, origin: at('n1'), other, a, b, leaderA, leaderB };
}

/** Returns the reply to a read whose first collect reads `a` before two writes, and `b` after them. */
function readAroundWrites(options?: PumpedOptions): string {
  const { cluster, origin, other, a, b, leaderB } = begin(options);
  origin.askAndWait(['MGET', a, b]);
  cluster.hold('n1', leaderB);
  const answer = origin.send(['MGET', a, b]);
  cluster.pump();
  for (const key of [a, b]) assert.equal(other.ask(['SET', key, 'new']), '+OK|');
  cluster.releaseAll();
  cluster.advance(20);
  return shown(answer);
}

it('a read that sees a write also sees the one before it', async () => {
  assert.equal(readAroundWrites(), '*2|$3|new|$3|new|');
  assert.equal(readAroundWrites(await nodesWithMutant('changed-slot-read-once')), '*2|$3|old|$3|new|');
});

it('a key whose expiry is removed during the first collect is not missing', () => {
  const { cluster, origin, other, a, b, leaderB } = begin();
  other.askAndWait(`SET ${a} old PX 100`);
  origin.askAndWait(['MGET', a, b]);
  cluster.hold('n1', leaderB);
  const answer = origin.send(['MGET', a, b]);
  cluster.pump();
  assert.equal(other.ask(['PERSIST', a]), ':1|');
  cluster.advance(120);
  cluster.releaseAll();
  cluster.advance(20);
  assert.equal(origin.askAndWait(['GET', a]), '$3|old|');
  assert.equal(shown(answer), '*2|$3|old|$3|old|');
});

it('a key whose expiry is removed during the second collect is not missing', () => {
  const { cluster, origin, other, a, b, leaderA, leaderB } = begin();
  other.askAndWait(`SET ${a} old PX 100`);
  cluster.hold('n1', leaderA);
  const answer = origin.send(['MGET', a, b]);
  cluster.pump();
  cluster.releaseAll();
  cluster.hold('n1', leaderB);
  cluster.pump();
  assert.equal(other.ask(['PERSIST', a]), ':1|');
  cluster.advance(120);
  cluster.releaseAll();
  cluster.advance(20);
  assert.equal(shown(answer), '*2|$3|old|$3|old|');
});

it('a key that is absent before a write and after a flush does not count as unchanged', () => {
  const { cluster, origin, other, a, b, leaderA, leaderB } = begin();
  // A flush borrows all partitions, so its leader must not be behind the links that are held.
  elect(cluster, cluster.table.preferenceList(WIDE_SLOT).find((id) => id !== 'n1')!, WIDE_KEY);
  assert.equal(other.askAndWait('FLUSHALL'), '+OK|');
  cluster.advance(300, 50);
  cluster.hold('n1', leaderB);
  const answer = origin.send(['MGET', a, b]);
  cluster.pump();
  // The first collect has found no `a`. From now on, `b` exists only together with `a`.
  for (const key of [a, b]) assert.equal(other.ask(['SET', key, 'new']), '+OK|');
  cluster.releaseAll();
  cluster.hold('n1', leaderA);
  cluster.pump();
  // Both collects have found `b`, and the second is still to read `a`.
  assert.equal(other.askAndWait('FLUSHALL'), '+OK|');
  cluster.releaseAll();
  cluster.advance(20);
  assert.notEqual(shown(answer), '*2|$-1|$3|new|');
});
