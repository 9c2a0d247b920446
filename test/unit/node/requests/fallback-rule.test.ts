/** The rule for leaving the log, over all its inputs, and the waits that must never lead to a fallback or a split. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import type { Evidence, RequestClass } from '../../../../src/node/logged/fallback.ts';
import { decideFallback } from '../../../../src/node/requests/path-choice.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { awaitReply, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../../support/pumped-faults.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const allEvidence: readonly Evidence[] = Array.from({ length: 16 }, (_, bits) => ({
  reachesEnough: (bits & 1) !== 0,
  areTooManyDown: (bits & 2) !== 0,
  isCutOff: (bits & 4) !== 0,
  isSettled: (bits & 8) !== 0,
}));

const leavingWith = (request: RequestClass): readonly Evidence[] =>
  allEvidence.filter((evidence) => decideFallback(request, evidence) === 'leave');

describe('the rule for leaving the log', () => {
  it('keeps every request waiting while its node reaches a majority (P13)', () => {
    for (const request of ['plain', 'dependent', 'log-only'] as const)
      for (const evidence of allEvidence.filter(({ reachesEnough }) => reachesEnough))
        assert.equal(decideFallback(request, evidence), 'wait');
  });

  it('never lets a linearizable request leave (P6)', () => assert.deepEqual(leavingWith('log-only'), []));

  it('lets an update leave only once a majority has been marked down (P6, P7)', () => {
    const evidence = { reachesEnough: false, areTooManyDown: true, isCutOff: false, isSettled: true };
    assert.deepEqual(leavingWith('dependent'), [evidence]);
  });

  it('lets a GET or SET leave whenever its node reaches no majority (P7)', () => {
    assert.deepEqual(
      leavingWith('plain'),
      allEvidence.filter(({ reachesEnough }) => !reachesEnough),
    );
  });
});

describe('while no majority is down, requests fail instead of leaving the log', () => {
  const endless: TransactionFunction = {
    keysOf: (_, key) => [key],
    *run(view, _, key) {
      view.get(key);
      yield () => {};
      return 1;
    },
  };

  /** Five nodes. `near` belongs to the wide group, and `far` to a group of which `origin` is no member. */
  function begin() {
    const updates = new Map([...OPERATIONS, ['endless', endless]]);
    const cluster = new PumpedCluster({ nodes: 5, partitionCount: 16, policy: 'PA/EC', updates }).settled(
      1000,
      50,
    );
    const { layout, lane } = cluster.node('n1').groups.environment;
    const groupOf = (slot: number) => layout.ownerOf(lane('cluster').plans.of(slot))!;
    const keys = Array.from({ length: 50 }, (_, at) => `key${at}`);
    const near = keys.find((key) => groupOf(slotOf(key)) === groupOf(WIDE_SLOT))!;
    const far = keys.find((key) => groupOf(slotOf(key)) !== groupOf(WIDE_SLOT))!;
    const { members } = groupOf(slotOf(far));
    const origin = cluster.ids.find((id) => !members.includes(id))!;
    const assertAllFail = (...commands: readonly string[]): void => {
      const answers = commands.map((command) => new PumpedClient(cluster, origin).send(command));
      advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
      for (const answer of answers) assert.match(shown(answer), /^-(TRYAGAIN|UNKNOWN)/);
      const { updatesWithoutMajority, requestsWithoutMajority, crossSlotWithoutMajority } = cluster
        .node(origin)
        .stats();
      assert.deepEqual(
        [updatesWithoutMajority, requestsWithoutMajority, crossSlotWithoutMajority],
        [0, 0, 0],
      );
    };
    return { cluster, near, far, members, origin, assertAllFail };
  }

  it('behind a long command that holds up a loan', () => {
    const { cluster, near, far, origin, assertAllFail } = begin();
    cluster.node(origin).update(far, 'endless', [], {}, () => {});
    cluster.advance(100, 10);
    assertAllFail(`MSET ${near} 1 ${far} 1`, `MSETNX ${near} 2 ${far} 2`);
    assert.equal(new PumpedClient(cluster, origin).askAndWait(`GET ${near}`), '$-1|');
  });

  it('during an election that takes longer than their timeout', () => {
    const { cluster, near, far, members, assertAllFail } = begin();
    for (const id of members) cluster.machine(id).storage.automatic = false;
    cluster.kill(leaderOf(cluster, far)!);
    assertAllFail(
      `GET ${far}`,
      `SET ${far} 1`,
      `INCR ${far}`,
      `MGET ${near} ${far}`,
      `MSET {${far}}a 1 {${far}}b 1`,
    );
  });

  it('or succeed in it, if two replicas pause for 2.5 s', () => {
    const { cluster, far, members, origin } = begin();
    const thaws = members.slice(1).map((id) => freeze(cluster, id));
    cluster.advance(1500, 20);
    const increment = new PumpedClient(cluster, origin).send(`INCR ${far}`);
    cluster.advance(1000, 20);
    for (const thaw of thaws) thaw();
    assert.deepEqual(
      [awaitReply(cluster, increment), cluster.node(origin).stats().updatesWithoutMajority],
      [':1|', 0],
    );
  });
});
