/**
 * Cancelling a change while some node may be in `switch`, and so reads from the new owners. Such a node must first
 * learn the epoch before the one that returns to the old owners.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

const heavier = { kind: 'weight', id: 'n2', weight: 3 } as const;
const others = ['n3', 'n4', 'n5'] as const;

/** Five nodes in phase `copy`, of which n1 and n2 have advanced to `switch` without the others learning of it. */
function twoAhead(): TopologyCluster {
  const cluster = new TopologyCluster({ nodes: 5 });
  cluster.allowGaps();
  cluster.mustBegin('n1', heavier);
  for (const ahead of ['n1', 'n2']) {
    const { events } = cluster.machine(ahead);
    events.push = (event) => {
      // The epoch is about to take effect, and no frame carries its number yet.
      if (event === 'topology-learned') for (const other of others) cluster.hold(ahead, other);
      events[events.length] = event;
      return events.length;
    };
  }
  cluster.until(() => cluster.node('n2').topology.phase === 'switch', 'n2 reaches switch');
  for (const other of others) {
    cluster.cut('n2', other);
    cluster.cut(other, 'n2');
  }
  cluster.machine('n2').events.push = Array.prototype.push;
  for (const other of others) cluster.drop('n2', other);
  for (const other of others) cluster.release('n2', other);
  cluster.remove('n1');
  cluster.pump();
  assert.deepEqual(cluster.epochs(), [3, 2, 2, 2]);
  return cluster;
}

describe('a change that was forced in phase copy', () => {
  it('follows the epoch that was chosen meanwhile, if the live members are a quorum', () => {
    const forced = twoAhead().mustBegin('n3', { kind: 'force', gone: ['n1'] });
    assert.deepEqual([forced.phase, forced.epoch], ['switch', 1003]);
  });

  it('cannot be cancelled while a node may read from the new owners', () => {
    const cluster = twoAhead();
    // With a restarted voter, the three are no quorum, so the epoch is written without a vote.
    cluster.kill('n4');
    cluster.restart('n4');
    const forced = cluster.mustBegin('n3', { kind: 'force', gone: ['n1'] });
    assert.deepEqual([forced.phase, forced.epoch], ['copy', 1002]);
    cluster.until(
      () => others.every((id) => cluster.node(id).topology.epoch === 1002),
      'the others learn the epoch',
    );
    const early = cluster.answered(cluster.ask('n3', { kind: 'cancel' }));
    assert.equal(early.error?.code, 'quorum-unreachable');
    assert.match(early.error!.message, /not confirmed for n2/);
    assert.deepEqual(cluster.epochs(), [3, 1002, 1002, 1002]);
    for (const other of others) {
      cluster.heal('n2', other);
      cluster.heal(other, 'n2');
    }
    cluster.until(() => cluster.node('n2').topology.epoch >= 1002, 'n2 learns the epoch');
    assert.equal(cluster.untilSteady().member('n2')?.weight, 3);
    cluster.finish();
  });
});
