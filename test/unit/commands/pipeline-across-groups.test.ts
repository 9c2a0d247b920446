/** A pipeline takes effect in order across groups, and its commands share their round trips. */

import assert from 'node:assert/strict';
import { describe, it, mock } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { ERROR_SCRIPT_KILLED } from '../../../src/ports/scripts.ts';
import { slotOf, WIDE_KEY } from '../../../src/ring/slots.ts';
import { makeRowKey } from '../../../src/rows/key.ts';
import type { Answer } from '../../support/fake-server.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, type PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, deliverAll, directionsOf, holdAll } from '../../support/pumped-faults.ts';
import { leaderOf } from '../../support/pumped-logs.ts';

type Line = string | readonly string[];

/** Starts five nodes. `keys` has one key of each group. */
function start(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes: 5, ...options });
  const names = Array.from({ length: 100 }, (_, at) => `k${at}`);
  const groups = Map.groupBy(names, (key) => cluster.node('n1').groupOf(key, {}));
  const keys = [...groups.values()].map(([key]) => key!);
  const client = cluster.client('n1');
  for (const key of keys) client.askAndWait(`set ${key} 0`);
  return { cluster, client, keys };
}

const areAnswered = (answers: readonly Answer[]): boolean => answers.every(({ pending }) => !pending);

function repliesOf(cluster: CommandCluster, answers: readonly Answer[]): string[] {
  advanceUntil(cluster, () => areAnswered(answers), 30_000);
  return answers.map(shown);
}

/** Returns the numbers of requests that a pipeline makes in each of its round trips. */
function requestsOf(cluster: CommandCluster, client: PumpedClient, lines: readonly Line[]): number[] {
  client.held = [];
  const answers = client.sendChunk(lines);
  const counts: number[] = [];
  for (let rounds = 0; !areAnswered(answers) && rounds < 1000; rounds++) {
    if (client.held.length > 0) counts.push(client.held.length);
    for (const request of client.held.splice(0)) request();
    cluster.advance(20);
  }
  client.held = undefined;
  for (const answer of answers) assert.doesNotMatch(shown(answer), /^-/);
  return counts;
}

/**
 * A writer sets some keys to ever higher numbers, and readers read them in reverse, all in pipelines, while frames arrive in a
 * random order. Returns how many readers found a key behind one that was written after it.
 */
function reorderedReads(options: PumpedOptions, keyCount: number, seed: number): number {
  const { cluster, client, keys: all } = start(options);
  const keys = [...all, ...all.map((key) => `{${key}}2`)].slice(0, keyCount);
  const readers = cluster.ids.slice(1).map((id) => cluster.client(id));
  const prng = new Prng(seed);
  const directions = directionsOf(cluster);
  const reads: Answer[][] = [];
  const latest: Answer[][] = readers.map(() => []);
  let writes: Answer[] = [];
  holdAll(cluster);
  for (let step = 0, value = 0; value < 12; step++) {
    assert.ok(step < 100_000, 'the writer proceeds');
    if (areAnswered(writes)) {
      value++;
      writes = client.sendChunk(keys.map((key) => `set ${key} ${value}`));
    }
    for (const [at, reader] of readers.entries()) {
      if (!areAnswered(latest[at]!)) continue;
      latest[at] = reader.sendChunk(keys.toReversed().map((key) => `get ${key}`));
      reads.push(latest[at]);
    }
    deliverAll(cluster, ...directions[prng.u32() % directions.length]!);
    if (step % 50 === 0) cluster.advance(1, 1);
  }
  cluster.releaseAll();
  return reads.filter((answers) => {
    const values = repliesOf(cluster, answers).map((reply) => Number(reply.split('|')[1]));
    assert.ok(values.every(Number.isInteger));
    return values.some((value, at) => at > 0 && value < values[at - 1]!);
  }).length;
}

