/** Reads of borrowed keys while one of their replicas is slow, from the moment at which its fault begins. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { GRAY_FAULTS, GrayCluster } from '../../../support/gray-cluster.ts';
import { awaitReply, PumpedClient } from '../../../support/pumped-commands.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

/** Five nodes. `near` is a key of the wide group, and `far` one of a group that the wide leader does not lead. */
function begin(isWideLeaderReplica: boolean) {
  const cluster = new GrayCluster({
    nodes: 5,
    partitionCount: 16,
    updates: OPERATIONS,
    limits: { hedgeShareMax: 0, parts: { headBytes: 150, partBytes: 200, standbyBytes: 100_000 } },
  }).settled(50, 50);
  const { layout, lane } = cluster.node('n1').groups.environment;
  const groupOf = (slot: number) => layout.ownerOf(lane('cluster').plans.of(slot))!;
  const near = names.find((key) => groupOf(slotOf(key)) === groupOf(WIDE_SLOT))!;
  const wide = leaderOf(cluster, near)!;
  const far = names.find(
    (key) =>
      leaderOf(cluster, key) !== wide && groupOf(slotOf(key)).members.includes(wide) === isWideLeaderReplica,
  )!;
  const followers = groupOf(slotOf(far)).members.filter((id) => id !== leaderOf(cluster, far));
  const client = new PumpedClient(cluster, wide);
  /** Returns the last reply, which must not take longer than a few late replies. */
  const askQuickly = (...commands: string[]): string => awaitReply(cluster, client.send(...commands), 400);
  return { cluster, near, far, wide, followers, askQuickly };
}

for (const fault of GRAY_FAULTS) {
  describe(`a follower of the lending group has ${fault}`, () => {
    for (const at of [0, 1]) {
      it(`the wide leader fetches a row without follower ${at}`, () => {
        const { cluster, near, far, followers, askQuickly } = begin(false);
        cluster.impair(followers[at]!, fault);
        for (let round = 0; round < 3; round++) askQuickly(`SET {${far}}${round} 1`);
        for (let round = 0; round < 3; round++)
          assert.equal(
            askQuickly('MULTI', `INCR ${near}`, `INCR {${far}}${round}`, 'EXEC'),
            `*2|:${round + 1}|:2|`,
          );
      });

      it(`the wide leader loads a large collection without follower ${at}`, () => {
        const { cluster, near, far, followers, askQuickly } = begin(false);
        cluster.impair(followers[at]!, fault);
        for (let count = 0; count < 12; count++) askQuickly(`RPUSH ${far} ${'v'.repeat(50)}`);
        assert.equal(askQuickly('MULTI', `INCR ${near}`, `RPUSH ${far} v`, 'EXEC'), '*2|:1|:13|');
      });
    }
  });
}

it('the wide leader fetches a row without its own hung disk', () => {
  const { cluster, near, far, wide, askQuickly } = begin(true);
  cluster.impair(wide, 'a hung disk');
  askQuickly(`SET ${far} 1`);
  cluster.advance(10);
  assert.equal(askQuickly('MULTI', `INCR ${near}`, `INCR ${far}`, 'EXEC'), '*2|:1|:2|');
  assert.equal(leaderOf(cluster, near), wide, 'it has not been replaced yet');
});
