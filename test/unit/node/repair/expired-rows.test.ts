/**
 * Reclaiming an expired row removes its value irreversibly, so a node does it only while its peers confirm its clock.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { CodedError } from '../../../../src/base/errors.ts';
import { PumpedCluster, type PumpedOptions, textOf } from '../../../support/pumped-cluster.ts';

describe('reclaiming expired rows', () => {
  /** Returns a cluster in which all nodes hold a row that expires in ten minutes. */
  function withExpiringRow(options: PumpedOptions = {}): PumpedCluster {
    const cluster = new PumpedCluster(options);
    const expireAt = cluster.machine('n1').clock.wallMs + 600_000;
    const call = cluster.call<(error?: CodedError) => void>('a write that expires');
    cluster.node('n1').write('plum', { kind: 1, value: new Uint8Array([65]), expireAt }, {}, call.done);
    cluster.pump();
    cluster.advance(1000);
    return cluster;
  }

  test('removes no value when the clock jumps ahead, but does once the row has really expired', () => {
    const cluster = withExpiringRow();
    cluster.machine('n1').clock.wallMs += 3_600_000;
    // The node ticks before it has compared clocks with any peer since the jump, and again long after.
    cluster.machine('n1').clock.monotonicMs += 60_000;
    for (let i = 0; i < 5; i++) {
      cluster.machine('n1').clock.monotonicMs += 300;
      cluster.node('n1').tick();
      cluster.endIteration('n1');
    }
    cluster.pump();
    cluster.advance(70_000, 100);
    assert.equal(textOf(cluster.stored('n1', 'plum')), 'A');
    cluster.machine('n1').clock.wallMs -= 3_600_000;
    cluster.advance(10_000, 100);
    assert.equal(cluster.mustRead('n1', 'plum'), 'A');
    cluster.advance(700_000, 100);
    assert.equal(textOf(cluster.stored('n1', 'plum')), '');
    cluster.finish();
  });

  test('removes a value within two seconds of its expiry under memory pressure, and not before', () => {
    const cluster = withExpiringRow({ sizeLimit: { bytesMax: 60, policy: 'noeviction' } });
    const held = () => cluster.ids.map((id) => textOf(cluster.stored(id, 'plum')));
    cluster.advance(598_900, 100);
    assert.deepEqual(held(), ['A', 'A', 'A']);
    cluster.advance(2000, 100);
    assert.deepEqual(held(), ['', '', '']);
  });

  test('removes no value after a clock jump between two heartbeats', () => {
    const cluster = withExpiringRow();
    const { clock, node } = cluster.machine('n1');
    // The sweep pauses for 30 s after its first round. Advance to the end of that pause while all clocks agree.
    cluster.advance(29_000, 100);
    clock.wallMs += 3_600_000;
    for (const other of ['n2', 'n3']) cluster.hold(other, 'n1');
    for (let i = 0; i < 20; i++) {
      clock.monotonicMs += 100;
      clock.wallMs += 100;
      node.tick();
      cluster.endIteration('n1');
    }
    cluster.releaseAll();
    cluster.pump();
    assert.equal(textOf(cluster.stored('n1', 'plum')), 'A');
    cluster.finish();
  });

  test('waits until most peers confirm the clock, except on a sole member', () => {
    const cluster = withExpiringRow();
    cluster.isolate('n1');
    cluster.advance(800_000, 200);
    assert.equal(textOf(cluster.stored('n1', 'plum')), 'A', 'no peer confirms its clock');
    assert.equal(textOf(cluster.stored('n2', 'plum')), 'A', 'one of two peers is not a majority');
    cluster.healAll();
    cluster.advance(35_000, 100);
    for (const id of cluster.ids) assert.equal(textOf(cluster.stored(id, 'plum')), '');
    cluster.finish();

    const alone = new PumpedCluster({ nodes: 1 });
    const expireAt = alone.machine('n1').clock.wallMs + 1000;
    const call = alone.call<(error?: CodedError) => void>('a write that expires');
    alone.node('n1').write('plum', { kind: 1, value: new Uint8Array([65]), expireAt }, {}, call.done);
    alone.advance(120_000, 200);
    assert.equal(textOf(alone.stored('n1', 'plum')), '');
    alone.finish();
  });
});
