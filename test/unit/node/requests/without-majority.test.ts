/** Updates of a group that has no majority: they wait for one, and then fail or fall back to leaderless quorums. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { withoutKeyNames } from '../../../../src/commands/acl/hidden-prefixes.ts';
import { hasHiddenKeyNames } from '../../../../src/http/key-names.ts';
import { oldPlacement } from '../../../../src/migrate/old-placement.ts';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { FALLBACK_KEPT_MS, FALLBACK_RECORD_KEY } from '../../../../src/node/logged/origin/fallback-record.ts';
import { databasePrefix } from '../../../../src/ring/databases.ts';
import { PumpedCluster, type PumpedOptions, updatesForTests } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze, outcomeOf, replyOf } from '../../../support/pumped-faults.ts';
import { electedKey } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { asTransactions } from '../../../support/update-functions.ts';

const { silenceMaxMs } = NODE_LIMITS_DEFAULT;

/** Five nodes, with a counter at 1 on n2, n1 and n3, of which n2 leads. */
function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ nodes: 5, style: oldPlacement, policy: 'PA/EC', ...options });
  const key = electedKey(cluster, 'n2', 'n1', 'n3');
  const increment = (id: string) => cluster.update(id, key, 'incr');
  replyOf(cluster, increment('n4'));
  const fallbacks = (): number =>
    cluster.ids.reduce((sum, id) => sum + cluster.node(id).stats().updatesWithoutMajority, 0);
  return { cluster, key, increment, fallbacks };
}

function killFollowers(cluster: PumpedCluster): void {
  cluster.kill('n1');
  cluster.kill('n3');
}

