/** A cluster with several sites, without periodic anti-entropy. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../../src/node/api/events.ts';
import { type Message, TOPIC_CHANNEL } from '../../../../src/node/api/pubsub.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { textOf } from '../../../support/pumped-cluster.ts';
import { awaitReplies, awaitReply, CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, cutBetween, deliverOne } from '../../../support/pumped-faults.ts';
import { elect, siteLeaderOf } from '../../../support/pumped-logs.ts';
import { AvailableSites, eu, MultiSiteCluster, us } from '../../../support/pumped-sites.ts';

describe('an available key', () => {
  it('is read, written and updated without a message from another site, and then reaches all replicas', () => {
    const cluster = new AvailableSites();
    cluster.holdFrom(us);
    const client = cluster.client('n5');
    const replies = ['SET k v', 'GET k', 'HSET h f v', 'HGET h f', 'DBSIZE'].map((command) =>
      client.ask(command),
    );
    assert.deepEqual(replies, ['+OK|', '$1|v|', ':1|', '$1|v|', ':2|']);
    assert.deepEqual(cluster.holders('k'), us);
    cluster.advance(300);
    assert.ok(cluster.lag('us', 'eu') >= 300);
    cluster.releaseAll();
    cluster.advance(20);
    assert.deepEqual([cluster.holders('k'), cluster.holders('h')], [cluster.ids, cluster.ids]);
    assert.equal(cluster.lag('us', 'eu'), 0);
    cluster.finish();
  });

  it('crosses the inter-site link once for each site', () => {
    const cluster = new AvailableSites();
    const client = cluster.client('n1');
    const keys = Array.from({ length: 200 }, (_, at) => `key:${at}`);
    const value = 'v'.repeat(200);
    cluster.interSiteBytes = 0;
    for (const [at, key] of keys.entries())
      client.ask(at % 2 === 0 ? `SET ${key} ${value}` : `HSET ${key} f ${value}`);
    cluster.advance(20);
    const rowBytes = keys.reduce(
      (sum, key) => sum + rowKeyOf(key).length + cluster.stored('n6', key)!.length,
      0,
    );
    const ratio = cluster.interSiteBytes / (2 * rowBytes);
    assert.ok(ratio > 1 && ratio <= 1.3, `${ratio}`);
  });

  for (const [name, sites, isLogged] of [
    ['a leader', 'eu eu eu us us us w', true],
    ['a non-replica', 'eu eu eu us us us w eu', false],
  ] as const) {
    it(`that ${name} wrote during an outage causes no hint, shows as lag, and is caught up`, () => {
      const cluster = new AvailableSites(sites, isLogged ? {} : { policy: SLOPPY_QUORUMS });
      cluster.disableDetours();
      const writer = isLogged ? siteLeaderOf(cluster, eu, 'k') : 'n8';
      const key = isLogged ? 'k' : cluster.keyNotAt(writer);
      // Only the writer loses the site, so no other node compares when it returns.
      cutBetween(cluster, writer, ...us);
      cluster.advance(1500, 50);
      assert.equal(cluster.ask(writer, `SET ${key} v`), '+OK');
      assert.equal(cluster.stored('n4', key), undefined);
      cluster.advance(250);
      assert.ok(cluster.lag('eu', 'us') >= 250);
      assert.ok(cluster.ids.every((id) => cluster.node(id).status().hints!.targets.length === 0));
      if (isLogged) cluster.healAll();
      advanceUntil(cluster, () => us.every((id) => cluster.stored(id, key) !== undefined), 20_000);
      advanceUntil(cluster, () => cluster.lag('eu', 'us') === 0, 20_000);
    });
  }

  it('reaches the other sites if its writer dies before it has relayed it', () => {
    const cluster = new AvailableSites();
    const writer = siteLeaderOf(cluster, us, 'k');
    for (const to of cluster.outside(us)) cluster.hold(writer, to);
    assert.equal(cluster.client(writer).ask('SET k v'), '+OK|');
    cluster.kill(writer);
    advanceUntil(
      cluster,
      () => cluster.outside([writer]).every((id) => cluster.holders('k').includes(id)),
      20_000,
    );
  });

  it('is left to anti-entropy if its relay would take the capacity of the clients in another site', () => {
    const limits = { repairIntervalMs: 1e9, horizonIntervalMs: 1e9, requestsMax: 8 };
    const cluster = new AvailableSites('eu eu eu us us us', { limits });
    const keys = Array.from({ length: 150 }, (_, at) => `key:${at}`);
    // The receivers wait for a replica that is silent.
    for (const id of ['n4', 'n5']) cluster.hold('n6', id);
    for (const key of keys) cluster.ask('n1', `SET ${key} v`);
    assert.deepEqual(
      ['n4', 'n5'].map((id) => cluster.ask(id, 'SET own v')),
      ['+OK', '+OK'],
    );
    cluster.releaseAll();
    advanceUntil(cluster, () => keys.every((key) => cluster.stored('n4', key) !== undefined), 20_000);
  });

  it('goes to the next replica of a site if the first dies', () => {
    const cluster = new AvailableSites();
    const key = cluster.keyOf('n1');
    cluster.hold(siteLeaderOf(cluster, us, key), 'n1');
    cluster.client('n5').ask(`SET ${key} v`);
    cluster.kill('n1');
    cluster.advance(20);
    assert.deepEqual(cluster.holders(key), cluster.outside(['n1']));
  });

  it('accepts writes on both sides of a network partition, and collections merge', () => {
    const cluster = new AvailableSites();
    cluster.isolateSite(us);
    assert.deepEqual([cluster.ask('n1', 'SADD s a'), cluster.ask('n4', 'SADD s b')], [':1', ':1']);
    assert.match(cluster.ask('n1', 'FLUSHALL'), /^-TRYAGAIN .*nothing was flushed/);
    cluster.healAll();
    advanceUntil(cluster, () => ['n2', 'n5'].every((id) => cluster.ask(id, 'SCARD s') === ':2'), 20_000);
  });

  it('is served by another site if its own has no quorum, and for the clients of a witness', () => {
    const cluster = new AvailableSites();
    cluster.kill('n5');
    cluster.kill('n6');
    for (const at of ['n4', 'n7']) {
      const replies = [`SET ${at} v`, `APPEND ${at} w`, `GET ${at}`].map((command) =>
        cluster.ask(at, command),
      );
      assert.deepEqual(replies, ['+OK', ':2', '$2|vw']);
      cluster.advance(20);
      assert.equal(textOf(cluster.stored('n2', at)), 'vw');
    }
  });

  it('refuses increments of bit fields, which would overwrite each other', () => {
    const cluster = new AvailableSites();
    const command = 'BITFIELD b INCRBY u8 0 1';
    assert.match(cluster.ask('n4', command), /^-ERR increments .* HOME=site or PC\/EC/);
    assert.equal(cluster.ask('n4', 'BITFIELD b SET u8 0 1'), '*1|:0');
    assert.equal(new AvailableSites('eu eu eu w').ask('n1', command), '*1|:1');
  });
});

describe('a key with a home', () => {
  it('is updated there for every site, exactly once although its leader dies', () => {
    const cluster = new AvailableSites();
    assert.deepEqual(
      ['n1', 'n4', 'n7'].map((at) => cluster.ask(at, 'INCR job:n')),
      [':1', ':2', ':3'],
    );
    for (const id of us) cluster.hold(id, 'n1');
    const answer = cluster.client('n1').send('INCR job:n');
    cluster.pump();
    cluster.kill(siteLeaderOf(cluster, us, 'job:n'));
    cluster.releaseAll();
    assert.deepEqual([awaitReply(cluster, answer), cluster.ask('n2', 'GET job:n')], [':4|', '$1|4']);
  });

  it('is taken over by the local site during an outage, unless its quorum is strict', () => {
    const cluster = new AvailableSites();
    cluster.ask('n1', 'INCR job:n');
    cluster.advance(20);
    cluster.isolateSite(us);
    assert.equal(cluster.ask('n1', 'INCR job:n'), ':2');
    for (const command of ['INCR only:n', 'SET only:n 1', 'GET only:n'])
      assert.match(cluster.ask('n1', command), /^-TRYAGAIN/);
    assert.equal(cluster.ask('n4', 'INCR only:n'), ':1');
  });

  it('is not taken over for a retry, because only its home may have the record of the first attempt', () => {
    const cluster = new AvailableSites();
    const once = (id: string, attempt: string) => `DURE.ONCE ${id} 1700000000000000 ${attempt} INCR job:n`;
    cluster.isolateSite(us);
    assert.equal(cluster.ask('n4', once('a', 'FIRST')), ':1');
    assert.match(cluster.ask('n1', once('a', 'RETRY')), /^-TRYAGAIN/);
    assert.equal(cluster.ask('n1', once('b', 'FIRST')), ':1');
  });

  it('counts a read in the local site as a fallback, also with one replica in each site', () => {
    const cluster = new AvailableSites('eu us', { replicas: 1, rules: [] });
    cluster.ask('n1', 'DURE.POLICY SET job: PA/EC HOME=us');
    cluster.ask('n1', 'SET job:n 1');
    // The group of the site eu has a leader, and could serve the read at once.
    cluster.ask('n1', 'INCR other');
    cluster.advance(20);
    cluster.isolateSite(['n2']);
    assert.equal(cluster.ask('n1', 'GET job:n'), '$1|1');
    assert.equal(cluster.node('n1').stats().requestsWithoutMajority, 1);
  });

  it('is reported as expired by a replica in another site', () => {
    const cluster = new AvailableSites();
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf('Ex')]]), assert.ifError);
    cluster.advance(100);
    const expired: string[] = [];
    const take = ({ payload }: Message): void => void expired.push(byteString(payload));
    cluster.node('n1').pubsub.subscribe(TOPIC_CHANNEL, ['__keyevent@0__:expired'], { take }, () => {});
    assert.equal(cluster.ask('n1', 'SET only:session v PX 200'), '+OK');
    cluster.advance(600, 50);
    assert.deepEqual(expired, ['only:session']);
  });

  it('fails a WATCH in another site only if it has changed, also after a delete', () => {
    const cluster = new AvailableSites();
    const client = cluster.client('n1');
    const exec = () => client.askAndWait('MULTI', 'SET only:k v', 'EXEC');
    for (const command of ['SET only:k v', 'DEL only:k', 'WATCH only:k']) client.askAndWait(command);
    assert.equal(exec(), '*1|+OK|');
    for (const command of ['DEL only:k', 'WATCH only:k']) client.askAndWait(command);
    cluster.client('n4').askAndWait('SET only:k w', 'DEL only:k');
    assert.equal(exec(), '*-1|');
  });

  it('shares no transaction with other keys, and MSET and MGET are split', () => {
    const cluster = new AvailableSites();
    assert.equal(cluster.ask('n1', 'MSET job:a 1 lock:b 2 c 3'), '+OK');
    assert.equal(cluster.ask('n1', 'MGET job:a lock:b c'), '*3|$1|1|$1|2|$1|3');
    const client = cluster.client('n1');
    assert.match(client.askAndWait('MULTI', 'SET job:{t} 1', 'SET {t} 1', 'EXEC'), /must have the same home/);
    assert.deepEqual(cluster.holders('{t}'), []);
  });

  it('must name a site, and cannot be linearizable', () => {
    const cluster = new AvailableSites();
    assert.match(
      cluster.ask('n1', 'DURE.POLICY SET x: PA/EC HOME=ap'),
      /there is no site ap: the cluster has eu, us, w/,
    );
    assert.match(cluster.ask('n1', 'DURE.POLICY SET x: PC/EC HOME=eu'), /cannot have a HOME/);
    assert.match(cluster.ask('n1', 'DURE.WITH PA/EC HOME=eu DO GET k'), /apply to a prefix/);
    cluster.ask('n1', 'DURE.POLICY SET x: PA/EC home=EU');
    assert.equal(cluster.node('n6').policyOf('x:1').home, 'eu');
  });
});

describe('a linearizable key', () => {
  for (const [name, lost] of Object.entries({ eu, us })) {
    it(`survives the loss of ${name}, whose last write only the witness shared`, () => {
      const cluster = new MultiSiteCluster();
      const survivors = cluster.outside([...lost, 'n7']);
      cluster.isolateSite(survivors);
      assert.equal(cluster.ask(lost[0]!, 'INCR lock:n'), ':1');
      assert.match(cluster.ask(survivors[0]!, 'GET lock:n'), /^-TRYAGAIN only \d of 7 replicas/);
      for (const id of lost) cluster.kill(id);
      cluster.healAll();
      cluster.advance(200);
      assert.deepEqual(
        ['GET lock:n', 'INCR lock:n'].map((command) => cluster.ask(survivors[0]!, command)),
        ['$1|1', ':2'],
      );
    });
  }

  it('is reported to survive the loss of a site only while the others have a majority', () => {
    const survived = (cluster: MultiSiteCluster) =>
      cluster
        .node('n1')
        .status()
        .sites!.map(({ isLossSurvived }) => isLossSurvived);
    const cluster = new MultiSiteCluster();
    assert.deepEqual(survived(cluster), [true, true, true]);
    cluster.kill('n2');
    assert.deepEqual(survived(cluster), [true, false, true]);
    assert.deepEqual(survived(new MultiSiteCluster('eu eu eu us us us')), [false, false]);
  });
});

it('wrong clocks in the first site stop no write in the others', () => {
  const cluster = new AvailableSites('eu eu eu us us us ap ap ap');
  for (const id of eu) cluster.machine(id).clock.wallMs += 2000;
  cluster.advance(3000, 50);
  assert.deepEqual(
    ['SET k v', 'HSET h f v', 'INCR lock:n'].map((each) => cluster.ask('n4', each)),
    ['+OK', ':1', ':1'],
  );
  assert.equal(cluster.ask('n1', 'SET own v'), '+OK');
  advanceUntil(cluster, () => cluster.stored('n4', 'own') !== undefined, 30_000);
});

it('CLUSTER NODES lists only the local site, and PUBLISH counts another without waiting for it', () => {
  const cluster = new AvailableSites();
  const listed = (at: string) => cluster.ask(at, 'CLUSTER NODES').match(/ master /g)?.length ?? 0;
  assert.ok(listed('n4') <= 3);
  assert.match(cluster.ask('n4', 'CLUSTER INFO'), /cluster_known_nodes:3/);
  cluster.client('n1').askAndWait('SUBSCRIBE news');
  cluster.holdFrom(eu);
  assert.equal(cluster.client('n4').ask('PUBLISH news x'), ':1|');
});

it('a cluster loses no increment while it becomes the first site', () => {
  const cluster = new CommandCluster();
  const clients = cluster.clients();
  const answers = clients.map((client) => client.send('INCR n'));
  cluster.node('n2').changeTopology({ kind: 'site', name: 'eu', role: 'full' }, assert.ifError);
  const isNamed = () =>
    cluster.ids.every(
      (id) => cluster.node(id).topology.hasSites && cluster.node(id).topology.phase === 'steady',
    );
  for (let step = 0; !isNamed(); step++) {
    assert.ok(step < 5000);
    answers.push(cluster.client(cluster.ids[step % 3]!).send('INCR n'));
    cluster.advanceClocks(2);
    for (const id of cluster.ids) cluster.node(id).tick();
    cluster.endIterations();
    for (let frame = 0; frame < 6; frame++) deliverOne(cluster);
  }
  assert.deepEqual(new Set(awaitReplies(cluster, answers)), new Set(answers.map((_, at) => `:${at + 1}|`)));
});

it('a script that is in flight while the first site is named runs once', () => {
  const cluster = new CommandCluster();
  elect(cluster, 'n1', 'k');
  const script = "redis.call('INCR', KEYS[1]) return redis.call('INCR', 'undeclared')";
  cluster.hold('n3', 'n1');
  const answer = cluster.client('n3').send(['EVAL', script, '1', 'k']);
  cluster.node('n2').changeTopology({ kind: 'site', name: 'eu', role: 'full' }, assert.ifError);
  cluster.advance(200);
  assert.ok(answer.pending && cluster.node('n1').topology.hasSites);
  cluster.releaseAll();
  advanceUntil(cluster, () => cluster.ids.every((id) => cluster.node(id).topology.phase === 'steady'));
  assert.equal(shown(answer), ':1|');
  assert.equal(cluster.client('n2').askAndWait('MGET k undeclared'), '*2|$1|1|$1|1|');
});
