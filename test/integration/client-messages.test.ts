/**
 * What the client is told without asking, over real processes: messages, and that values of its near cache are old; with a node killed
 * under it. And scripts, which the nodes forget.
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

describe('a client that is told', () => {
  let cluster: TestCluster;
  let nodes: string[];
  let one: Client<unknown>;
  let two: Client<unknown>;

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--partitions', '64'], hasLongTimeouts: true });
    nodes = [0, 1, 2].map((at) => `127.0.0.1:${cluster.respPort(at)}`);
    one = await connect({ nodes, nearCache: { entriesMax: 1000, bytesMax: 1_000_000 } });
    two = await connect({ nodes });
  });
  after(async () => {
    await one.close();
    await two.close();
    await cluster.close();
  });

  /** The node through which the first client hears messages. */
  async function hearing(): Promise<number> {
    for (const at of [0, 1, 2]) {
      const client = createClient({ url: `redis://${nodes[at]}` });
      await client.connect();
      const list = await client.sendCommand(['CLIENT', 'LIST', 'TYPE', 'PUBSUB']);
      client.destroy();
      if (String(list) !== '') return at;
    }
    return assert.fail('a node has a subscriber');
  }

  it('takes messages in a loop, which it leaves', async () => {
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
    await until(async () => (await two.publish('news', 0)) === 1, 'the nodes know that the loop was left');
  });

  it('ends with its signal, with the client, and when it does not keep up', async () => {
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

  it('hears what is no JSON, and what other channels say in a function', async () => {
    const heard: Message<unknown>[] = [];
    await using _ = await one.subscribe(['b', 'c'], (message) => heard.push(message));
    await two.publish('b', 'hello', { codec: textCodec });
    await two.publish('c', { hello: 1 });
    await until(() => heard.length === 2, 'both are heard');
    assert.deepEqual(
      heard.map(({ value }) => value),
      ['hello', { hello: 1 }],
    );
  });

  it('runs scripts that the nodes do not know, or not any more', async () => {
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
    assert.equal(await two.run(add, ['{s}a', '{s}b'], [0]), 4, 'the nodes have forgotten it');
    // @ts-expect-error A script of two keys takes two.
    await assert.rejects(two.run(add, ['{s}a']), { code: 'invalid' });
    const look = defineScript({ lua: "return { redis.call('GET', KEYS[1]), 1 }", keys: 1, isReadOnly: true });
    assert.deepEqual(await two.run(look, ['{s}b'], [], { consistency: 'PC/EC' }), ['3', 1]);
    const wrong = defineScript({
      lua: "redis.call('SET', KEYS[1], 1) return redis.error_reply('NO luck')",
      keys: 1,
    });
    await assert.rejects(two.run(wrong, ['x']), (error: DureError) => {
      return error.code === 'NO' && error.outcome === 'unknown';
    });
    await assert.rejects(two.run(defineScript({ function: 'unheard', keys: 1 }), ['x']), { code: 'ERR' });
  });

  it('keeps no value that another client has replaced, and goes on hearing, when a node is killed', async () => {
    const random = new Prng(3);
    const keys = Array.from({ length: 40 }, (_, at) => `near ${at}`);
    let gaps = 0;
    const heard = new Set<unknown>();
    const names = Array.from({ length: 5 }, (_, at) => `channel ${at}`);
    await using _ = await one.subscribe(names, ({ value }) => heard.add(value), { onGap: () => void gaps++ });
    const reading = { isOver: false };
    const reader = (async () => {
      while (!reading.isOver) {
        await Promise.all(keys.map((key) => one.get(key)));
        await delay(1);
      }
    })();
    for (let step = 0; step < 600; step++) {
      if (step === 300) {
        await cluster.kill(await hearing());
      }
      await two.put(random.pick(keys), step);
    }
    reading.isOver = true;
    await reader;
    const before = one.metrics().nearHits;
    await until(async () => {
      const [kept, held] = await Promise.all(
        [one, two].map((each) => Promise.all(keys.map((key) => each.get(key)))),
      );
      return JSON.stringify(kept) === JSON.stringify(held);
    }, 'the near cache holds what the store holds');
    await delay(100);
    for (const key of keys) await one.get(key);
    assert.ok(one.metrics().nearHits > before, 'it is used');
    await until(async () => {
      for (const name of names) await two.publish(name, name).catch(() => {});
      return names.every((name) => heard.has(name));
    }, 'it hears all channels again');
    assert.equal(gaps, 1, 'it was told that it may have missed something');
  });
});
