/**
 * A starting node asks each member for its disk record. If the request or the reply is lost, it sends that member no
 * acknowledgement until a retry succeeds. Otherwise an intact disk could appear to lack a write that it has just
 * acknowledged.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ByteString } from '../../../../src/base/bytes.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';
import { outcomeOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const all = { policy: { r: 1, w: 3, strict: false, leaderless: true }, timeoutMs: 30_000 };

class DiskCheckCluster extends PumpedCluster {
  constructor(options: PumpedOptions = {}) {
    super({ partitionCount: 16, limits: { repairIntervalMs: 60_000 }, ...options });
    this.advance(600);
    this.mustWrite('n2', 'k', 'old', all);
    this.advance(1500);
  }

  /** Restarts n1. It completes the handshake with n3, but the next frames from `from` to `to` are lost. */
  restartWithLostFrames(from: string, to: string): void {
    this.kill('n1');
    this.hold(from, to);
    this.hold(to, from);
    this.restart('n1');
    this.deliver(from, to);
    this.release(to, from);
    this.advance(20);
    this.drop(from, to);
    this.release(from, to);
  }

  get unanswered(): number {
    return this.node('n1').status().past!.unheard;
  }

  get losses(): number {
    return this.machine('n1').events.filter((event) => event === 'disk-lost-rows').length;
  }
}

describe('a member that has not answered the disk check', () => {
  for (const [message, from, to] of [
    ['request', 'n1', 'n3'],
    ['reply', 'n3', 'n1'],
  ] as const) {
    test(`gets no acknowledgement until it has answered, if the first ${message} was lost`, () => {
      const cluster = new DiskCheckCluster();
      cluster.restartWithLostFrames(from, to);
      const write = cluster.write('n3', 'k', 'new', all);
      cluster.pump();
      assert.equal(textOf(cluster.stored('n1', 'k')), 'new');
      assert.deepEqual([write.isDone, cluster.unanswered], [false, 1]);
      // The request is retried after 200 ms.
      cluster.advance(300);
      assert.deepEqual([write.isDone, write.error, cluster.unanswered], [true, undefined, 0]);
      cluster.advance(3000);
      assert.equal(cluster.losses, 0);
      cluster.finish();
    });
  }

  test('has its log entries ignored until it has answered', () => {
    const cluster = new DiskCheckCluster();
    elect(cluster, 'n3', 'k');
    cluster.restartWithLostFrames('n3', 'n1');
    const write = cluster.write('n3', 'k', 'new', { policy: { r: 1, w: 3, strict: true } });
    cluster.pump();
    assert.deepEqual([write.isDone, textOf(cluster.stored('n1', 'k'))], [false, 'old']);
    assert.equal(outcomeOf(cluster, write), 'ok');
    assert.deepEqual([textOf(cluster.stored('n1', 'k')), cluster.unanswered, cluster.losses], ['new', 0, 0]);
    cluster.finish();
  });

  /** Counts false disk losses of a node that is repeatedly killed before it has stored its peer's reply. */
  function falseLosses(options: PumpedOptions = {}): number {
    const cluster = new DiskCheckCluster(options);
    for (let round = 0; round < 3; round++) {
      cluster.restartWithLostFrames('n3', 'n1');
      cluster.write('n3', `k${round}`, 'v', all);
      cluster.pump();
      assert.equal(textOf(cluster.stored('n1', `k${round}`)), 'v');
      cluster.machine('n1').storage.automatic = false;
      cluster.advance(300);
      assert.equal(cluster.unanswered, 0);
    }
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(3000);
    assert.equal(cluster.unanswered, 0);
    return cluster.losses;
  }

  test('causes no false disk loss, however often the node is killed; mutant ack-before-disk-check is found', async () => {
    assert.equal(falseLosses(), 0);
    assert.ok(falseLosses(await nodesWithMutant('ack-before-disk-check')) > 0);
  });

  test('still records later acknowledgements, so a disk that lacks the row is detected', () => {
    const cluster = new DiskCheckCluster();
    cluster.restartWithLostFrames('n3', 'n1');
    const before: ReadonlyMap<ByteString, Uint8Array> = new Map(cluster.machine('n1').storage.entries);
    const write = cluster.write('n3', 'k', 'new', all);
    cluster.advance(300);
    assert.equal(write.isDone && write.error === undefined, true);
    cluster.kill('n1');
    const { entries } = cluster.machine('n1').storage;
    entries.clear();
    for (const [key, value] of before) entries.set(key, value);
    cluster.restart('n1');
    cluster.advance(3000);
    assert.deepEqual([cluster.unanswered, cluster.losses], [0, 1]);
    cluster.finish();
  });
});
