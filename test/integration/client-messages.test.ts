/**
 * The client's subscriptions, near-cache invalidations and scripts, on real processes, including the death of its node.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { createClient } from 'redis';
import {
  type Client,
  connect,
  type DureError,
  defineScript,
  type Message,
  textCodec,
} from '../../client/index.ts';
import { Prng } from '../../src/base/prng.ts';
import { TestCluster } from '../support/cluster.ts';
import { delay, until } from '../support/wait.ts';

describe('the client', () => {
  let cluster: TestCluster;
  let nodes: string[];
  let one: Client<unknown>;
  let two: Client<unknown>;

  before(async () => {
    // The near cache holds no key that has a strict quorum.
    const flags = ['--partitions', '64', '--policies', '[{prefix: near, policy: PA/EC}]'];
    cluster = await TestCluster.start({ flags, hasLongTimeouts: true });
    nodes = [0, 1, 2].map((at) => `127.0.0.1:${cluster.respPort(at)}`);
    one = await connect({ nodes, nearCache: { entriesMax: 1000, bytesMax: 1_000_000 } });
    two = await connect({ nodes });
  });
  after(async () => {
    await one.close();
    await two.close();
    await cluster.close();
  });

  /** Returns the index of the node that has the first client's subscriptions. */
  async function subscribedNode(): Promise<number> {
    for (const at of [0, 1, 2]) {
      const client = createClient({ url: `redis://${nodes[at]}` });
      await client.connect();
      const list = await client.sendCommand(['CLIENT', 'LIST', 'TYPE', 'PUBSUB']);
      client.destroy();
      if (String(list) !== '') return at;
    }
    return assert.fail('no node has a subscriber');
  }

  it('iterates over messages, and unsubscribes when the loop is left', async () => {
    await using news = await one.subscribe<number>('news');
    await using texts = await one.subscribe<string>({ patterns: ['n*'] }, { codec: textCodec });
    for (let at = 0; at < 3; at++) assert.equal(await two.publish('news', at), 2);
    const values: number[] = [];
    for await (const { value, channel, pattern } of news) {
      assert.deepEqual([channel, pattern], ['news', undefined]);
      if (values.push(value) === 3) break;
    }
    assert.deepEqual(values, [0, 1, 2]);
    assert.equal(news.isEnded, true);
    const first = await texts[Symbol.asyncIterator]().next();
    assert.deepEqual(first.value, { channel: 'news', pattern: 'n*', value: '0' });
    await until(async () => (await two.publish('news', 0)) === 1, 'the nodes have removed the subscription');
  });

  it('ends a subscription when it is aborted, the client closes, or its buffer overflows', async () => {
    const aborting = new AbortController();
    const ended = await one.subscribe('a', { signal: aborting.signal });
    setTimeout(() => aborting.abort(), 10);
    for await (const _ of ended) assert.fail('nothing was published');
    const slow = await one.subscribe('a', { waitingBytesMax: 1000 });
    while (!slow.isEnded) await two.publish('a', 'x'.repeat(100));
    await assert.rejects(
      async () => {
        for await (const _ of slow);
      },
      { code: 'overloaded' },
    );
    const other = await connect({ nodes });
    const last = await other.subscribe('a');
    setTimeout(() => void other.close(), 10);
    for await (const _ of last) assert.fail('nothing was published');
    await assert.rejects(other.subscribe('a'), { code: 'closed' });
    await assert.rejects(one.subscribe([]), { code: 'invalid' });
  });

  it('passes JSON and other messages of several channels to a callback', async () => {
    const received: Message<unknown>[] = [];
    await using _ = await one.subscribe(['b', 'c'], (message) => received.push(message));
    await two.publish('b', 'hello', { codec: textCodec });
    await two.publish('c', { hello: 1 });
    await until(() => received.length === 2, 'both messages arrive');
    assert.deepEqual(
      received.map(({ value }) => value),
      ['hello', { hello: 1 }],
    );
  });

  it('loads scripts that the nodes lack, also after SCRIPT FLUSH, and reports their errors', async () => {
    const add = defineScript({
      lua: "return redis.call('INCRBY', KEYS[1], ARGV[1]) + redis.call('INCRBY', KEYS[2], ARGV[1])",
      keys: 2,
      read: Number,
    });
    const sum: number = await two.run(add, ['{s}a', '{s}b'], [2]);
    assert.equal(sum, 4);
    await one.run(defineScript({ lua: "return redis.call('DEL', KEYS[1])", keys: 1 }), ['{s}a']);
    assert.equal(await two.run(add, ['{s}a', '{s}b'], [1]), 4);
    const plain = createClient({ url: `redis://${nodes[0]}` });
    await plain.connect();
    await plain.sendCommand(['SCRIPT', 'FLUSH']);
    plain.destroy();
    assert.equal(await two.run(add, ['{s}a', '{s}b'], [0]), 4, 'the script runs after SCRIPT FLUSH');
    // @ts-expect-error The script needs two keys.
    await assert.rejects(two.run(add, ['{s}a']), { code: 'invalid' });
    const readOnly = defineScript({
      lua: "return { redis.call('GET', KEYS[1]), 1 }",
      keys: 1,
      isReadOnly: true,
    });
    assert.deepEqual(await two.run(readOnly, ['{s}b'], [], { consistency: 'PA/EC' }), ['3', 1]);
    const wrong = defineScript({
      lua: "redis.call('SET', KEYS[1], 1) return redis.error_reply('NO luck')",
      keys: 1,
    });
    await assert.rejects(two.run(wrong, ['x']), (error: DureError) => {
      return error.code === 'NO' && error.outcome === 'unknown';
    });
    await assert.rejects(two.run(defineScript({ function: 'unheard', keys: 1 }), ['x']), { code: 'ERR' });
  });

  it('keeps its near cache fresh and its subscriptions working when its node is killed', async () => {
    const random = new Prng(3);
    const keys = Array.from({ length: 40 }, (_, at) => `near ${at}`);
    let gaps = 0;
    const received = new Set<unknown>();
    const names = Array.from({ length: 5 }, (_, at) => `channel ${at}`);
    await using _ = await one.subscribe(names, ({ value }) => received.add(value), {
      onGap: () => void gaps++,
    });
    const reading = { isOver: false };
    const reader = (async () => {
      while (!reading.isOver) {
        await Promise.all(keys.map((key) => one.get(key)));
        await delay(1);
      }
    })();
    for (let step = 0; step < 600; step++) {
      if (step === 300) {
        await cluster.kill(await subscribedNode());
      }
      await two.put(random.pick(keys), step);
    }
    reading.isOver = true;
    await reader;
    const before = one.metrics().nearHits;
    await until(async () => {
      const [cached, stored] = await Promise.all(
        [one, two].map((each) => Promise.all(keys.map((key) => each.get(key)))),
      );
      return JSON.stringify(cached) === JSON.stringify(stored);
    }, 'the near cache matches the store');
    await delay(100);
    for (const key of keys) await one.get(key);
    assert.ok(one.metrics().nearHits > before, 'the near cache serves reads');
    await until(async () => {
      for (const name of names) await two.publish(name, name).catch(() => {});
      return names.every((name) => received.has(name));
    }, 'all channels are subscribed again');
    assert.equal(gaps, 1, 'the gap in the messages is reported once');
  });
});
