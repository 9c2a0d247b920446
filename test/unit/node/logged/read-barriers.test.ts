/** Reads that share one request: behind a read barrier, and across groups. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { ByteWriter, bytesOf } from '../../../../src/base/bytes.ts';
import { EXEC_TRANSACTION, encodePlainCommand } from '../../../../src/commands/transactions/codec.ts';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { Leader } from '../../../../src/node/logged/leader/leader.ts';
import { DoubleCollect } from '../../../../src/node/logged/origin/double-collect.ts';
import { Stream } from '../../../../src/node/logged/origin/stream.ts';
import {
  CHANGES_NONE,
  type ChangeCount,
  decodeLookupReply,
  lookUpRows,
  writeChangeCount,
  writeLookup,
} from '../../../../src/node/logged/row-lookups.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, cutBetween, freeze } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster(options);
  const keys = Array.from({ length: 40 }, (_, index) => `key${index}`);
  for (const client of cluster.clients()) for (const key of keys) client.askAndWait(`SET ${key} ${key}`);
  cluster.advance(100);
  const leader = leaderOf(cluster, 'key0')!;
  const follower = cluster.ids.find((id) => id !== leader)!;
  return { cluster, keys, leader, follower };
}

/** Returns a function that counts the requests which have entered a stream since this call. */
function countRequests(t: TestContext): () => number {
  const { mock } = t.mock.method(Stream.prototype, 'add');
  return () => mock.callCount();
}

const bulk = (text: string) => `$${text.length}|${text}|`;

describe('a read barrier', () => {
  it('does not add its wait to the timeout of its reads', (t) => {
    const { cluster, follower } = begin({ limits: { requestTimeoutMs: 800 } });
    t.mock.method(Stream.prototype, 'run', () => {});
    const answer = cluster.client(follower).send('GET key0');
    const elapsedMs = advanceUntil(cluster, () => !answer.pending);
    assert.match(shown(answer), /^-TRYAGAIN/);
    assert.ok(elapsedMs >= 800 && elapsedMs <= 840, `${elapsedMs} ms`);
  });

  it('is the only request of all reads of an iteration', (t) => {
    const { cluster, keys, follower } = begin();
    cluster.client(follower).askAndWait('HSET hash field value');
    const requests = countRequests(t);
    const pipelined = cluster.client(follower);
    const gets = keys.map((key) => pipelined.send(`GET ${key}`));
    const others = ['HGET hash field', 'STRLEN key10', 'GET absent', 'GET hash'].map((line) =>
      cluster.client(follower).send(line),
    );
    cluster.pump();
    assert.deepEqual(gets.map(shown), keys.map(bulk));
    assert.deepEqual(others.slice(0, 3).map(shown), [bulk('value'), ':5|', '$-1|']);
    assert.match(shown(others[3]!), /^-WRONGTYPE/);
    assert.equal(requests(), 1);
    cluster.finish();
  });

  it('takes no read that arrives after its question has left', (t) => {
    const { cluster, follower } = begin();
    const requests = countRequests(t);
    const first = cluster.client(follower).send('GET key0');
    cluster.endIteration(follower);
    const second = cluster.client(follower).send('GET key1');
    cluster.pump();
    assert.deepEqual([first, second].map(shown), [bulk('key0'), bulk('key1')]);
    assert.equal(requests(), 2);
    cluster.finish();
  });

  it('keeps the reads of a connection ahead of its later commands', () => {
    const { cluster, follower } = begin();
    const client = cluster.client(follower);
    const lines = ['GET key0', 'SET key0 new', 'GET key0', 'SELECT 1', 'GET key0', 'NONSENSE', 'GET key0'];
    const answers = client.sendAll(lines);
    cluster.pump();
    assert.deepEqual(
      answers.map((answer) => shown(answer).slice(0, 8)),
      [bulk('key0'), '+OK|', bulk('new'), '+OK|', '$-1|', '-ERR unk', '$-1|'],
    );
    cluster.finish();
  });

  it('serves no read behind one of its connection that has become a request', (t) => {
    const { cluster, follower } = begin();
    const large = 'v'.repeat(LARGE_BYTES + 1);
    cluster.client(follower).askAndWait(['SET', 'large', large]);
    const requests = countRequests(t);
    const client = cluster.client(follower);
    const answers = client.sendAll(['GET key0', 'GET large', 'GET key1']);
    cluster.advance(50);
    assert.deepEqual(answers.map(shown), [bulk('key0'), bulk(large), bulk('key1')]);
    assert.ok(requests() >= 3, 'the barrier, and a request for each of the last two reads');
    cluster.finish();
  });

  it('does not let one pipeline exceed limits.requestsMax', () => {
    const { cluster, follower } = begin({ limits: { requestsMax: 200 } });
    const client = cluster.client(follower);
    const answers = Array.from({ length: 300 }, () => client.send('GET key0'));
    answers.push(client.send('GETSET key0 new'));
    cluster.advance(50);
    assert.deepEqual(new Set(answers.map(shown)), new Set([bulk('key0')]));
    assert.equal(cluster.node(follower).stats().requestsInFlight, 0);
    cluster.finish();
  });

  it('leaves its reads to the next leader if this one dies', () => {
    const { cluster, leader, follower } = begin();
    const answer = cluster.client(follower).send('GET key0');
    cluster.endIteration(follower);
    cluster.kill(leader);
    cluster.advance(1000);
    assert.equal(shown(answer), bulk('key0'));
    const { failuresDeadline, failuresQuorum, requestsInFlight } = cluster.node(follower).stats();
    assert.deepEqual([failuresDeadline, failuresQuorum, requestsInFlight], [0, 0, 0]);
  });

  it('answers its reads when the node stops', () => {
    const { cluster, follower } = begin();
    const answer = cluster.client(follower).send('GET key0');
    cluster.node(follower).stop();
    assert.match(shown(answer), /^-/);
  });
});

