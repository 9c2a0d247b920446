/**
 * A blind SET at a node that is not a replica of its key. Without the log, that node timestamps it and sends it to all
 * replicas.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { oldPlacement } from '../../../../src/migrate/old-placement.ts';
import { type Policy, policyFor } from '../../../../src/policy/policy.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';
import { advanceUntil, cutBetween, deliverOne, freeze, outcomeOf } from '../../../support/pumped-faults.ts';

const replicas = ['n1', 'n2', 'n3'];

function begin(policy: Policy = SLOPPY_QUORUMS) {
  const cluster = new PumpedCluster({ nodes: 5, style: oldPlacement, policy, limits: { repairShareMax: 0 } });
  const key = cluster.keyOf('n2', 'n1', 'n3');
  const stored = (id: string) => textOf(cluster.stored(id, key));
  return { cluster, key, stored };
}

for (const [name, policy] of [
  ['logged', policyFor('PA/EC', 3)],
  ['leaderless', SLOPPY_QUORUMS],
] as const) {
  describe(`a ${name} SET at a non-replica`, () => {
    it('is stored only on the replicas', () => {
      const { cluster, key, stored } = begin(policy);
      cluster.mustWrite('n4', key, 'v');
      cluster.advance(20);
      assert.deepEqual(cluster.ids.map(stored), ['v', 'v', 'v', undefined, undefined]);
      cluster.finish();
    });

    for (const writer of ['n1', 'n5']) {
      it(`wins over an earlier SET at ${writer}, whose clock is ahead`, () => {
        const { cluster, key } = begin(policy);
        cluster.machine(writer).clock.wallMs += 300;
        cluster.mustWrite(writer, key, 'earlier');
        cluster.mustWrite('n4', key, 'later');
        assert.equal(cluster.mustRead('n2', key), 'later');
        cluster.finish();
      });
    }

    it("causes no lookup on any replica if its timestamp is above the slot's high-water mark", (context) => {
      const { cluster, key } = begin(policy);
      cluster.mustWrite('n4', key, 'earlier');
      const lookups = replicas.map((id) => context.mock.method(cluster.machine(id).storage, 'get').mock);
      cluster.mustWrite('n4', key, 'later');
      assert.deepEqual(
        lookups.map((mock) => mock.callCount()),
        [0, 0, 0],
      );
      assert.equal(cluster.mustRead('n2', key), 'later');
      cluster.finish();
    });

    it('wins over an earlier SET of the same node that is still in flight', () => {
      const { cluster, key } = begin(policy);
      const calls = ['first', 'second', 'third'].map((text) => cluster.write('n4', key, text));
      for (const call of calls) assert.equal(outcomeOf(cluster, call), 'ok');
      assert.equal(cluster.mustRead('n2', key), 'third');
      cluster.finish();
    });

    for (const victim of replicas) {
      it(`succeeds if ${victim} dies at any step`, () => {
        const { cluster, key } = begin(policy);
        for (let frames = 0, isAnswered = false; !isAnswered; frames++) {
          const write = cluster.write('n4', key, `v${frames}`);
          for (let i = 0; i < frames; i++) deliverOne(cluster);
          isAnswered = write.isDone;
          cluster.kill(victim);
          assert.equal(outcomeOf(cluster, write), 'ok', `killed after ${frames} frames`);
          assert.equal(cluster.mustRead('n5', key), `v${frames}`);
          cluster.restart(victim);
        }
        cluster.finish();
      });

      it(`succeeds if ${victim} is frozen`, () => {
        const { cluster, key } = begin(policy);
        const thaw = freeze(cluster, victim);
        assert.equal(outcomeOf(cluster, cluster.write('n4', key, 'v')), 'ok');
        thaw();
        cluster.finish();
      });
    }
  });
}

describe('a leaderless SET at a non-replica', () => {
  it('leaves a hint for a replica that missed it, even if no fallback node is reachable', () => {
    const { cluster, key, stored } = begin();
    cluster.disableDetours();
    cluster.kill('n5');
    cutBetween(cluster, 'n4', 'n3');
    cluster.mustWrite('n4', key, 'v');
    cluster.advance(200, 20);
    assert.equal(stored('n3'), undefined);
    cluster.healAll();
    advanceUntil(cluster, () => stored('n3') === 'v');
    cluster.finish();
  });

  it('leaves a hint for a replica that died before it stored the row', () => {
    const { cluster, key, stored } = begin();
    cluster.hold('n4', 'n3');
    assert.equal(outcomeOf(cluster, cluster.write('n4', key, 'v')), 'ok');
    cluster.kill('n3');
    cluster.releaseAll();
    cluster.pump();
    cluster.restart('n3');
    advanceUntil(cluster, () => stored('n3') === 'v');
    cluster.finish();
  });
});
