/**
 * A node that asks what is remembered of its disk, and whose question or its answer comes late: until then it lets the
 * other know nothing of its disk. So an intact disk is never taken for one that lost what it had just acknowledged.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ByteString } from '../../../src/base/bytes.ts';
import { nodesWithMutant } from '../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../support/pumped-cluster.ts';
import { outcomeOf } from '../../support/pumped-faults.ts';
import { elect } from '../../support/pumped-logs.ts';

const all = { policy: { r: 1, w: 3, strict: false, leaderless: true }, timeoutMs: 30_000 };

class Asking extends PumpedCluster {
  constructor(options: PumpedOptions = {}) {
    super({ partitionCount: 16, limits: { repairIntervalMs: 60_000 }, ...options });
    this.advance(600);
    this.mustWrite('n2', 'k', 'old', all);
    this.advance(1500);
  }

  /** n1 starts, it and n3 hear each other's greeting, and what they say next does not arrive that way. */
  startUnheard(from: string, to: string): void {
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

  get unheard(): number {
    return this.node('n1').status().past!.unheard;
  }

  get losses(): number {
    return this.machine('n1').events.filter((event) => event === 'disk-lost-rows').length;
  }
}

describe('a member that did not tell yet what it remembers of a disk', () => {
  for (const [what, from, to] of [
    ['question', 'n1', 'n3'],
    ['answer', 'n3', 'n1'],
  ] as const) {
    test(`is acknowledged nothing, and everything once it told: the first ${what} was lost`, () => {
      const cluster = new Asking();
      cluster.startUnheard(from, to);
      const write = cluster.write('n3', 'k', 'new', all);
      cluster.pump();
      assert.equal(textOf(cluster.stored('n1', 'k')), 'new');
      assert.deepEqual([write.isDone, cluster.unheard], [false, 1]);
      // The next question is asked after 200 ms.
      cluster.advance(300);
      assert.deepEqual([write.isDone, write.error, cluster.unheard], [true, undefined, 0]);
      cluster.advance(3000);
      assert.equal(cluster.losses, 0);
      cluster.finish();
    });
  }

  test('has its log entries ignored until it has told', () => {
    const cluster = new Asking();
    elect(cluster, 'n3', 'k');
    cluster.startUnheard('n3', 'n1');
    const write = cluster.write('n3', 'k', 'new', { policy: { r: 1, w: 3, strict: true } });
    cluster.pump();
    assert.deepEqual([write.isDone, textOf(cluster.stored('n1', 'k'))], [false, 'old']);
    assert.equal(outcomeOf(cluster, write), 'ok');
    assert.deepEqual([textOf(cluster.stored('n1', 'k')), cluster.unheard, cluster.losses], ['new', 0, 0]);
    cluster.finish();
  });

  /** How often an intact disk is taken for lost whose node is killed each time before it noted whom it heard. */
  function lossesOfIntact(options: PumpedOptions = {}): number {
    const cluster = new Asking(options);
    for (let round = 0; round < 3; round++) {
      cluster.startUnheard('n3', 'n1');
      cluster.write('n3', `k${round}`, 'v', all);
      cluster.pump();
      assert.equal(textOf(cluster.stored('n1', `k${round}`)), 'v');
      cluster.machine('n1').storage.automatic = false;
      cluster.advance(300);
      assert.equal(cluster.unheard, 0);
    }
    cluster.kill('n1');
    cluster.restart('n1');
    cluster.advance(3000);
    assert.equal(cluster.unheard, 0);
    return cluster.losses;
  }

  test('takes no intact disk for lost, however often its node is killed before that is noted', async () => {
    assert.equal(lossesOfIntact(), 0);
    assert.ok(lossesOfIntact(await nodesWithMutant('ack-before-disk-check')) > 0);
  });

  test('tells the next start all that was acknowledged: a disk without the row is found out', () => {
    const cluster = new Asking();
    cluster.startUnheard('n3', 'n1');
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
    assert.deepEqual([cluster.unheard, cluster.losses], [0, 1]);
    cluster.finish();
  });
});