describe('an update without a majority', () => {
  for (const origin of ['n2', 'n4']) {
    it(`waits at ${origin} until the replicas are marked down, then uses fallback nodes, and later ones do not wait`, () => {
      const { cluster, increment, fallbacks } = begin();
      killFollowers(cluster);
      const first = increment(origin);
      const statuses = (): string[] =>
        ['n1', 'n3'].map((id) => cluster.node(origin).members()[Number(id[1]) - 1]!.status);
      advanceUntil(cluster, () => first.isDone || statuses().every((status) => status === 'down'));
      assert.deepEqual(statuses(), ['down', 'down']);
      assert.ok(advanceUntil(cluster, () => first.isDone) <= 20);
      const second = increment(origin);
      cluster.pump();
      assert.deepEqual([first.reply, second.reply, fallbacks()], [2, 3, 2]);
      cluster.finish();
    });
  }

  it('keeps the later requests of its connection from timing out meanwhile', () => {
    const { cluster, key } = begin();
    killFollowers(cluster);
    const options = { order: new ConnectionOrder() };
    const [update, read] = [cluster.update('n4', key, 'incr', [], options), cluster.read('n4', key, options)];
    assert.deepEqual([outcomeOf(cluster, read), update.reply], ['ok', 2]);
    cluster.finish();
  });

  it('fails at a node without peers, and does not count as a fallback', () => {
    const { cluster, increment, fallbacks } = begin();
    for (const id of ['n1', 'n3', 'n4', 'n5']) cluster.kill(id);
    const call = increment('n2');
    advanceUntil(cluster, () => call.isDone);
    assert.deepEqual([call.error?.code, call.error?.outcome, fallbacks()], ['quorum-unreachable', 'fail', 0]);
    cluster.finish();
  });

  it('stays exact if a replica returns while it is only suspected', () => {
    const { cluster, increment, fallbacks } = begin();
    cluster.kill('n3');
    cluster.isolate('n1');
    const call = increment('n4');
    cluster.advance(2.5 * silenceMaxMs, 20);
    cluster.healAll();
    assert.deepEqual([replyOf(cluster, call), fallbacks()], [2, 0]);
    cluster.finish();
  });

  it('stays exact if the majority returned while its origin was frozen', () => {
    const { cluster, increment, fallbacks } = begin();
    cluster.isolate('n1');
    cluster.isolate('n3');
    const call = increment('n2');
    cluster.advance(100, 20);
    const thaw = freeze(cluster, 'n2');
    cluster.advance(1.5 * silenceMaxMs, 20);
    thaw();
    cluster.advance(60, 20);
    cluster.healAll();
    assert.deepEqual([replyOf(cluster, call), fallbacks()], [2, 0]);
    cluster.finish();
  });

  it('stays exact if it arrives at a resumed origin that was frozen during a search for the leader', () => {
    const { cluster, increment, fallbacks } = begin();
    cluster.advance(100, 20);
    cluster.kill('n2');
    const first = increment('n4');
    const thaw = freeze(cluster, 'n4');
    cluster.advance(2 * silenceMaxMs, 20);
    thaw();
    const second = increment('n4');
    assert.deepEqual([replyOf(cluster, first), replyOf(cluster, second), fallbacks()], [2, 3, 0]);
    cluster.finish();
  });

  it('stays exact while a restarted replica waits for a member that is down', () => {
    const { cluster, increment, fallbacks } = begin();
    cluster.advance(2000, 100);
    killFollowers(cluster);
    cluster.restart('n1');
    const first = increment('n4');
    assert.deepEqual([replyOf(cluster, first), replyOf(cluster, increment('n2')), fallbacks()], [2, 3, 0]);
    cluster.finish();
  });

  it('never runs without a leader under a strict quorum', () => {
    const { cluster, key, fallbacks } = begin({ policy: 'PC/EL' });
    cluster.advance(2000, 100);
    killFollowers(cluster);
    cluster.restart('n1');
    const call = cluster.update('n2', key, 'incr', [], { timeoutMs: 200 });
    assert.deepEqual([outcomeOf(cluster, call), fallbacks()], ['fail', 0]);
    cluster.finish();
  });

  it('with a timeout of its own fails until the replicas are marked down', () => {
    const { cluster, key, fallbacks } = begin();
    const increment = () => cluster.update('n4', key, 'incr', [], { timeoutMs: 200 });
    killFollowers(cluster);
    assert.deepEqual([outcomeOf(cluster, increment()), fallbacks()], ['fail', 0]);
    cluster.advance(4 * silenceMaxMs, 50);
    assert.equal(replyOf(cluster, increment()), 2);
    cluster.finish();
  });

  it('does not wait if it is read-only', () => {
    const { cluster, key } = begin();
    killFollowers(cluster);
    const get = cluster.update('n4', key, 'get', [], { isReadOnly: true });
    cluster.pump();
    assert.equal(get.reply, '1');
    cluster.finish();
  });

  it('fails with nothing written under a linearizable policy', () => {
    const { cluster, key, increment, fallbacks } = begin({ policy: 'PC/EC' });
    killFollowers(cluster);
    assert.deepEqual([outcomeOf(cluster, increment('n4')), fallbacks()], ['fail', 0]);
    const failures = cluster.ids.map((id) => cluster.node(id).stats().failuresQuorum);
    assert.deepEqual(failures, [0, 0, 0, 1, 0], 'it counts as one failure, however often it was tried');
    cluster.restart('n1');
    cluster.finish();
    assert.equal(cluster.mustRead('n2', key), '1');
  });

  for (const [when, outcome] of [
    ['before', 'ok'],
    ['after', 'unknown'],
  ] as const) {
    it(`never falls back if a leader may have received it, and is ${outcome} if a majority returns ${when} its deadline`, () => {
      const { cluster, key, increment, fallbacks } = begin();
      cluster.hold('n2', 'n4');
      const call = increment('n4');
      cluster.pump();
      cluster.kill('n2');
      cluster.isolate('n1');
      cluster.releaseAll();
      cluster.advance(2 * silenceMaxMs, 20);
      assert.equal(call.isDone, false);
      if (when === 'before') cluster.healAll();
      assert.deepEqual([outcomeOf(cluster, call), fallbacks()], [outcome, 0]);
      assert.doesNotMatch(call.error?.message ?? '', /nothing was/);
      cluster.finish();
      assert.equal(cluster.mustRead('n3', key), '2');
    });
  }

  it('fails with nothing written once all disks are known to be full', () => {
    const { cluster, key } = begin({ policy: 'PC/EC' });
    for (const id of ['n1', 'n2', 'n3'])
      cluster.machine(id).storage.writeError = new CodedError('storage-full', 'fail', 'full');
    // The first entry reveals it, and is stored once there is room.
    assert.equal(outcomeOf(cluster, cluster.update('n4', `{${key}}first`, 'incr')), 'unknown');
    assert.equal(outcomeOf(cluster, cluster.update('n4', key, 'incr')), 'fail');
    cluster.finish();
    assert.equal(cluster.mustRead('n3', key), '1');
  });

  it('is seen by the leader once the majority is back', () => {
    const { cluster, increment } = begin();
    killFollowers(cluster);
    assert.equal(replyOf(cluster, increment('n4')), 2);
    cluster.restart('n1');
    cluster.restart('n3');
    assert.equal(replyOf(cluster, increment('n4')), 3);
    cluster.finish();
  });
});

