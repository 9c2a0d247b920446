/** Every member reports who leads, how far the followers lag, and the true cause of the last change of leader. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { groupsFields } from '../../../../src/commands/server/info-status.ts';
import type { LeaderChangeReason } from '../../../../src/node/api/leader-changes.ts';
import { Elections } from '../../../../src/node/logged/elections.ts';
import type { LogFields } from '../../../../src/ports/log.ts';
import { GrayCluster } from '../../../support/gray-cluster.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil, freeze, replyOf } from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

const key = 'counter';

/** Three nodes, of which n1 leads. */
function begin() {
  const cluster = new GrayCluster({ partitionCount: 16 }).settled(1500, 50);
  elect(cluster, 'n1', key);
  const increment = (id: string) => replyOf(cluster, cluster.update(id, key, 'incr'));
  increment('n2');
  const groupAt = (id: string) => cluster.node(id).status().groups![0]!;
  return { cluster, increment, groupAt };
}

describe('the last change of leader', () => {
  it('is at first the first election, which every member reports', () => {
    const cluster = new PumpedCluster({ partitionCount: 16 });
    advanceUntil(cluster, () => leaderOf(cluster, key) !== undefined);
    const leader = leaderOf(cluster, key)!;
    const at = cluster.node(leader).wall();
    cluster.advance(1000, 50);
    for (const id of cluster.ids) {
      const { groups, leaderChanges } = cluster.node(id).status();
      assert.deepEqual(groups?.[0]?.lastChange, { at, ageMs: 1000, leader, previous: '', reason: 'first' });
      assert.deepEqual([groups?.[0]?.leader, leaderChanges?.first], [leader, Number(id === leader)]);
      assert.equal(cluster.machine(id).events.includes('leader-changed'), id === leader);
    }
  });

  const faults: readonly (readonly [LeaderChangeReason, string, (cluster: GrayCluster) => unknown])[] = [
    ['down', 'is killed', (cluster) => cluster.kill('n1')],
    ['silent', 'freezes', (cluster) => freeze(cluster, 'n1')],
    ['slow', 'has a hung disk', (cluster) => cluster.impair('n1', 'a hung disk')],
    ['drained', 'drains', (cluster) => cluster.node('n1').drain()],
    [
      'storage',
      'has a full disk',
      (cluster) => {
        cluster.machine('n1').storage.writeError = new CodedError('storage-full', 'fail', 'full');
      },
    ],
    [
      'clock',
      'has a skewed clock',
      (cluster) => {
        cluster.machine('n1').clock.wallMs -= 60_000;
      },
    ],
    ['incomplete', 'lacks rows', (cluster) => cluster.node('n1').groups.members.markIncomplete()],
    [
      'restarted',
      'restarts while the group is idle',
      (cluster) => {
        cluster.kill('n1');
        cluster.restart('n1');
      },
    ],
    [
      'no-majority',
      'has been alone',
      (cluster) => {
        for (const id of ['n2', 'n3']) cluster.kill(id);
        cluster.advance(200, 50);
        for (const id of ['n2', 'n3']) cluster.restart(id);
      },
    ],
  ];
  for (const [reason, what, inject] of faults) {
    for (const origin of ['n2', 'n3']) {
      it(`is "${reason}" if the leader ${what}, with a client at ${origin}`, () => {
        const { cluster, groupAt } = begin();
        const { ballot } = groupAt(origin);
        inject(cluster);
        advanceUntil(cluster, () => {
          cluster.node(origin).update(key, 'incr', [], {}, () => {});
          return groupAt(origin).ballot > ballot;
        });
        for (const id of ['n2', 'n3']) {
          const { lastChange, leader } = groupAt(id);
          assert.deepEqual(
            [lastChange?.reason, lastChange?.previous, lastChange?.leader],
            [reason, 'n1', leader],
          );
        }
      });
    }
  }

  it('reaches a winner that did not see the cause', () => {
    const { cluster, increment, groupAt } = begin();
    cluster.hold('n1', 'n2');
    increment('n3');
    cluster.advance(100, 10);
    freeze(cluster, 'n1');
    // n3 has the longer log, so n2 asks it to stand.
    replicaOf(cluster, 'n3', key).trusts = () => false;
    const { ballot } = groupAt('n2');
    advanceUntil(cluster, () => {
      for (const member of cluster.node('n2').groups.members.values()) member.findLeader('n2', ballot);
      return groupAt('n2').ballot > ballot;
    });
    assert.deepEqual([groupAt('n2').leader, groupAt('n2').lastChange?.reason], ['n3', 'silent']);
  });

  it('is "unknown" if a leader hands over without a cause, whatever was suspected before', () => {
    const { cluster, increment, groupAt } = begin();
    replicaOf(cluster, 'n2', key).succession.note(0, 'silent');
    increment('n2');
    elect(cluster, 'n2', key);
    assert.equal(groupAt('n3').lastChange?.reason, 'unknown');
  });

  for (const [reason, sites] of [
    ['balance', undefined],
    ['site', ['eu', 'eu', 'us', 'us', 'ap']],
  ] as const) {
    it(`is "${reason}" when the preferred member gets a group back`, () => {
      const cluster = new PumpedCluster({ nodes: 5, partitionCount: 16, ...(sites && { sites }) }).settled(
        1500,
        50,
      );
      const own = cluster.keyOf('n1');
      const { group } = replicaOf(cluster, 'n1', own);
      const [preferred = ''] = group.candidates;
      const other = group.candidates.at(-1)!;
      elect(cluster, other, own);
      advanceUntil(cluster, () => leaderOf(cluster, own) === preferred, 8000);
      const { lastChange } = cluster
        .node(other)
        .status()
        .groups!.find(({ members }) => members.join() === group.members.join())!;
      assert.deepEqual([lastChange?.reason, lastChange?.previous], [reason, other]);
    });
  }

  it('stays known in a group without a leader, which is no fault of its own', () => {
    const { cluster, groupAt } = begin();
    const { lastChange } = groupAt('n2');
    cluster.kill('n1');
    cluster.kill('n3');
    const { leader, ballot, followers } = groupAt('n2');
    assert.deepEqual([leader, ballot, followers, groupAt('n2').lastChange], ['', 0, undefined, lastChange]);
    assert.equal(cluster.node('n2').leaderOf(cluster.ids), undefined);
  });
});

