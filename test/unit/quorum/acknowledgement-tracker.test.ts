/**
 * An exhaustive check of quorums during a topology change: every write quorum of an epoch intersects every read quorum
 * of the same, the previous and the next epoch.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { holdersNeeded, type Policy, quorumOf } from '../../../src/policy/policy.ts';
import type { NodeId } from '../../../src/ports/transport.ts';
import { AcknowledgementTracker } from '../../../src/quorum/acknowledgement-tracker.ts';
import { type Plan, PlanCache } from '../../../src/quorum/plan.ts';
import { epochsOf, type Owners } from '../../support/moving-partition.ts';

const shapes: readonly Owners[] = [
  { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3', 'n4'] },
  { old: ['n1', 'n2', 'n3'], next: ['n3', 'n4', 'n5'], members: ['n1', 'n2', 'n3', 'n4', 'n5'] },
  {
    old: ['n1', 'n2', 'n3'],
    next: ['n4', 'n5', 'n6'],
    members: ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'],
  },
  { old: ['n1', 'n2', 'n3'], next: ['n2', 'n3'], members: ['n1', 'n2', 'n3'] },
  { old: ['n1', 'n2', 'n3'], next: ['n3'], members: ['n1', 'n2', 'n3'] },
  { old: ['n1'], next: ['n1', 'n2', 'n3'], members: ['n1', 'n2', 'n3'] },
];

/** Policies with R+W>N. */
const policies: readonly Policy[] = [
  { r: 2, w: 2, strict: true },
  { r: 1, w: 3, strict: true },
  { r: 3, w: 1, strict: true },
  { r: 3, w: 3, strict: true },
];

function subsets(ids: readonly NodeId[]): NodeId[][] {
  return Array.from({ length: 2 ** ids.length }, (_, bits) => ids.filter((_id, at) => bits & (1 << at)));
}

function plansOf(owners: Owners): Plan[] {
  const liveness = { isLive: () => true, isSlow: () => false, zoneOf: () => 'z' };
  // The coordinator is not a replica, so all replicas are remote.
  return epochsOf(owners).map((topology) => new PlanCache('n9', topology, liveness).of(0));
}

/** Returns true if acknowledgements from the nodes in `by` complete the write. */
function isAcknowledged(plan: Plan, { w }: Policy, by: readonly NodeId[]): boolean {
  const tracker = new AcknowledgementTracker(
    plan,
    quorumOf(w, plan.replicas.length),
    quorumOf(w, plan.otherLength),
  );
  for (const id of plan.targets) tracker.sent(id);
  for (const id of by) {
    assert.equal(tracker.stopWaitingFor(id), true);
    tracker.storedBy(id);
  }
  return tracker.state === 'reached';
}

function intersects(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.some((id) => b.includes(id));
}

describe('adjacent epochs', () => {
  test('every read quorum intersects every write quorum', () => {
    let pairs = 0;
    for (const owners of shapes) {
      const plans = plansOf(owners);
      for (const policy of policies) {
        for (const [at, writing] of plans.entries()) {
          const writes = subsets(writing.targets).filter((by) => isAcknowledged(writing, policy, by));
          assert.ok(writes.length > 0);
          for (const reading of plans.slice(Math.max(0, at - 1), at + 2)) {
            const r = quorumOf(policy.r, reading.replicas.length);
            for (const readQuorum of subsets(reading.replicas).filter(({ length }) => length === r)) {
              for (const by of writes) {
                assert.ok(intersects(readQuorum, by), `read quorum ${readQuorum} misses write quorum ${by}`);
                pairs++;
              }
            }
          }
        }
      }
    }
    assert.ok(pairs > 1500, `${pairs} pairs`);
  });

  test('the holders of a row that a linearizable read returns intersect every read quorum', () => {
    for (const owners of shapes) {
      const plans = plansOf(owners);
      for (const policy of policies) {
        for (const [at, showing] of plans.entries()) {
          const { targets, replicas, otherMask } = showing;
          const lists = [replicas, targets.filter((_, bit) => otherMask & (1 << bit))].filter(
            (l) => l.length > 0,
          );
          const isHeld = (by: readonly NodeId[]): boolean =>
            lists.every(
              (list) => list.filter((id) => by.includes(id)).length >= holdersNeeded(policy, list.length),
            );
          for (const reading of plans.slice(Math.max(0, at - 1), at + 2)) {
            const r = quorumOf(policy.r, reading.replicas.length);
            for (const readQuorum of subsets(reading.replicas).filter(({ length }) => length === r)) {
              for (const by of subsets(targets).filter(isHeld))
                assert.ok(intersects(readQuorum, by), `${readQuorum} and ${by}`);
            }
          }
        }
      }
    }
  });

  test('are the limit: quorums of epochs further apart may be disjoint', () => {
    const [before, , , after] = plansOf(shapes[2]!);
    const policy = policies[0]!;
    assert.equal(isAcknowledged(before!, policy, ['n1', 'n2']), true);
    assert.equal(intersects(['n1', 'n2'], after!.replicas), false);
  });
});

describe('the acknowledgements of a write', () => {
  test('carry over to a new epoch, and a fallback node counts for the replica that it replaces', () => {
    const [steady, copy] = plansOf({ ...shapes[0]!, members: ['n1', 'n2', 'n3', 'n4', 'n5'] });
    const before = new AcknowledgementTracker(steady!, 2, 0);
    before.sent('n1');
    before.sent('n2');
    before.stopWaitingFor('n1');
    before.storedBy('n1');
    before.assignFallback('n5', 'n3');
    before.sent('n5');
    assert.equal(before.isAmbiguousUnder(copy!), false);
    const after = new AcknowledgementTracker(copy!, 2, 2);
    const unknown = copy!.targets.filter((id) => !after.inherit(id, before, false));
    assert.deepEqual(unknown, ['n4']);
    after.sent('n4');
    assert.deepEqual([...after.waiting].sort(), ['n2', 'n4', 'n5']);
    assert.equal(after.holds('n1'), true);
    assert.equal(after.acknowledgementsLeast, 0);
    after.stopWaitingFor('n5');
    assert.equal(
      after.storedBy('n5'),
      'waiting',
      'n5 counts for n3 in both sets: two acknowledgements in the old set, one in the new',
    );
    after.stopWaitingFor('n2');
    assert.equal(after.storedBy('n2'), 'reached');
    assert.equal(after.onRestart('n2'), true);
    assert.equal(after.state, 'waiting');
    assert.equal(after.settled, false);
    after.stopWaitingFor('n4');
    assert.equal(after.storedBy('n4'), 'reached');
  });
});