describe('a pipeline across groups', () => {
  for (const keyCount of [2, 10]) {
    it(`of ${keyCount} commands takes effect in order, also if it only reads`, () => {
      for (const seed of [1, 2]) assert.equal(reorderedReads({}, keyCount, seed), 0);
    });
  }

  it('is reordered in the mode split', () => {
    assert.ok(reorderedReads({ crossSlot: 'split' }, 5, 1) > 0);
  });

  for (const name of ['set # 1', 'get #', 'incr #', 'hset h# f v', 'rpush l# v']) {
    it(`makes one request for 40 times ${name}`, () => {
      const { cluster, client } = start();
      const lines = Array.from({ length: 40 }, (_, at) => name.replace('#', `key${at}`));
      assert.deepEqual(requestsOf(cluster, client, lines), [1]);
    });
  }

  it('counts each command of a batch as an operation, by which the cluster scales', () => {
    const { cluster, client, keys } = start();
    const before = cluster.node('n1').stats().updates;
    repliesOf(cluster, client.sendChunk([...keys, ...keys].map((key) => `get ${key}`)));
    assert.equal(cluster.node('n1').stats().updates - before, 2 * keys.length);
  });

  it('borrows nothing for two writes', () => {
    const { cluster, client, keys } = start();
    assert.deepEqual(requestsOf(cluster, client, [`incr ${keys[0]}`, `incr ${keys[1]}`]), [1, 1]);
    for (const id of cluster.ids) assert.equal(cluster.node(id).groups.environment.context.counters.loans, 0);
  });

  it('lets each command succeed or fail alone', () => {
    const { cluster, client, keys } = start();
    const [a, b, c, d] = keys;
    const lines = [`incr ${a}`, `lpush ${b} x`, `set ${c} 1 ex 0`, `incr ${d}`, `get ${a}`, `del ${b}`];
    const answers = client.sendChunk([...lines, ...keys.map((key) => `get ${key}`)]);
    const codes = repliesOf(cluster, answers.slice(0, lines.length)).map((reply) => reply.split(' ')[0]);
    assert.deepEqual(codes, [':1|', '-WRONGTYPE', '-ERR', ':1|', '$1|1|', ':1|']);
  });

  it('checks the permissions of each command', () => {
    const { cluster, client, keys } = start();
    const all = (reply: string) => keys.map(() => reply);
    client.askAndWait('acl setuser reader on >secret ~k* +@all', 'auth reader secret');
    const lines = [...keys, ...keys, 'other', ...keys].map((key) => `incr ${key}`);
    const codes = repliesOf(cluster, client.sendChunk(lines)).map((reply) => reply.split(' ')[0]);
    assert.deepEqual(codes, [...all(':1|'), ...all(':2|'), '-NOPERM', ...all(':3|')]);
  });

  it('serves the groups that have a majority if another has none', () => {
    const { cluster, client, keys } = start();
    const down = ['n4', 'n5'];
    const isServed = (key: string): boolean =>
      !down.every((id) => cluster.table.preferenceList(slotOf(key)).includes(id));
    assert.ok(keys.some(isServed) && !keys.every(isServed));
    for (const id of down) cluster.kill(id);
    cluster.advance(10_000, 50);
    const replies = repliesOf(cluster, client.sendChunk([...keys, ...keys].map((key) => `incr ${key}`)));
    const expected = [1, 2].flatMap((n) => keys.map((key) => (isServed(key) ? `:${n}|` : '-TRYAGAIN')));
    assert.deepEqual(
      replies.map((reply) => reply.split(' ')[0]),
      expected,
    );
  });

  it('returns more than fits one reply of a leader, in order', () => {
    const { cluster, client, keys } = start();
    for (const key of keys) client.askAndWait(['set', key, 'v'.repeat(4_000_000)]);
    const lines = [...[...keys, ...keys].map((key) => `get ${key}`), ...keys.map((key) => `del ${key}`)];
    const answers = client.sendChunk(lines);
    advanceUntil(cluster, () => areAnswered(answers), 30_000);
    const sizes = answers.map(({ reply }) => (reply instanceof Uint8Array ? reply.length : reply));
    assert.deepEqual(sizes, [...[...keys, ...keys].map(() => 4_000_000), ...keys.map(() => 1)]);
  });

  it('leaves large collections at their own leaders, and batches the other commands again', () => {
    const { cluster, client, keys } = start();
    const large = `{${keys.find((key) => !cluster.table.isReplica(slotOf(key), leaderOf(cluster, WIDE_KEY)!))}}h`;
    const fields = Array.from({ length: 2000 }, (_, at) => [`f${at}`, 'v'.repeat(200)]);
    client.askAndWait(['hset', large, ...fields.flat()]);
    const increments = [...keys, ...keys].map((key) => `incr ${key}`);
    const lines = [...increments, `hset ${large} f1 new`, ...increments];
    assert.ok(requestsOf(cluster, client, lines).length > lines.length / 2);
    const { collections } = cluster.node(leaderOf(cluster, WIDE_KEY)!).groups.environment.lane('cluster');
    assert.equal(collections.isCached(makeRowKey(large)), false);
    assert.equal(requestsOf(cluster, client, lines).length, 3);
    assert.equal(client.askAndWait(`get ${keys[0]}`), '$1|8|');
  });

  it('fetches no large values for a client that does not take its replies', () => {
    const { cluster, client, keys } = start();
    for (const key of keys) client.askAndWait(['set', key, 'v'.repeat(1_000_000)]);
    Object.assign(client.client.session.link, { hasRoom: () => false });
    const answers = client.sendChunk([...keys, ...keys].map((key) => `get ${key}`));
    cluster.advance(1000, 20);
    assert.ok(answers.filter(({ pending }) => !pending).length <= 2);
  });

  it('lets a blocked client take an element before its own next command', () => {
    const { cluster, client, keys } = start();
    const waiting = cluster.client('n2').send('blpop q 0');
    cluster.advance(200);
    const lines = [...[...keys, ...keys].map((key) => `incr ${key}`), 'rpush q x', 'lpop q'];
    assert.deepEqual(repliesOf(cluster, [client.sendChunk(lines).at(-1)!, waiting]), [
      '$-1|',
      '*2|$1|q|$1|x|',
    ]);
  });

  it('does not run a killed script again', () => {
    const { cluster, client, keys } = start();
    const update = mock.method(cluster.node('n1'), 'update');
    update.mock.mockImplementationOnce((_key, _name, _args, _options, done) =>
      done(ERROR_SCRIPT_KILLED, null, undefined),
    );
    const lines = [...[...keys, ...keys].map((key) => `incr ${key}`), ['eval', 'return 1', '1', 'other']];
    const replies = repliesOf(cluster, client.sendChunk(lines));
    assert.match(replies.pop()!, /killed by user/);
    assert.deepEqual(
      replies,
      [1, 2].flatMap((n) => keys.map(() => `:${n}|`)),
    );
  });

  it('publishes a message only after its earlier reads', () => {
    const { cluster, client } = start();
    const subscriber = cluster.client('n2');
    subscriber.askAndWait('hello 3', 'subscribe c');
    client.held = [];
    const answers = client.sendChunk([`get ${cluster.keyNotAt('n1')}`, 'publish c taken']);
    cluster.advance(50);
    const early = subscriber.client.messages.length;
    for (const request of client.held.splice(0)) request();
    repliesOf(cluster, answers);
    assert.equal(subscriber.client.messages.length - early, 1);
  });

  it('of dure/client sends each command to its group at once', () => {
    const { cluster, client, keys } = start();
    client.askAndWait('client setinfo lib-name dure-client');
    assert.deepEqual(
      requestsOf(
        cluster,
        client,
        keys.map((key) => `incr ${key}`),
      ),
      [keys.length],
    );
  });

  it('of a cluster client does so too, but only for the keys that its node leads', () => {
    const { cluster, keys } = start();
    cluster.kill('n5');
    cluster.advance(10_000, 50);
    for (const key of keys) cluster.client('n1').askAndWait(`incr ${key}`);
    cluster.advance(3000, 50);
    const byLeader = Map.groupBy(keys, (key) => leaderOf(cluster, key)!);
    const [leader, led] = [...byLeader].find(([, own]) => own.length > 1)!;
    const client = cluster.client(leader);
    client.askAndWait('cluster slots');
    assert.deepEqual(
      requestsOf(
        cluster,
        client,
        led.map((key) => `incr ${key}`),
      ),
      [led.length],
    );
    const other = keys.find((key) => !led.includes(key));
    assert.deepEqual(requestsOf(cluster, client, [`incr ${led[0]}`, `incr ${other}`]), [1, 1]);
  });
});
