/**
 * Leadership and loans of groups that span sites, where each election or loan costs inter-site round trips. See
 * docs/internals/sites.md.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Links } from '../../../../src/node/cluster/peers/links.ts';
import { Borrower } from '../../../../src/node/logged/leader/wide/borrower.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf, siteLeaderOf } from '../../../support/pumped-logs.ts';
import { eu, MultiSiteCluster, us } from '../../../support/pumped-sites.ts';

/** Returns a linearizable key whose replicas meet the condition. */
function keyWhere(cluster: MultiSiteCluster, isWanted: (replicas: readonly string[]) => boolean): string {
  const keys = Array.from({ length: 1000 }, (_, at) => `lock:${at}`);
  return keys.find((key) => isWanted(cluster.table.preferenceList(slotOf(key))))!;
}

describe('the ballot of a group that spans sites', () => {
  it('is unchanged by the crash and restart of a follower, but not by the loss of a majority', () => {
    const cluster = new MultiSiteCluster();
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':1');
    const { log } = replicaOf(cluster, leaderOf(cluster, 'lock:n')!, 'lock:n');
    const ballot = log.promised;
    cluster.kill('n5');
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':2');
    cluster.restart('n5');
    cluster.advance(1500, 50);
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':3');
    assert.equal(log.promised, ballot);
    cluster.isolateSite(eu);
    cluster.healAll();
    cluster.advance(1500, 50);
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':4');
    assert.ok(log.promised > ballot);
  });

  for (const [name, isMoving] of [
    ['is unchanged by a topology change that does not move its partition', false],
    ['is unchanged until its partition has moved', true],
  ] as const) {
    it(`${name}, with an entry in flight at each epoch`, () => {
      const cluster = new MultiSiteCluster('eu eu eu us us us w us');
      const key = keyWhere(cluster, (replicas) => replicas.includes('n8') === isMoving);
      const leader = leaderOf(cluster, key)!;
      const client = cluster.client(leader);
      assert.equal(cluster.ask(leader, `INCR ${key}`), ':1');
      const { log } = replicaOf(cluster, leader, key);
      const ballot = log.promised;
      const last = cluster.node(leader).topology.epoch + 3;
      cluster.node('n2').changeTopology({ kind: 'leave', id: 'n8' }, assert.ifError);
      const answers = [client.send(`INCR ${key}`)];
      for (let step = 0; cluster.node(leader).topology.epoch < last; step++) {
        assert.ok(step < 100_000);
        if (!answers.at(-1)!.pending) answers.push(client.send(`INCR ${key}`));
        cluster.advanceClocks(1);
        for (const id of cluster.ids) cluster.node(id).tick();
        cluster.endIterations();
        for (const from of cluster.ids)
          for (const to of cluster.ids)
            if (from !== to && cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
      }
      advanceUntil(cluster, () => !answers.at(-1)!.pending);
      assert.deepEqual(
        answers.map(shown),
        answers.map((_, at) => `:${at + 2}|`),
      );
      assert.equal(log.promised, ballot);
    });
  }
});

describe('a request for a large collection whose partition stays lent', () => {
  for (const [name, prefix, origin, roundTripMs] of [
    ['within its site', 'job:', 'n4', 0],
    ['if its home is another site', 'job:', 'n1', 80],
    ['if it is linearizable', 'lock:', 'n1', 80],
  ] as const) {
    it(`runs at the wide leader ${name}`, (t) => {
      t.mock.getter(Links.prototype, 'interSiteRoundTripMs', () => roundTripMs);
      const cluster = new MultiSiteCluster('eu eu eu us us us w us eu');
      const wideKey = keyWhere(
        cluster,
        (replicas) => `${replicas}` === `${cluster.table.preferenceList(WIDE_SLOT)}`,
      );
      const wide =
        prefix === 'job:' ? siteLeaderOf(cluster, [...us, 'n8'], wideKey) : leaderOf(cluster, wideKey)!;
      const tag = keyWhere(cluster, (replicas) => !replicas.includes(wide));
      const elements = Array.from({ length: 2000 }, (_, at) => `element-${at}`).join(' ');
      assert.equal(cluster.ask(origin, `RPUSH ${prefix}{${tag}}list ${elements}`), ':2000');
      // The loan never ends, as if other transactions kept using the partition.
      t.mock.method(Borrower.prototype, 'recall', () => 'kept');
      t.mock.method(Borrower.prototype, 'giveUpDispensable', () => []);
      assert.equal(cluster.ask(origin, `MSETNX ${prefix}{${tag}}a 1 ${prefix}{${wideKey}}b 2`), ':1');
      const loading = t.mock.method(Borrower.prototype, 'beforeLoading');
      assert.equal(cluster.ask(origin, `RPUSH ${prefix}{${tag}}list last`), ':2001');
      const returns = loading.mock.calls.filter(({ error }) => error !== undefined).length;
      assert.equal(returns, roundTripMs > 0 ? 1 : 3);
    });
  }
});
