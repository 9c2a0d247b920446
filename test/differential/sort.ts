/** Compares random SORT, SORT_RO and LCS commands, some of them invalid, with `redis-server`. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { type Ask, askFakeNode } from '../support/fake-server.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const elements = ['1', '2', '10', '-3', '2.5', '007', 'x', 'ab', 'Ab', '', 'inf', '1e3'];

class SortCommands {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  #one(...words: string[]): string {
    return this.#prng.pick(words);
  }

  /** Mostly numbers, because SORT rejects other elements without ALPHA. */
  #element(): string {
    return this.#prng.chance(0.85) ? String(this.#prng.below(30) - 5) : this.#prng.pick(elements);
  }

  #elements(): string[] {
    return Array.from({ length: this.#prng.between(1, 9) }, () => this.#element());
  }

  #pattern(): string {
    return this.#one('w:*', 'h:*->f', 'h:*->g', 'h:*->', '#', 'nosort', 'w:*->f', '*', 'none:*', 'w:*x');
  }

  #options(): string[] {
    const kinds: readonly (() => string[])[] = [
      () => [this.#one('asc', 'DESC', 'desc')],
      () => ['ALPHA'],
      () => ['LIMIT', this.#one('0', '1', '3', '-1', 'x', '99'), this.#one('2', '0', '-1', '5', '99')],
      () => ['BY', this.#pattern()],
      () => ['get', this.#pattern()],
      () => ['GET', '#'],
      () => ['STORE', this.#one('l1', 'l3', 's1', 'w:1')],
      () => [this.#one('BY', 'LIMIT', 'x', 'STORE')],
    ];
    const weights = [3, 4, 3, 4, 3, 2, 2, 1];
    const all = kinds.flatMap((make, at) => new Array<() => string[]>(weights[at]!).fill(make));
    return Array.from({ length: this.#prng.below(5) }, () => this.#prng.pick(all)()).flat();
  }

  next(): string[] {
    const kind = this.#prng.below(100);
    if (kind < 8) return ['RPUSH', this.#one('l1', 'l2', 'l3'), ...this.#elements()];
    if (kind < 14) return ['SADD', this.#one('s1', 's2'), ...this.#elements()];
    if (kind < 20)
      return ['ZADD', 'z1', ...this.#elements().flatMap((member, at) => [String(at % 4), member])];
    if (kind < 35) return ['SET', `w:${this.#element()}`, this.#element()];
    if (kind < 45) return ['HSET', `h:${this.#element()}`, this.#one('f', 'g'), this.#element()];
    if (kind < 48) return ['DEL', this.#one('l1', 'l2', 's1', 's2', 'z1')];
    if (kind < 50) return ['LRANGE', 'l3', '0', '-1'];
    if (kind < 60) {
      const words = [
        this.#one('IDX', 'len', 'LEN'),
        this.#one('WITHMATCHLEN', 'MINMATCHLEN', 'x'),
        this.#one('2', 'IDX'),
      ];
      return [
        'LCS',
        this.#one('t1', 't2', 'none'),
        this.#one('t2', 't3', 'l1'),
        ...words.slice(0, this.#prng.below(4)),
      ];
    }
    if (kind < 66) {
      const text = Array.from({ length: this.#prng.below(40) }, () => this.#one('a', 'b', 'c', 'd')).join('');
      return ['SET', this.#one('t1', 't2', 't3'), text];
    }
    const key = this.#one('l1', 'l2', 'l3', 's1', 's2', 'z1', 'w:1', 'none');
    return [this.#one('SORT', 'SORT', 'sort_ro'), key, ...this.#options()];
  }
}

/** Sorts a reply whose order is undefined in Redis. With LIMIT, only its length is compared. */
function comparable(args: readonly string[], reply: RespValue): string {
  if (!/^sort/i.test(args[0]!) || !Array.isArray(reply)) return show(reply);
  const words = args.slice(2).map((word) => word.toLowerCase());
  const by = words.lastIndexOf('by');
  const isUnsorted = words.some((word, at) => words[at - 1] === 'by' && !word.includes('*'));
  const isSet = args[1]!.startsWith('s');
  // Equal text weights leave the order undefined. Ties between numbers are broken by the elements.
  const mayTie = by >= 0 && words.includes('alpha');
  if (!mayTie && !(isUnsorted && isSet)) return show(reply);
  return words.includes('limit') ? `${reply.length} elements` : reply.map(show).sort().join();
}

/** Returns true if the command stores a list in an undefined order, after which the servers would differ. */
function storesUndefinedOrder(args: readonly string[]): boolean {
  const text = args.join(' ').toLowerCase();
  return / store /.test(text) && / by /.test(text) && / alpha/.test(text);
}

async function compare(theirs: Ask, ours: Ask, seed: number, count: number): Promise<void> {
  const commands = new SortCommands(new Prng(seed));
  const transcript: string[] = [];
  let sorted = 0;
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (let i = 0; i < count; i++) {
    const args = commands.next();
    if (storesUndefinedOrder(args)) continue;
    const reply = await theirs(args);
    const expected = comparable(args, reply);
    transcript.push(`${JSON.stringify(args)} → ${expected}`);
    const answer = comparable(args, await ours(args));
    assert.equal(answer, expected, `seed ${seed}, #${i}:\n${transcript.slice(-25).join('\n')}`);
    if (Array.isArray(reply) && reply.length > 4) sorted++;
  }
  assert.ok(sorted > count / 20, `${sorted} longer replies`);
}

describe('SORT and LCS get the replies of redis-server', { skip: skipWithout('redis-server') }, () => {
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

  for (const seed of seedsUpTo(4))
    it(`on a fake node, seed ${seed}`, () => compare((args) => redis.ask(args), askFakeNode(), seed, 3000));

  it('on three processes, with keys in all slots', () =>
    withNodes(async (clients) => {
      const prng = new Prng(1);
      await compare(
        (args) => redis.ask(args),
        (args) => prng.pick(clients).ask(args),
        5,
        250,
      );
    }));
});
