/**
 * Compares HyperLogLogs with `redis-server`. The same elements, up to a million, must give the same estimates, and each
 * server must read the other's values.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { type Ask, askFakeNode } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';

const bytesOfAll = (texts: readonly string[]): Uint8Array[] =>
  texts.map((text) => Uint8Array.from(text, (letter) => letter.charCodeAt(0)));

/** Strings that are not HyperLogLogs. */
const others = bytesOfAll([
  'text',
  '7',
  'HYLL',
  `HYLL\x02${'\0'.repeat(11)}\x7f\xff`,
  `HYLL${'\0'.repeat(12_299)}`,
]);

/** Sparse encodings whose runs are truncated, too long or too short. Redis validates all runs only when it counts. */
const damaged = bytesOfAll([
  'HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80',
  'HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f',
  'HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f\xfe',
  'HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f\xfe\x83',
  'HYLL\x01\0\0\0\x05\0\0\0\0\0\0\0\x7f\xff',
]);

class HyperLogLogCommands {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  #key(): string {
    return this.#prng.pick(['a', 'b', 'c', 'd', '{a}1', '{a}2']);
  }

  #keys(): string[] {
    return Array.from({ length: this.#prng.below(4) }, () => this.#key());
  }

  #element(): string {
    const length = this.#prng.below(20);
    return `${this.#prng.below(100_000)}${'é'.repeat(length)}`;
  }

  next(): (string | Uint8Array)[] {
    const prng = this.#prng;
    const kind = prng.below(100);
    if (kind < 50) {
      const count = prng.pick([0, 1, 1, 1, 2, 10, 300]);
      return ['PFADD', this.#key(), ...Array.from({ length: count }, () => this.#element())];
    }
    if (kind < 75) return ['PFCOUNT', this.#key(), ...this.#keys()];
    if (kind < 85) return ['PFMERGE', this.#key(), ...this.#keys()];
    if (kind < 92) return [prng.pick(['DEL', 'PERSIST', 'TTL', 'TYPE']), this.#key()];
    if (kind < 94) return ['EXPIRE', this.#key(), '1000'];
    if (kind < 95) return ['LPUSH', this.#key(), 'x'];
    if (kind < 97) return ['SET', this.#key(), prng.pick(others)];
    return [prng.pick(['PFADD', 'PFCOUNT', 'PFMERGE'])];
  }
}

describe('HyperLogLogs give the estimates of redis-server', { skip: skipWithout('redis-server') }, () => {
  let server: RedisServer;
  let redis: RedisClient;

  before(async () => {
    server = await RedisServer.start();
    redis = new RedisClient(server.port);
  });

  after(async () => {
    redis?.end();
    await server?.end();
  });

  for (const seed of seedsUpTo(3)) {
    it(`seed ${seed}`, async () => {
      const prng = new Prng(seed);
      const commands = new HyperLogLogCommands(prng);
      const dure = askFakeNode();
      await redis.ask(['FLUSHALL']);
      const counted = new Set<string>();
      for (let i = 0; i < 1500; i++) {
        const args = commands.next();
        const theirs = show(await redis.ask(args));
        const ours = show(await dure(args));
        const context = `#${i} ${args.slice(0, 6).map(String).join(' ')}`;
        // The servers are not asked at the same instant.
        if (args[0] === 'TTL' && Number(theirs) > 0)
          assert.ok(Math.abs(Number(ours) - Number(theirs)) < 20, `${context}: ${ours}, not ${theirs}`);
        else assert.equal(ours, theirs, context);
        if (args[0] === 'PFCOUNT') counted.add(theirs);
        // Sometimes a value is copied to the other server, since its encoding must not matter.
        if (!prng.chance(0.05) || args[1] === undefined) continue;
        const [from, to] = prng.chance(0.5) ? [redis.ask.bind(redis), dure] : [dure, redis.ask.bind(redis)];
        const value = await from(['GET', args[1]]);
        if (value instanceof Uint8Array) await to(['SET', args[1], value, 'KEEPTTL']);
      }
      assert.ok(counted.size > 40, `${counted.size} different estimates`);
    });
  }

  it('for damaged values', async () => {
    const dure = askFakeNode();
    for (const value of damaged) {
      for (const command of [
        ['PFCOUNT', 'x'],
        ['PFCOUNT', 'x', 'none'],
        ['PFMERGE', 'x'],
      ]) {
        const [theirs, ours] = [await redis.ask(['SET', 'x', value]), await dure(['SET', 'x', value])];
        assert.equal(show(ours), show(theirs));
        assert.equal(show(await dure(command)), show(await redis.ask(command)), `${command} of ${value}`);
      }
    }
  });

  it('from none to a million elements', async () => {
    const dure = askFakeNode();
    const both: readonly Ask[] = [(args) => redis.ask(args), dure];
    await redis.ask(['FLUSHALL']);
    let added = 0;
    for (let step = 1; added < 1_000_000; step = Math.min(20_000, Math.ceil(step * 1.3))) {
      const elements = Array.from({ length: Math.min(step, 1_000_000 - added) }, (_, at) => `e${added + at}`);
      added += elements.length;
      for (const ask of both) await ask(['PFADD', 'all', ...elements]);
      const [theirs, ours] = [await both[0]!(['PFCOUNT', 'all']), await both[1]!(['PFCOUNT', 'all'])];
      assert.equal(ours, theirs, `${added} elements`);
      assert.ok(Math.abs(Number(ours) - added) <= added * 0.03 + 1, `${ours} for ${added}`);
    }
  });
});
