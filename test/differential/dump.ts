/** Restores Redis's dumps of every type in Dure, and Dure's dumps in Redis, and compares the values. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { type Ask, askFakeNode } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';

/** Generates values for all of Redis's encodings: short and long, integers of every width, and compressible text. */
class RandomValues {
  readonly #prng: Prng;
  #id = 0;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  text(): string {
    const prng = this.#prng;
    const kind = prng.below(10);
    if (kind < 4)
      return String(BigInt(prng.below(2 ** 30)) ** BigInt(prng.below(3)) * (prng.chance(0.5) ? 1n : -1n));
    if (kind < 6) return 'ab'.repeat(prng.pick([0, 10, 31, 32, 63, 64, 300, 5000]));
    if (kind < 7) return `0${prng.below(100)}`;
    return `${prng.below(1_000_000)}é\0${'x'.repeat(prng.below(90))}`;
  }

  #many(make: () => string[]): string[] {
    const countMax = this.#prng.pick([1, 5, 30, 700]);
    return Array.from({ length: this.#prng.between(1, countMax) }, make).flat();
  }

  /** Returns the commands that create a random value. */
  commands(key: string): string[][] {
    const prng = this.#prng;
    const onlyIntegers = prng.chance(0.2);
    const number = (): string => String(prng.below(prng.pick([100, 2 ** 31])) - 50);
    switch (prng.below(7)) {
      case 0:
        return [['SET', key, this.text()]];
      case 1:
        return [['RPUSH', key, ...this.#many(() => [this.text()])]];
      case 2:
        return [['SADD', key, ...this.#many(() => [onlyIntegers ? number() : this.text()])]];
      case 3:
        return [['HSET', key, ...this.#many(() => [this.text(), this.text()])]];
      case 4:
        return [
          ['ZADD', key, ...this.#many(() => [prng.pick([number(), '1.5', '-inf', '-0.25']), this.text()])],
        ];
      case 5:
        return [['PFADD', key, ...this.#many(() => [this.text()])]];
      default:
        return this.#stream(key);
    }
  }

  #stream(key: string): string[][] {
    const prng = this.#prng;
    const ids: string[] = [];
    const commands: string[][] = [];
    for (let left = prng.pick([1, 10, 150]); left > 0; left--) {
      this.#id += prng.between(1, 1000);
      const id = `${this.#id}-${prng.below(5)}`;
      const fields = prng.chance(0.7) ? ['a', this.text(), 'b', this.text()] : [this.text(), this.text()];
      commands.push(['XADD', key, id, ...fields]);
      ids.push(id);
    }
    commands.push(['XGROUP', 'CREATE', key, 'first', '0'], ['XGROUP', 'CREATE', key, 'second', '$']);
    commands.push(['XREADGROUP', 'GROUP', 'first', 'ann', 'COUNT', '4', 'STREAMS', key, '>']);
    commands.push(['XREADGROUP', 'GROUP', 'first', 'bob', 'COUNT', '3', 'STREAMS', key, '>']);
    commands.push(['XACK', key, 'first', ids[0]!], ['XGROUP', 'CREATECONSUMER', key, 'second', 'eve']);
    for (const id of ids) if (prng.chance(0.1)) commands.push(['XDEL', key, id]);
    return commands;
  }
}

const readCommands: Readonly<Record<string, readonly (readonly string[])[]>> = {
  string: [['GET']],
  list: [['LRANGE', '0', '-1']],
  set: [['SMEMBERS']],
  hash: [['HGETALL']],
  zset: [['ZRANGE', '0', '-1', 'WITHSCORES']],
  stream: [['XRANGE', '-', '+'], ['XINFO'], ['XPENDING', 'first', '-', '+', '1000'], ['XPENDING', 'second']],
};

/** Formats a reply. The elements of sets and hashes are sorted. */
function shown(reply: RespValue, type: string): string {
  if (!Array.isArray(reply)) return show(reply);
  if (type === 'set') return reply.map(show).sort().join();
  if (type === 'hash') {
    const pairs = reply.flatMap((field, at) =>
      at % 2 === 0 ? [`${show(field)}: ${show(reply[at + 1]!)}`] : [],
    );
    return pairs.sort().join();
  }
  return show(reply);
}

/** Returns the type and content of a key as text. */
async function contentOf(ask: Ask, key: string): Promise<string> {
  const type = show(await ask(['TYPE', key])).slice(1);
  const seen = [type];
  for (const [name, ...more] of readCommands[type] ?? []) {
    if (name === 'XINFO') {
      const info = (await ask(['XINFO', 'STREAM', key])) as readonly RespValue[];
      // The fields that describe the internal representation are removed.
      seen.push(
        info
          .map(show)
          .join()
          .replace(/"(radix-tree|idmp|pids|iids)-\w+",\d+,/g, ''),
      );
      seen.push(show(await ask(['XINFO', 'GROUPS', key])));
    } else if (name === 'XPENDING' && more.length > 1) {
      const pending = (await ask([name, key, ...more])) as readonly (readonly RespValue[])[];
      seen.push(pending.map(([id, owner, , count]) => show([id!, owner!, count!])).join());
    } else seen.push(shown(await ask([name!, key, ...more]), type));
  }
  return seen.join('\n');
}

describe('DUMP and RESTORE between redis-server and Dure', { skip: skipWithout('redis-server') }, () => {
  let server: RedisServer;
  let redis: RedisClient;
  const theirs: Ask = (args) => redis.ask(args);

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
  });

  after(async () => {
    redis?.end();
    await server?.end();
  });

  for (const seed of seedsUpTo(3)) {
    it(`restores random values in both directions, seed ${seed}`, async () => {
      const values = new RandomValues(new Prng(seed));
      const ours = askFakeNode();
      const types = new Set<string>();
      await redis.ask(['FLUSHALL']);
      for (let i = 0; i < 60; i++) {
        const key = `k${i}`;
        for (const command of values.commands(key)) {
          const reply = await redis.ask(command);
          assert.ok(!(reply instanceof ErrorReply), `${command.join(' ').slice(0, 100)}: ${show(reply)}`);
        }
        const expected = await contentOf(theirs, key);
        const dump = (await redis.ask(['DUMP', key])) as Uint8Array;
        assert.equal(show(await ours(['RESTORE', key, '0', dump])), '+OK', expected.slice(0, 100));
        assert.equal(await contentOf(ours, key), expected);
        const again = (await ours(['DUMP', key])) as Uint8Array;
        assert.equal(show(await redis.ask(['RESTORE', key, '0', again, 'REPLACE'])), '+OK');
        assert.equal(await contentOf(theirs, key), expected);
        types.add(expected.slice(0, expected.indexOf('\n')));
      }
      assert.equal(types.size, 6, [...types].join());
    });
  }

  it('restores values in both directions around each length at which a listpack entry changes its encoding', async () => {
    const ours = askFakeNode();
    for (const boundary of [63, 125, 4095, 16_378]) {
      for (const length of [boundary - 1, boundary, boundary + 1]) {
        const text = 'x'.repeat(length);
        for (const command of [
          ['RPUSH', 'k', 'first', text, 'last'],
          ['XADD', 'k', '1-1', 'field', text, text, 'value'],
        ]) {
          await redis.ask(['DEL', 'k']);
          await redis.ask(command);
          // Backwards too: only that reads the back-lengths.
          const read = command[0] === 'XADD' ? ['XREVRANGE', 'k', '+', '-'] : ['LRANGE', 'k', '0', '-1'];
          const expected = show(await redis.ask(read));
          for (const [from, to] of [
            [theirs, ours],
            [ours, theirs],
          ] as const) {
            const dump = (await from(['DUMP', 'k'])) as Uint8Array;
            assert.equal(
              show(await to(['RESTORE', 'k', '0', dump, 'REPLACE'])),
              '+OK',
              `${command[0]} ${length}`,
            );
            assert.equal(show(await to(read)), expected);
          }
        }
      }
    }
  });

  it('RESTORE gets the replies of Redis with random and invalid options', async () => {
    const prng = new Prng(1);
    const ours = askFakeNode();
    const dumps: Uint8Array[] = [];
    for (const command of [
      ['SET', 'a', 'x'],
      ['RPUSH', 'b', '1'],
      ['HSET', 'c', 'f', 'v'],
    ]) {
      await redis.ask(command);
      dumps.push((await redis.ask(['DUMP', command[1]!])) as Uint8Array);
    }
    await redis.ask(['FLUSHALL']);
    dumps.push(dumps[0]!.subarray(1), dumps[1]!.subarray(0, 5));
    const words = ['REPLACE', 'replace', 'ABSTTL', 'IDLETIME', 'FREQ', 'x', '5', '-1', '0', '256', '300'];
    const replies = new Set<string>();
    for (let i = 0; i < 1500; i++) {
      const key = prng.pick(['a', 'b', 'c', 'd', 'e']);
      const ttl = prng.pick(['0', '0', '0', '100000', '1', '-1', 'x', '9999999999999']);
      const options = Array.from({ length: prng.below(4) }, () => prng.pick(words));
      const args = ['RESTORE', key, ttl, prng.pick(dumps), ...options];
      // A key with a TTL of 1 ms may have expired on only one server.
      if (ttl === '1' && !options.includes('ABSTTL')) continue;
      for (const next of prng.chance(0.3) ? [args, ['DEL', key]] : [args, ['TYPE', key]]) {
        const [theirReply, reply] = [show(await redis.ask(next)), show(await ours(next))];
        assert.equal(
          reply,
          theirReply,
          `#${i} ${args.map((arg) => (typeof arg === 'string' ? arg : '…')).join(' ')}`,
        );
        replies.add(reply);
      }
    }
    assert.ok(replies.size > 10, [...replies].join());
  });
});
