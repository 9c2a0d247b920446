/**
 * A stopping node keeps serving until its peers have acknowledged its shutdown, and a starting node gets requests only
 * once it can reply.
 */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { replyOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

it('a shutdown counts as acknowledged only after the requests that were sent before it have arrived', () => {
  const cluster = new PumpedCluster({ policy: { r: 2, w: 2, strict: true } }).settled(600);
  const key = cluster.keyOf('n1');
  cluster.hold('n2', 'n1');
  const call = cluster.write('n2', key, 'v');
  cluster.pump();
  const node = cluster.node('n1');
  node.stop();
  cluster.pump();
  assert.equal(node.isShutdownAcknowledged, false, 'a request from n2 is still in flight');
  cluster.releaseAll();
  cluster.pump();
  assert.equal(node.isShutdownAcknowledged, true);
  cluster.advance(100);
  assert.notEqual(call.error?.outcome, 'unknown');
  cluster.kill('n1');
  cluster.pump();
  assert.equal(call.isDone, true);
  assert.notEqual(call.error?.outcome, 'unknown');
  cluster.finish();
});

it('a stopping leader leaves an unread update to the next leader, and does not run it too', () => {
  const cluster = new PumpedCluster();
  elect(cluster, 'n1', 'count');
  cluster.hold('n2', 'n1');
  const call = cluster.update('n2', 'count', 'incr');
  cluster.pump();
  cluster.node('n1').stop();
  cluster.advance(50);
  assert.deepEqual([call.error, call.reply], [undefined, 1]);
  cluster.releaseAll();
  assert.equal(cluster.mustRead('n3', 'count'), '1');
  cluster.kill('n1');
  cluster.finish();
});

it('a leaderless update that was sent to a stopping node waits for its reply, even on an old connection', () => {
  const cluster = new PumpedCluster({ policy: SLOPPY_QUORUMS }).settled(5000, 50);
  cluster.hold('n2', 'n1');
  const call = cluster.update('n2', cluster.keyOf('n1'), 'incr');
  cluster.pump();
  cluster.node('n1').stop();
  cluster.advance(50);
  assert.equal(call.isDone, false);
  cluster.releaseAll();
  cluster.pump();
  assert.deepEqual([call.error, call.reply], [undefined, 1]);
  cluster.kill('n1');
  cluster.finish();
});

it('a restarted node is sent no request until it has a connection to reply on', () => {
  const cluster = new PumpedCluster();
  cluster.disableDetours();
  cluster.advance(600);
  cluster.kill('n1');
  cluster.cut('n1', 'n2');
  cluster.restart('n1');
  const call = cluster.update('n2', cluster.keyOf('n1', 'n2'), 'incr');
  assert.equal(replyOf(cluster, call), 1);
  cluster.heal('n1', 'n2');
  cluster.advance(600);
  cluster.finish();
});