describe('reads across groups', () => {
  it('share the requests of each round', (t) => {
    const { cluster, keys } = begin({ nodes: 5 });
    const requests = countRequests(t);
    const lists = [0, 10, 20, 30].map((first) => [...keys.slice(first, first + 10), 'absent']);
    const answers = lists.map((list) => cluster.client('n1').send(['MGET', ...list]));
    cluster.pump();
    assert.deepEqual(
      answers.map(shown),
      lists.map((list) => `*11|${list.slice(0, 10).map(bulk).join('')}$-1|`),
    );
    // The second collects of the four commands may begin in different iterations.
    assert.ok(requests() <= 3 * cluster.node('n1').groups.layout.groups.size, `${requests()} requests`);
    assert.equal(cluster.node('n1').stats().wideUpdates, 0);
    assert.equal(Math.max(...cluster.ids.map((id) => cluster.node(id).stats().loans)), 0);
    cluster.finish();
  });

  it('take one round if no slot has changed since their origin last heard of it', (t) => {
    const { cluster, keys } = begin({ nodes: 5 });
    const { size } = cluster.node('n1').groups.layout.groups;
    cluster.client('n1').askAndWait(['MGET', ...keys]);
    cluster.client('n2').askAndWait('SET unrelated new');
    const requests = countRequests(t);
    assert.equal(cluster.client('n1').ask(['MGET', ...keys]), `*40|${keys.map(bulk).join('')}`);
    assert.equal(requests(), size);
    cluster.finish();
  });

  it('see no write without one that was acknowledged before it', () => {
    for (const isReplica of [true, false]) {
      const { cluster, keys } = begin({ nodes: 5 });
      const holds = (key: string) => cluster.node('n1').table.isReplica(slotOf(key), 'n1');
      const late = keys.find((key) => holds(key) === isReplica && leaderOf(cluster, key) !== 'n1')!;
      const leader = leaderOf(cluster, late)!;
      const early = keys.find((key) => !holds(key) && leaderOf(cluster, key) !== leader)!;
      cluster.client('n1').askAndWait(['MGET', early, late]);
      cluster.hold('n1', leader);
      const answer = cluster.client('n1').send(['MGET', early, late]);
      cluster.pump();
      for (const key of [early, late]) assert.equal(cluster.client(leader).ask(['SET', key, 'new']), '+OK|');
      cluster.releaseAll();
      cluster.pump();
      assert.equal(shown(answer), `*2|${bulk('new')}${bulk('new')}`);
    }
  });

  it('see all of a flush or none, if their origin learns of it before the last row arrives', (t) => {
    const { cluster, keys } = begin({ nodes: 5 });
    const list = keys.find((key) => leaderOf(cluster, key) !== leaderOf(cluster, 'key0'))!;
    const client = cluster.client('n1');
    client.askAndWait(`DEL ${list}`, `RPUSH ${list} job`);
    const read = ['MULTI', 'EXISTS key0', `LRANGE ${list} 0 -1`, 'EXEC'];
    assert.equal(client.askAndWait(...read), '*2|:1|*1|$3|job|');
    const { mock } = t.mock.method(DoubleCollect.prototype, 'receive', () => {});
    const answer = client.send(...read);
    cluster.pump();
    const held = mock.calls;
    mock.restore();
    cluster.client('n2').askAndWait('FLUSHALL');
    for (const call of held) Reflect.apply(DoubleCollect.prototype.receive, call.this, call.arguments);
    assert.deepEqual(awaitReplies(cluster, [answer]), ['*2|:0|*0|']);
  });

  it("do not compare one process's count of changes with another's", () => {
    const { cluster, keys } = begin({ nodes: 5 });
    const key = keys.find((each) => !cluster.node('n1').table.isReplica(slotOf(each), 'n1'))!;
    const leader = leaderOf(cluster, key)!;
    cluster.client(leader).askAndWait(['SET', key, 'new']);
    const { groups } = cluster.node(leader);
    const lookUp = (changes: ChangeCount) => {
      const writer = new ByteWriter();
      writeChangeCount(writer, changes);
      writeLookup(writer, groups.environment.lane('cluster'), rowKeyOf(key), false);
      return decodeLookupReply(
        lookUpRows(groups.environment, replicaOf(cluster, leader, key), writer.view(), () => {}),
        1,
      )!;
    };
    const { changes } = lookUp(CHANGES_NONE);
    const counts = [
      changes,
      { ...changes, bootId: changes.bootId + 1 },
      { ...changes, member: changes.member + 1 },
    ];
    assert.deepEqual(
      counts.map((each) => lookUp(each).areUnchanged[0]),
      [true, false, false],
    );
    cluster.client(leader).askAndWait('FLUSHALL');
    assert.equal(lookUp(changes).areUnchanged[0], false);
  });

  it('do not count each key towards limits.requestsMax', () => {
    const { cluster } = begin({ nodes: 5 });
    const absent = Array.from({ length: 1000 }, (_, index) => `absent${index}`);
    const answers = Array.from({ length: 50 }, () => cluster.client('n1').send(['MGET', ...absent]));
    const write = cluster.client('n1').send('SET key0 new');
    cluster.advance(50);
    assert.equal(shown(write), '+OK|');
    for (const answer of answers) assert.match(shown(answer), /^\*1000/);
    assert.equal(cluster.node('n1').stats().requestsInFlight, 0);
    cluster.finish();
  });

  it("end at the caller's own timeout", () => {
    const { cluster, keys } = begin({ nodes: 5 });
    const silent = keys.map((key) => leaderOf(cluster, key)!).find((id) => id !== 'n1')!;
    freeze(cluster, silent);
    const options = { timeoutMs: 20, isReadOnly: true, spansSlots: true };
    let code: string | undefined;
    const args = encodePlainCommand(0, 2, ['MGET', ...keys].map(bytesOf));
    cluster.node('n1').update(keys[0]!, EXEC_TRANSACTION, args, options, (error) => {
      code = error?.code ?? 'none';
    });
    const elapsedMs = advanceUntil(cluster, () => code !== undefined);
    assert.equal(code, 'deadline-exceeded');
    assert.ok(elapsedMs <= 40, `${elapsedMs} ms`);
  });

  it('make a node of release 0.6.0 send its MGET as a command', () => {
    const { cluster, keys } = begin({ nodes: 5 });
    const results: unknown[] = [];
    // With a single key, an origin that is no replica leaves the read to the leader.
    for (const named of [keys, keys.slice(0, 1)]) {
      const options = { isReadOnly: true, spansSlots: named.length > 1 };
      for (const id of cluster.ids)
        cluster.node(id).update(keys[0]!, 'values', named.map(bytesOf), options, (error, reply) => {
          results.push(error ?? reply);
        });
    }
    advanceUntil(cluster, () => results.length === 10);
    assert.deepEqual(results, new Array(10).fill(null));
    cluster.finish();
  });

  it('return values that exceed a shared reply', () => {
    const { cluster, keys } = begin({ nodes: 5 });
    const value = 'v'.repeat(200_000);
    for (const key of keys) cluster.client('n1').askAndWait(['SET', key, value]);
    assert.ok(cluster.client('n1').askAndWait(['MGET', ...keys]) === `*40|${bulk(value).repeat(40)}`);
    cluster.finish();
  });
});

describe('a read from all replicas, one of which the leader cannot reach,', () => {
  it('gets no extension of its deadline when it is repeated', (t) => {
    const { cluster, leader, follower } = begin({ policy: { r: 3, w: 2, strict: true } });
    cluster.disableDetours();
    cutBetween(cluster, leader, cluster.ids.find((id) => id !== leader && id !== follower)!);
    cluster.advance(2000, 20);
    const { mock } = t.mock.method(Leader.prototype, 'receive');
    assert.match(cluster.client(follower).askAndWait('GET key0'), /^-TRYAGAIN/);
    const [first, ...repeated] = mock.calls
      .flatMap((call) => call.arguments[1].attempts)
      .filter(({ operation }) => operation?.kind === 'read')
      .map(({ isExtensible }) => isExtensible);
    assert.deepEqual([first, new Set(repeated)], [true, new Set([false])]);
  });
});