it('a leader reports the lag of each follower, until that has caught up', () => {
  const { cluster, increment, groupAt } = begin();
  cluster.advance(3000, 50);
  cluster.kill('n3');
  for (let count = 0; count < 5; count++) increment('n1');
  cluster.advance(2000, 50);
  const [current, behind] = groupAt('n1').followers!;
  assert.deepEqual(
    [current, behind?.id, behind?.lagEntries],
    [{ id: 'n2', lagMs: 0, lagEntries: 0 }, 'n3', 5],
  );
  assert.ok(behind!.lagMs > 1500 && behind!.lagMs <= 2000, `${behind!.lagMs} ms`);
  assert.equal(groupAt('n2').followers, undefined);
  assert.match(
    groupsFields(cluster.node('n1').status()).join('\n'),
    /^group0,members=n1 n2 n3,partitions=16,leader=n1,.*reason=\w+\n.*\ngroup0_follower1,id=n3,lag_ms=\d+,lag_entries=5$/,
  );
  cluster.restart('n3');
  advanceUntil(cluster, () =>
    groupAt('n1').followers!.every((each) => each.lagEntries === 0 && each.lagMs === 0),
  );
});

it('hundreds of changes at once are logged in four lines, and all are counted', () => {
  const lines: (readonly [string, LogFields | undefined])[] = [];
  const elections = new Elections({
    write: (level, event, fields) => lines.push([`${level} ${event}`, fields]),
  });
  const win = (reason: LeaderChangeReason, now: number): void =>
    elections.won({ members: ['n1', 'n2'] }, { at: 0, leader: 'n1', previous: 'n2', reason }, now);
  for (let at = 0; at < 300; at++) win(at < 290 ? 'down' : 'balance', 5000 + at);
  elections.tick(5999);
  assert.equal(lines.length, 3);
  elections.tick(6000);
  win('slow', 6001);
  assert.deepEqual(
    lines
      .slice(2)
      .map(([event, fields]) => [event, fields?.groups ?? fields?.group, fields?.reasons ?? fields?.reason]),
    [
      ['info leader-changed', 'n1,n2', 'down'],
      ['info leaders-changed', 297, 'down=287,balance=10'],
      ['info leader-changed', 'n1,n2', 'slow'],
    ],
  );
  assert.deepEqual([elections.counts.down, elections.counts.balance], [290, 10]);
});
