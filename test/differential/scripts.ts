/**
 * Compares random and hand-written scripts and functions with `redis-server`, including error texts, on a fake node and
 * on three processes. The differences that docs/coding/scripts.md lists are masked here.
 */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { askFakeNode } from '../support/fake-server.ts';
import { RandomScripts } from '../support/random-scripts.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { SlotCommands } from '../support/slot-commands.ts';
import { skipWithout } from '../support/tools.ts';
import { seedsUpTo } from './seeds.ts';
import { withNodes } from './shared-cluster.ts';

const skip = skipWithout('redis-server');

type Ask = (args: readonly string[]) => RespValue | Promise<RespValue>;

/** C prints the sign of a NaN, which has no meaning. */
function comparable(reply: RespValue): string {
  return show(reply).replace(/-nan/g, 'nan');
}

/** Sorts arrays, because Redis lists libraries and functions in the order of a randomly seeded hash table. */
function inOrder(reply: RespValue): string {
  if (!Array.isArray(reply)) return comparable(reply);
  return `[${reply.map(inOrder).sort().join(', ')}]`;
}

/** Splits a line into words. One of them may be in backquotes. */
function wordsOf(line: string): string[] {
  const [before = '', quoted, after = ''] = line.split('`');
  const words = (text: string): string[] => text.split(' ').filter((word) => word !== '');
  if (quoted === undefined) return words(before);
  return [...words(before), quoted.replaceAll('\\n', '\n'), ...words(after)];
}

/** Loads libraries of random scripts into both, and calls their functions. */
async function compareFunctions(theirs: Ask, ours: Ask, seed: number, count: number): Promise<void> {
  const prng = new Prng(seed);
  const commands = new SlotCommands(prng);
  const scripts = new RandomScripts(prng, () => commands.next());
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (let i = 0; i < count; i++) {
    const flags = prng.below(4) === 0 ? ', flags={"no-writes"}' : '';
    const callback = `function(KEYS, ARGV)\n${scripts.next()}\nend`;
    const source = `#!lua name=l${prng.below(3)}\nredis.register_function{function_name="f${prng.below(4)}", callback=${callback}${flags}}`;
    const requests = [
      ['FUNCTION', 'LOAD', 'REPLACE', source],
      [
        prng.below(4) === 0 ? 'FCALL_RO' : 'FCALL',
        `f${prng.below(4)}`,
        '3',
        '{t}1',
        '{t}2',
        '{t}3',
        'argument',
      ],
      ['MGET', '{t}1', '{t}2', '{t}3'],
      ['FUNCTION', 'LIST', 'WITHCODE'],
    ];
    for (const args of requests) {
      assert.equal(
        inOrder(await ours(args)),
        inOrder(await theirs(args)),
        `seed ${seed}, #${i}: ${args.join(' ')}`,
      );
    }
  }
}

async function compare(theirs: Ask, ours: Ask, seed: number, count: number): Promise<void> {
  const prng = new Prng(seed);
  const commands = new SlotCommands(prng);
  const scripts = new RandomScripts(prng, () => commands.next());
  let failed = 0;
  for (const ask of [theirs, ours]) await ask(['FLUSHALL']);
  for (let i = 0; i < count; i++) {
    const args = ['EVAL', scripts.next(), '3', '{t}1', '{t}2', '{t}3', 'argument'];
    const expected = comparable(await theirs(args));
    assert.equal(comparable(await ours(args)), expected, `seed ${seed}, #${i}:\n${args[1]}`);
    if (expected.startsWith('-')) failed++;
    const read = ['MGET', '{t}1', '{t}2', '{t}3'];
    assert.equal(comparable(await ours(read)), comparable(await theirs(read)), `left by ${args[1]}`);
  }
  assert.ok(failed > count / 10 && failed < count * 0.9, `${failed} of ${count} failed`);
}

describe('scripts get the replies of redis-server', { skip }, () => {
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

  const seeds = seedsUpTo(3);
  for (const seed of seeds)
    it(`on a fake node, seed ${seed}`, () => compare(theirs, askFakeNode(), seed, 1500));

  it('for each script of the fixture', async () => {
    const ours = askFakeNode();
    await theirs(['FLUSHALL']);
    const list = await readFile(new URL('../fixtures/scripts.txt', import.meta.url), 'latin1');
    for (const script of list.split('\n').filter((line) => line !== '')) {
      const args = ['EVAL', script, '1', '{t}1', 'argument'];
      assert.equal(comparable(await ours(args)), comparable(await theirs(args)), script);
    }
  });

  it('for each function command of the fixture', async () => {
    const ours = askFakeNode();
    for (const ask of [theirs, ours])
      for (const what of ['FLUSHALL', 'FUNCTION FLUSH']) await ask(what.split(' '));
    const list = await readFile(new URL('../fixtures/functions.txt', import.meta.url), 'utf8');
    for (const line of list.split('\n').filter((each) => each !== '')) {
      const args = wordsOf(line);
      assert.equal(inOrder(await ours(args)), inOrder(await theirs(args)), line);
    }
  });

  it('for functions made of random scripts', async () => {
    for (const seed of seeds) {
      await theirs(['FUNCTION', 'FLUSH']);
      await compareFunctions(theirs, askFakeNode(), seed, 300);
    }
  });

  it('on three processes', () =>
    withNodes(async (clients) => {
      const client = clients[1]!;
      await compare(theirs, (args) => client.ask(args), 1, 150);
      await theirs(['FUNCTION', 'FLUSH']);
      await compareFunctions(theirs, (args) => client.ask(args), 1, 50);
      // Each server restores the other's dump, whether or not that is compressed.
      const long = `#!lua name=long\nredis.register_function('long', function() return '${'abc'.repeat(500)}' end)`;
      await redis.ask(['FUNCTION', 'LOAD', long]);
      for (const [from, to] of [
        [redis, client],
        [client, redis],
      ] as const) {
        const expected = inOrder(await from.ask(['FUNCTION', 'LIST', 'WITHCODE']));
        const dump = await from.ask(['FUNCTION', 'DUMP']);
        assert.ok(dump instanceof Uint8Array);
        await to.ask(['FUNCTION', 'FLUSH']);
        assert.equal(show(await to.ask(['FUNCTION', 'RESTORE', dump])), '+OK');
        assert.equal(inOrder(await to.ask(['FUNCTION', 'LIST', 'WITHCODE'])), expected);
        assert.match(
          show(await to.ask(['FUNCTION', 'RESTORE', dump, 'APPEND'])),
          /^-ERR Library \w+ already exists$/,
        );
        assert.equal(show(await to.ask(['FUNCTION', 'RESTORE', dump, 'REPLACE'])), '+OK');
        assert.equal(show(await to.ask(['FUNCTION', 'RESTORE', dump, 'FLUSH'])), '+OK');
        assert.equal(inOrder(await to.ask(['FUNCTION', 'LIST', 'WITHCODE'])), expected);
        const damaged = dump.slice();
        damaged[3]! ^= 1;
        assert.equal(
          show(await to.ask(['FUNCTION', 'RESTORE', damaged])),
          '-ERR DUMP payload version or checksum are wrong',
        );
      }
      await client.ask(['FUNCTION', 'FLUSH']);
    }));
});
