/** A restarted node takes leadership back only when it can serve promptly, and only to spread the leaders. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import type { NodeLimits } from '../../../../src/node/api/options.ts';
import { TOPIC_NODES, topicOfKey } from '../../../../src/node/api/pubsub.ts';
import { KIND_HASH } from '../../../../src/rows/names.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil, holdAll, replyOf } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

const warmUpMs = 1000;
/** A leader looks for a better one at least this often. */
const balanceMs = 4200;
const limits = { warmUpMs, parts: { headBytes: 150, partBytes: 200, standbyBytes: 10_000 } };

/** Adds fields to a hash, and replies with its size. */
const fill: TransactionFunction = {
  keysOf: ([key]) => [String.fromCharCode(...key!)],
  run(view, [key, ...fields]): number {
    const hash = view.collection(String.fromCharCode(...key!));
    hash.kindNew = KIND_HASH;
    for (const field of fields) hash.set(String.fromCharCode(...field), bytesOf('some value'));
    return hash.size;
  },
};

/** With four nodes, each leads one group. n1 leads that of the key. */
function start(moreLimits: Partial<NodeLimits> = {}) {
  const cluster = new PumpedCluster({
    nodes: 4,
    updates: new Map([['fill', fill]]),
    limits: { ...limits, ...moreLimits },
  }).settled(2 * warmUpMs, 50);
  const keys = Array.from({ length: 100 }, (_, at) => `key ${at}`);
  const key = keys.find((each) => leaderOf(cluster, each) === 'n1')!;
  let size = 0;
  /** Adds fields through `origin`. Returns true if n1 leads. */
  const reachesFirst = (origin: string, count = 1): boolean => {
    const fields = Array.from({ length: count }, () => `field ${size++}`);
    const call = cluster.update(origin, key, 'fill', [key, ...fields]);
    advanceUntil(cluster, () => call.isDone, 200);
    assert.equal(replyOf(cluster, call), size);
    return leaderOf(cluster, key) === 'n1';
  };
  const restart = (whileDown: () => void = () => {}): void => {
    cluster.kill('n1');
    reachesFirst('n3');
    whileDown();
    cluster.restart('n1');
  };
  const untilFirstLeads = (): number =>
    advanceUntil(cluster, () => leaderOf(cluster, key) === 'n1', warmUpMs + balanceMs);
  return { cluster, key, reachesFirst, restart, untilFirstLeads };
}

/** Stalls the range reads of n1. Returns a function that resumes them. */
function stallScans(cluster: PumpedCluster): () => void {
  const { storage } = cluster.machine('n1');
  const range = storage.range.bind(storage);
  const held: (() => void)[] = [];
  storage.range = (query, done) => void held.push(() => range(query, done));
  return () => {
    storage.range = range;
    for (const resume of held) resume();
  };
}

describe('the warm-up of a restarted node', () => {
  it('ends with the leaders spread as before', () => {
    const { cluster, reachesFirst, restart, untilFirstLeads } = start();
    restart(() => cluster.advance(1800, 50));
    assert.ok(untilFirstLeads() >= warmUpMs);
    assert.ok(reachesFirst('n3') && reachesFirst('n2'));
    assert.deepEqual(
      cluster.ids.map((id) => cluster.node(id).groups.environment.leaderships),
      [1, 1, 1, 1],
    );
    cluster.finish();
  });

  it('changes no leader if there is only one group', () => {
    const cluster = new PumpedCluster({ limits }).settled(2 * warmUpMs, 50);
    const first = leaderOf(cluster, 'key')!;
    const other = cluster.ids.find((id) => id !== first)!;
    cluster.kill(first);
    replyOf(cluster, cluster.update(other, 'key', 'incr'));
    const { promised } = replicaOf(cluster, other, 'key').log;
    cluster.restart(first);
    assert.equal(replyOf(cluster, cluster.update(first, 'key', 'incr')), 2);
    cluster.advance(3 * balanceMs, 50);
    assert.equal(replicaOf(cluster, other, 'key').log.promised, promised);
  });

  it('is not enough while its replica is incomplete', () => {
    const { cluster, key, reachesFirst, restart, untilFirstLeads } = start({ logBytesMax: 1 });
    restart(() => {
      cluster.advance(2000, 50);
      holdAll(cluster);
    });
    const resumeScans = stallScans(cluster);
    cluster.releaseAll();
    cluster.advance(2 * balanceMs, 50);
    assert.ok(cluster.node('n1').groups.environment.isWarm && !replicaOf(cluster, 'n1', key).isComplete);
    assert.ok(!reachesFirst('n3'));
    resumeScans();
    advanceUntil(cluster, () => replicaOf(cluster, 'n1', key).isComplete, 10_000);
    untilFirstLeads();
    assert.ok(reachesFirst('n3'));
  });

  it('lasts while its ticks are late, but not forever', () => {
    const { cluster, reachesFirst, restart } = start();
    restart();
    cluster.advance(10 * warmUpMs, 150);
    assert.ok(!reachesFirst('n3'));
    cluster.advance(10 * warmUpMs + balanceMs, 150);
    assert.ok(reachesFirst('n3'));
  });

  it('does not make blocked clients wait for its notifications', () => {
    const { cluster, key, reachesFirst, restart } = start();
    restart();
    let notifications = 0;
    const subscriber = { take: () => notifications++ };
    cluster.node('n3').pubsub.subscribe(TOPIC_NODES, [topicOfKey(key)], subscriber, () => {});
    cluster.advance(100);
    cluster.hold(leaderOf(cluster, key)!, 'n1');
    assert.ok(!reachesFirst('n3'));
    assert.ok(notifications > 0);
  });

  it('lets it vote, so that another replica may fail meanwhile', () => {
    const { cluster, key, reachesFirst, restart } = start();
    restart();
    cluster.advance(100);
    const leader = leaderOf(cluster, key)!;
    cluster.kill(replicaOf(cluster, 'n1', key).group.members.find((id) => id !== 'n1' && id !== leader)!);
    assert.ok(!reachesFirst(leader));
    assert.equal(cluster.node(leader).stats().updatesWithoutMajority, 0);
  });

  it('lets it lead if all replicas are warming up', () => {
    const { cluster, reachesFirst } = start();
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.restart(id);
    cluster.advance(100);
    assert.ok(reachesFirst('n3'));
  });

  it('lasts until it has indexed a collection that became large while it was down', () => {
    const { cluster, reachesFirst, restart, untilFirstLeads } = start();
    restart(() => {
      for (let i = 0; i < 10; i++) reachesFirst('n3', 50);
    });
    const resumeScans = stallScans(cluster);
    cluster.advance(8 * warmUpMs, 50);
    assert.ok(!reachesFirst('n3'));
    resumeScans();
    untilFirstLeads();
    cluster.machine('n1').storage.range = () => assert.fail('the index is built again');
    assert.ok(reachesFirst('n3'));
  });
});
