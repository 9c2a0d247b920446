/** Reads of several keys, and read-only transactions, on a replica's own rows behind a read barrier. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { Stream } from '../../../../src/node/logged/origin/stream.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { elect } from '../../../support/pumped-logs.ts';

const members = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, at) => `${from + at}`.padStart(100, 'm'));

function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster(options);
  elect(cluster, 'n1', 'a');
  const [leader, follower] = [cluster.client('n1'), cluster.client('n2')];
  leader.askAndWait('MSET a 1 b 2');
  cluster.advance(100);
  /** Sends a pipeline to the follower, and returns its replies. */
  const repliesOf = (...lines: string[]): string[] => awaitReplies(cluster, follower.sendAll(lines));
  const transactions = () => cluster.node('n2').stats().updates;
  return { cluster, leader, follower, repliesOf, transactions };
}

/** Makes the follower's wall clock gain a millisecond with each reading. */
function hasten(t: TestContext, cluster: CommandCluster): void {
  const { clock } = cluster.machine('n2');
  t.mock.method(clock, 'wall', () => clock.wallMs++);
}

describe('reads of several keys behind a barrier', () => {
  it('have the replies of a transaction at the leader, and need none', () => {
    const { cluster, leader, repliesOf, transactions } = begin();
    leader.askAndWait(
      ['SADD', 'parts', ...members(0, 100)],
      ['SADD', 'more', ...members(90, 200)],
      ['SADD', 'few', ...members(95, 105)],
      'ZADD z 1 x 2 y',
      'HSET h f v',
      'RPUSH l x y',
      'PFADD p x y',
      'PFADD q y z',
    );
    cluster.advance(100);
    const commands = [
      'MGET a absent h b a',
      'EXISTS a absent parts a',
      'SINTER parts more',
      'SINTER parts few more',
      'SINTER parts a',
      'SDIFF parts more few',
      'SUNION few absent',
      'SINTERCARD 2 parts more LIMIT 3',
      'ZUNION 2 z few WITHSCORES',
      'PFCOUNT p q',
      'LCS a b',
      'HGETALL h',
      'LRANGE l 0 -1',
      'TTL a',
      'GET h',
    ];
    for (const command of commands) {
      // The write makes the leader run the transaction.
      const expected = leader.askAndWait('MULTI', command, 'SET other 1', 'EXEC');
      const before = transactions();
      const [alone] = repliesOf(command);
      const inTransaction = repliesOf('MULTI', command, 'EXEC')[2];
      assert.equal(`*2|${alone}+OK|`, expected, command);
      assert.equal(inTransaction, `*1|${alone}`, command);
      assert.equal(transactions(), before, command);
    }
    cluster.finish();
  });

  it('share one request with the other reads of their iteration', (t) => {
    const { cluster } = begin();
    const { mock } = t.mock.method(Stream.prototype, 'add');
    const answers = [['MGET a b'], ['GET a'], ['MULTI', 'GET b', 'PING', 'EXISTS a b', 'EXEC']].map((lines) =>
      cluster.client('n2').send(...lines),
    );
    cluster.pump();
    assert.deepEqual(answers.map(shown), ['*2|$1|1|$1|2|', '$1|1|', '*3|$1|2|+PONG|:2|']);
    assert.equal(mock.callCount(), 1);
    cluster.finish();
  });

  it('see a write that was acknowledged while their node heard nothing of it', () => {
    const { cluster, leader, follower } = begin();
    cluster.hold('n1', 'n2');
    assert.equal(leader.askAndWait('MSET a 3 b 4'), '+OK|');
    const other = cluster.client('n2');
    for (const line of ['MULTI', 'GET a', 'GET b']) other.send(line);
    const answers = [follower.send('MGET a b'), other.send('EXEC')];
    cluster.pump();
    assert.ok(answers.every(({ pending }) => pending));
    cluster.releaseAll();
    cluster.advance(50);
    assert.deepEqual(answers.map(shown), ['*2|$1|3|$1|4|', '*2|$1|3|$1|4|']);
    cluster.finish();
  });

  it('keep their place among the commands of a connection', () => {
    const { cluster, repliesOf } = begin();
    const replies = repliesOf(
      ...['MGET a b', 'SET a 5', 'MULTI', 'GET a', 'GET b', 'EXEC', 'SET b 6', 'MGET a b'],
      ...['MULTI', 'GET a', 'SELECT 1', 'GET a', 'EXEC', 'MGET a b'],
    );
    assert.deepEqual(
      replies.filter((reply) => reply.startsWith('*')),
      ['*2|$1|1|$1|2|', '*2|$1|5|$1|2|', '*2|$1|5|$1|6|', '*3|$1|5|+OK|$-1|', '*2|$-1|$-1|'],
    );
    cluster.finish();
  });

  /** Returns how many of two keys with the same expiry a series of reads finds, while the clock passes that time. */
  function countsAtExpiry(t: TestContext, options: PumpedOptions): Set<string> {
    const { cluster, leader, repliesOf } = begin(options);
    const { clock } = cluster.machine('n2');
    const expireAt = clock.wallMs + 1000;
    leader.askAndWait(`PEXPIREAT a ${expireAt}`, `PEXPIREAT b ${expireAt}`);
    cluster.advance(50);
    hasten(t, cluster);
    const counts = new Set<string>();
    for (let left = 0; left < 60; left++) {
      clock.wallMs = expireAt - left;
      counts.add(repliesOf('EXISTS a b')[0]!);
    }
    return counts;
  }

  it('see keys expire together', (t) => {
    assert.deepEqual(countsAtExpiry(t, {}), new Set([':0|', ':2|']));
  });

  it('do not under mutant snapshot-clock-moves', async (t) => {
    assert.ok(countsAtExpiry(t, await nodesWithMutant('snapshot-clock-moves')).has(':1|'));
  });

  it('see a field of a large hash expire together with another key', (t) => {
    const { cluster, leader, repliesOf } = begin();
    const { clock } = cluster.machine('n2');
    const expireAt = clock.wallMs + 1000;
    leader.askAndWait(['HSET', 'h', ...members(0, 200).flatMap((name) => [name, 'v'])]);
    for (let at = 0; at < 60; at++)
      leader.askAndWait(
        `HPEXPIREAT h ${expireAt + 1000 * at} FIELDS 1 ${members(at, at + 1)}`,
        `SET key${at} v PXAT ${expireAt + 1000 * at}`,
      );
    const replies = new Set<string>();
    hasten(t, cluster);
    for (let at = 0; at < 60; at++) {
      // Only the follower's clock is fast, and only during the read.
      cluster.advance(expireAt + 1000 * at - 100 - cluster.machine('n1').clock.wallMs, 50);
      clock.wallMs = expireAt + 1000 * at - at;
      replies.add(repliesOf('MULTI', `EXISTS key${at}`, `HEXISTS h ${members(at, at + 1)}`, 'EXEC')[3]!);
      clock.wallMs = cluster.machine('n1').clock.wallMs;
    }
    for (const reply of replies) assert.match(reply, /^\*2\|:(\d)\|:\1\|$/);
  });

  it('become a transaction if a row has arrived around the log meanwhile', () => {
    const { cluster, follower, transactions } = begin();
    const { replica } = cluster.node('n2').groups.environment.context;
    const before = transactions();
    const answer = follower.send('MGET a b');
    cluster.endIteration('n2');
    replica.unloggedChanges[slotOf('b')] = replica.unloggedCount + 1;
    cluster.pump();
    assert.equal(shown(answer), '*2|$1|1|$1|2|');
    assert.equal(transactions(), before + 1);
    cluster.finish();
  });

  it('become a transaction if their values are large together, and count each lookup once', () => {
    const { cluster, leader, repliesOf, transactions } = begin();
    const value = 'v'.repeat(0.6 * LARGE_BYTES);
    const bulk = `$${value.length}|${value}|`;
    leader.askAndWait(['SET', 'large', value]);
    const before = transactions();
    assert.ok(repliesOf('MULTI', 'GET a', 'GET large', 'GET large', 'EXEC')[4] === `*3|$1|1|${bulk}${bulk}`);
    assert.ok(repliesOf('MGET absent large large')[0] === `*3|$-1|${bulk}${bulk}`);
    assert.equal(transactions(), before + 2);
    assert.deepEqual(cluster.lookups(), { hits: 5, misses: 1 });
    cluster.finish();
  });

  it('count as a use of their keys if a read of one key does', (t) => {
    const { cluster, repliesOf } = begin();
    const { mock } = t.mock.method(
      cluster.node('n2').groups.environment.lane('cluster').node.accesses,
      'touch',
    );
    const usesOf = (...lines: string[]): number => {
      mock.resetCalls();
      repliesOf(...lines);
      return mock.callCount();
    };
    const uses = () => [
      usesOf('MGET a b'),
      usesOf('TOUCH a b'),
      usesOf('EXISTS a b'),
      usesOf('MULTI', 'TTL a', 'TYPE b', 'EXEC'),
    ];
    assert.deepEqual(uses(), [2, 2, 0, 0]);
    repliesOf('CLIENT NO-TOUCH ON');
    assert.deepEqual(uses(), [0, 2, 0, 0]);
    cluster.finish();
  });

  it('leave a transaction with WATCH to fail if its key has changed', () => {
    const { cluster, leader, repliesOf } = begin();
    repliesOf('WATCH a');
    leader.askAndWait('SET a 3');
    assert.equal(repliesOf('MULTI', 'GET b', 'EXEC')[2], '*-1|');
    cluster.finish();
  });

  it('are refused if the user may not read one of the keys', () => {
    const { cluster, repliesOf } = begin();
    assert.deepEqual(repliesOf('ACL SETUSER reader on >secret ~a +@all', 'AUTH reader secret'), [
      '+OK|',
      '+OK|',
    ]);
    assert.equal(repliesOf('MGET a a')[0], '*2|$1|1|$1|1|');
    assert.match(repliesOf('MGET a b')[0]!, /^-NOPERM/);
    assert.match(repliesOf('MULTI', 'GET a', 'GET b', 'EXEC')[3]!, /^-EXECABORT/);
    cluster.finish();
  });

  it('go to the next leader if this one dies', () => {
    const { cluster, follower } = begin();
    const answer = follower.sendAll(['MULTI', 'GET a', 'GET b', 'EXEC'])[3]!;
    cluster.endIteration('n2');
    cluster.kill('n1');
    cluster.advance(1000);
    assert.equal(shown(answer), '*2|$1|1|$1|2|');
  });
});