describe('a linearizable update', () => {
  it('waits for an election that takes more than half of its timeout', () => {
    const { cluster, increment } = begin({ policy: 'PC/EC' });
    cluster.advance(100, 20);
    const disks = ['n1', 'n3'].map((id) => cluster.machine(id).storage);
    for (const disk of disks) disk.automatic = false;
    cluster.kill('n2');
    cluster.advance(20, 20);
    const call = increment('n4');
    cluster.advance(1.6 * silenceMaxMs, 20);
    for (const disk of disks) {
      disk.automatic = true;
      while (disk.pending.length > 0) disk.complete();
    }
    assert.equal(replyOf(cluster, call), 2);
    cluster.finish();
  });
});

describe('a read without a majority', () => {
  it('counts as one request in flight', () => {
    const { cluster, key } = begin();
    killFollowers(cluster);
    cluster.advance(2 * silenceMaxMs, 20);
    const read = cluster.read('n2', key);
    assert.deepEqual([read.isDone, cluster.node('n2').stats().requestsInFlight], [false, 1]);
    assert.equal(outcomeOf(cluster, read), 'ok');
    cluster.finish();
  });
});

describe('the record of updates without a majority', () => {
  /** n4 has run two increments of `stock:…` and one of `lock:…` without a majority. */
  function afterFallback() {
    const { cluster, key } = begin();
    const remembered = () => cluster.node('n4').status().withoutMajority;
    const increment = (prefix: string) => replyOf(cluster, cluster.update('n4', `${prefix}{${key}}`, 'incr'));
    killFollowers(cluster);
    cluster.advance(7000, 50);
    cluster.mustWrite('n4', `plain:{${key}}`, 'v');
    assert.equal(remembered(), undefined);
    const firstAt = cluster.node('n4').wall();
    increment('lock:');
    cluster.advance(1000, 50);
    increment('stock:');
    increment('stock:');
    const prefixes = [
      { prefix: 'stock:', updates: 2 },
      { prefix: 'lock:', updates: 1 },
    ];
    const expected = {
      updates: 3,
      firstAt,
      lastAt: firstAt + 1000,
      ageMs: 0,
      prefixes,
      hasMorePrefixes: false,
    };
    assert.deepEqual(remembered(), expected);
    const restart = (): void => {
      cluster.kill('n4');
      cluster.restart('n4');
    };
    return { cluster, remembered, increment, expected, restart };
  }

  it('outlasts the outage and a crash, leaves the verdict alone, and ends a day after the last update', () => {
    const { cluster, remembered, expected, restart } = afterFallback();
    cluster.advance(300, 50);
    restart();
    cluster.restart('n1');
    cluster.restart('n3');
    advanceUntil(cluster, () => cluster.node('n4').status().verdict === 'well');
    assert.deepEqual({ ...remembered(), ageMs: 0 }, expected);
    assert.equal(cluster.node('n2').status().withoutMajority, undefined);
    cluster.advanceClocks(FALLBACK_KEPT_MS - remembered()!.ageMs - 1);
    assert.equal(remembered()?.updates, 3);
    cluster.advanceClocks(1);
    assert.equal(remembered(), undefined);
  });

  it('is stored by a node that writes nothing else, also after a failed write, and when it stops', () => {
    const cluster = new PumpedCluster({ nodes: 1 });
    const { storage } = cluster.machine('n1');
    cluster.advance(3000, 50);
    storage.writeError = new CodedError('storage-full', 'fail', 'full');
    cluster.node('n1').groups.environment.fallbacks.add(['a:1']);
    cluster.advance(600, 50);
    storage.writeError = undefined;
    cluster.advance(300, 50);
    assert.ok(storage.entries.has(FALLBACK_RECORD_KEY));
    cluster.node('n1').groups.environment.fallbacks.add([`${databasePrefix(3)}a:2`, 'a:3']);
    cluster.node('n1').stop();
    cluster.pump();
    cluster.kill('n1');
    cluster.restart('n1');
    assert.deepEqual(cluster.node('n1').status().withoutMajority?.prefixes, [{ prefix: 'a:', updates: 2 }]);
  });

  it('names the prefixes of all keys of a transaction in one slot', () => {
    const updates = new Map([...OPERATIONS, ...asTransactions(updatesForTests)]);
    const { cluster, key } = begin({ updates });
    killFollowers(cluster);
    cluster.advance(7000, 50);
    const client = new PumpedClient(cluster, 'n4');
    assert.equal(client.ask('MULTI', `INCR a:{${key}}`, `INCR b:{${key}}`, 'EXEC'), '*2|:1|:1|');
    assert.deepEqual(cluster.node('n4').status().withoutMajority?.prefixes, [
      { prefix: 'a:', updates: 1 },
      { prefix: 'b:', updates: 1 },
    ]);
  });

  it('names the prefixes of a transaction that has a key with siblings', () => {
    const updates = new Map([...OPERATIONS, ...asTransactions(updatesForTests)]);
    const policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' } as const;
    const { cluster, key } = begin({ updates, rules: [{ prefix: 's:', policy }] });
    killFollowers(cluster);
    cluster.advance(7000, 50);
    const client = new PumpedClient(cluster, 'n4');
    const commands = [`INCR a:{${key}}`, `INCR b:{${key}}`, `SET s:{${key}} x`];
    assert.equal(client.ask('MULTI', ...commands, 'EXEC'), '*3|:1|:1|+OK|');
    const prefixes = cluster
      .node('n4')
      .status()
      .withoutMajority?.prefixes.map(({ prefix }) => prefix);
    assert.deepEqual(prefixes, ['a:', 'b:', 's:']);
  });

  it('keeps eight prefixes, which need a login', () => {
    const { cluster, remembered, increment, restart } = afterFallback();
    for (let at = 0; at < 20; at++) increment(`${at}`.padEnd(60, 'x'));
    for (let at = 0; at < 20; at++) increment(`p${at}:`);
    cluster.advance(300, 50);
    const { prefixes, hasMorePrefixes, updates } = remembered()!;
    assert.deepEqual([prefixes.length, hasMorePrefixes, updates], [8, true, 43]);
    assert.ok(prefixes.some(({ prefix }) => prefix.endsWith('…')));
    restart();
    assert.deepEqual(remembered()?.prefixes, prefixes);
    const hidden = withoutKeyNames(cluster.node('n4').status());
    assert.deepEqual(hidden.withoutMajority?.prefixes, [{ prefix: '<hidden>', updates: 43 }]);
    assert.ok(hasHiddenKeyNames(hidden));
  });

  it('is dropped if it is damaged', () => {
    const { cluster, remembered, restart } = afterFallback();
    cluster.advance(300, 50);
    cluster.machine('n4').storage.entries.get(FALLBACK_RECORD_KEY)![0]! ^= 1;
    restart();
    assert.deepEqual([cluster.machine('n4').started?.error, remembered()], [undefined, undefined]);
  });
});
