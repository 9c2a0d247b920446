/** What requests may hold at their leader. See "Memory" in docs/internals/requests.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { ARGUMENT_BYTES, KEY_BYTES, MANY_ARGUMENTS } from '../../../../src/node/api/request-cost.ts';
import { ChunkedString } from '../../../../src/rows/chunked-string.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import type { Answer } from '../../../support/fake-server.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { elect } from '../../../support/pumped-logs.ts';

const largeBytes = 2 * LARGE_BYTES;

/** Three nodes, of which n1 leads. */
function begin(options: PumpedOptions = {}): CommandCluster {
  const cluster = new CommandCluster({ crossSlot: 'atomic', ...options });
  elect(cluster, 'n1', 'key');
  return cluster;
}

function awaitAll(cluster: CommandCluster, answers: readonly Answer[]): string[] {
  return awaitReplies(cluster, answers, 20_000);
}

function names(count: number, prefix = 'k'): string[] {
  return Array.from({ length: count }, (_, at) => `${prefix}${at}`);
}

describe('large replies', () => {
  const value = 'x'.repeat(largeBytes);
  const limits = { largeBytesInFlightMax: 2 * largeBytes };

  /** Returns how many large replies the leader sends to an origin that receives none of them. */
  async function repliesHeld(write: string[], read: readonly string[], mutant?: string): Promise<number> {
    const cluster = begin({ ...(await nodesWithMutant(mutant)), limits });
    cluster.client('n1').askAndWait(write);
    // The leader's replies are counted when it sends them, so only those of reads that have run at once pile up.
    let sentBytes = 0;
    let heldMax = 0;
    const answers = Array.from({ length: 16 }, () => cluster.client('n2').send(...read));
    const leader = cluster.node('n1').groups.members.values().next().value!.leader!;
    const executed = leader.executed.bind(leader);
    leader.executed = (job) => {
      if (job.status === 'read')
        sentBytes += [job.value].flat(2).reduce<number>((sum, each) => sum + lengthOf(each), 0);
      const received = answers.filter(({ pending }) => !pending).length;
      heldMax = Math.max(heldMax, Math.round(sentBytes / largeBytes) - received);
      executed(job);
    };
    for (const reply of awaitAll(cluster, answers)) assert.ok(reply.includes(value), reply.slice(0, 200));
    cluster.finish();
    return heldMax;
  }

  const lengthOf = (item: unknown): number => (item instanceof Uint8Array ? item.length : 0);
  const chunked = ['SETRANGE', 'key', '0', value];
  const cases: readonly (readonly [write: string[], read: string[]])[] = [
    [chunked, ['GET key']],
    [chunked, ['GETRANGE key 0 -1']],
    [['HSET', 'key', 'field', value], ['HGETALL key']],
    [
      ['SET', 'key', value],
      ['MULTI', 'GET key', 'EXEC'],
    ],
  ];
  for (const [write, read] of cases) {
    it(`take turns at the leader: ${read.join('; ')}`, async () => {
      const held = await repliesHeld(write, read);
      assert.ok(held >= 1 && held <= 3, `${held} replies were held`);
    });
  }

  it('pile up without the budget', async () => {
    assert.ok((await repliesHeld(chunked, ['GET key'], 'replies-unbounded')) > 3);
  });

  it('take one copy of a key that MGET names many times', (context) => {
    const client = new PumpedClient(begin(), 'n2');
    client.askAndWait(chunked);
    const copies = context.mock.method(ChunkedString.prototype, 'whole').mock;
    assert.match(client.askAndWait(`MGET${' key'.repeat(2000)}`), /^-ERR the values are more than/);
    assert.equal(copies.callCount(), 1);
  });

  it('keep their place in a pipeline', () => {
    const cluster = begin({ limits: { largeBytesInFlightMax: 1 } });
    const clients = ['n1', 'n2', 'n2', 'n3'].map((id) => cluster.client(id));
    for (const [at, client] of clients.entries())
      client.askAndWait(['HSET', `key${at}`, 'large', value, 'n', '0']);
    const answers = clients.flatMap((client, at) =>
      [0, 1, 2].flatMap(() => client.sendAll([`HGETALL key${at}`, `HINCRBY key${at} n 1`])),
    );
    const endings = awaitAll(cluster, answers).map((reply) => reply.slice(-3));
    assert.deepEqual(
      endings,
      clients.flatMap(() => ['|0|', ':1|', '|1|', ':2|', '|2|', ':3|']),
    );
    cluster.finish();
  });

  it('of a long transaction arrive whole, although its origin decodes only the first', () => {
    const cluster = begin();
    const client = cluster.client('n2');
    const elements = names(100, 'e'.repeat(20));
    const list = client.askAndWait(['RPUSH', 'key', ...elements], 'LRANGE key 0 -1');
    const reads = Array.from({ length: 500 }, () => ['LRANGE key 0 -1', 'LLEN key']).flat();
    assert.equal(client.askAndWait('MULTI', ...reads, 'EXEC'), `*1000|${`${list}:100|`.repeat(500)}`);
  });
});

describe('requests with many arguments', () => {
  const count = MANY_ARGUMENTS + 1;

  /** Returns the most of them that the leader has prepared at once. */
  async function preparedMax(mutant?: string): Promise<number> {
    const limits = { requestBytesMax: 4 * count * ARGUMENT_BYTES, stepsPerSlice: 1 };
    const cluster = begin({ ...(await nodesWithMutant(mutant)), limits });
    const { executor } = cluster.node('n1').groups.members.values().next().value!.leader!;
    let most = 0;
    const run = executor.run.bind(executor);
    executor.run = () => {
      run();
      most = Math.max(most, executor.pending.filter(({ transaction }) => transaction !== undefined).length);
    };
    const answers = ['n1', 'n2', 'n3'].flatMap((id) => {
      const client = cluster.client(id);
      return [
        ['RPUSH', id, ...names(count)],
        ['RPUSH', id, ...names(count)],
        ['LLEN', id],
      ].map((each) => client.send(each));
    });
    const lengths = [`:${count}|`, `:${2 * count}|`, `:${2 * count}|`];
    assert.deepEqual(awaitAll(cluster, answers), [...lengths, ...lengths, ...lengths]);
    cluster.finish();
    return most;
  }

  it('take turns at the leader', async () => {
    const most = await preparedMax();
    assert.ok(most < (await preparedMax('long-requests-together')), `${most} were prepared at once`);
  });

  it('get their turns in the order of their arrival', () => {
    const cluster = begin({ limits: { requestBytesMax: 4 * count * ARGUMENT_BYTES, stepsPerSlice: 1 } });
    const pipelines = ['n1', 'n2', 'n3', 'n2'].map((id) => {
      const client = cluster.client(id);
      return [0, 1].map(() => client.send(['RPUSH', 'key', ...names(count)]));
    });
    awaitAll(cluster, pipelines.flat());
    const firstLengths = pipelines.map(([first]) => shown(first!));
    assert.deepEqual(new Set(firstLengths), new Set([1, 2, 3, 4].map((turn) => `:${turn * count}|`)));
    cluster.finish();
  });

  it('may add more elements than a command without them may change', () => {
    const parts = { ...PART_LIMITS, indexBytesMax: 2 * 1024 * 1024 };
    const client = new PumpedClient(begin({ limits: { parts } }), 'n2');
    assert.equal(client.askAndWait(['SADD', 'key', ...names(count)]), `:${count}|`);
    assert.match(client.askAndWait('SUNIONSTORE copy key'), /^-ERR more than \d+ elements/);
  });
});

describe('a transaction that needs too much memory is refused, and writes nothing', () => {
  const keysMax = 500;
  const requestBytesMax = keysMax * KEY_BYTES;
  const refusal = /^-ERR this node has no memory .*nothing was written/;

  it('for its keys, declared or not', () => {
    const client = new PumpedClient(begin({ limits: { requestBytesMax } }), 'n2');
    const mset = (count: number): string[] => ['MSET', ...names(count).flatMap((key) => [key, 'v'])];
    const script = "for i = 0, ARGV[1] - 1 do redis.call('SET', 'k' .. i, 'v') end";
    assert.match(client.askAndWait(mset(keysMax + 1)), refusal);
    assert.match(client.askAndWait(['EVAL', script, '1', 'k0', `${keysMax + 1}`]), refusal);
    assert.equal(client.askAndWait('EXISTS k0 k1'), ':0|');
    assert.equal(client.askAndWait(mset(keysMax)), '+OK|');
  });

  it('for its collections, and the requests behind it succeed', () => {
    const cluster = begin({ limits: { requestBytesMax } });
    const client = cluster.client('n2');
    const keys = names(keysMax / 2);
    client.askAndWait(...keys.map((key) => ['HSET', key, 'field', 'v']));
    const answers = [client.send(['DEL', ...keys]), cluster.client('n2').send('HSET other field v')];
    const [deleted, other] = awaitAll(cluster, answers);
    assert.match(deleted!, refusal);
    assert.equal(other, ':1|');
    assert.equal(client.askAndWait(['EXISTS', ...keys]), `:${keys.length}|`);
  });

  it('for its values, which MGET then reads one by one', () => {
    const client = new PumpedClient(begin({ limits: { requestBytesMax } }), 'n2');
    const keys = names(12);
    const value = 'x'.repeat(requestBytesMax / 5);
    client.askAndWait(...keys.map((key) => ['SET', key, value]));
    assert.match(client.askAndWait(['DEL', ...keys]), refusal);
    assert.equal(client.askAndWait(['MGET', ...keys]).split(value).length - 1, keys.length);
  });
});

it('a SUBSCRIBE beyond the limit on subscriptions adds none', () => {
  const client = new PumpedClient(begin({ limits: { tableBytesMax: 100_000 } }), 'n2');
  assert.match(client.askAndWait(['SUBSCRIBE', ...names(1000)]), /^-ERR the subscriptions .*none was added/);
  assert.equal(client.askAndWait('PUBSUB CHANNELS'), '*0|');
});
