/** A user that is restricted to a key prefix can use every call of the client on its own keys, and none on others. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, defineScript, type Space, type TransactionOperation } from '../../../client/index.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import { packArguments } from '../../../src/base/packed-arguments.ts';
import { NULL_ARRAY } from '../../../src/resp/value.ts';
import { withClientAndNode } from '../../support/client-and-node.ts';
import { failure } from '../../support/failure.ts';
import { RedisClient, show } from '../../support/redis-client.ts';
import { until } from '../../support/wait.ts';

/** Each runs on a key that does not exist. */
const operationsOf = (key: string): readonly TransactionOperation<unknown>[] => [
  { get: key },
  { put: key, value: 1, ttlMs: 60_000 },
  { delete: key },
  { increment: key },
  { check: key, exists: false },
  { set: key, field: 'f', value: 1 },
  { unset: key, field: 'f' },
  { push: key, value: 1 },
  { shift: key },
  { add: key, value: 1 },
  { remove: key, value: 1 },
];

const calls: Readonly<Record<string, (space: Space<unknown>, key: string) => Promise<unknown>>> = {
  get: (space, key) => space.get(key),
  put: (space, key) => space.put(key, 1, { ttlMs: 60_000, consistency: 'PA/EC' }),
  delete: (space, key) => space.delete(key),
  getVersions: (space, key) => space.getVersions(key),
  update: (space, key) => space.update(key, () => 1),
  lock: async (space, key) => (await space.lock(key)).release(),
  take: (space, key) => space.list(key).take({ waitMs: 1 }),
  transaction: (space, key) =>
    space.transaction(async (transaction) => {
      await transaction.get(key);
      transaction.delete(key);
    }),
};

test('every call and step works on its own keys, and is denied on others', () =>
  withClientAndNode(async ({ client, node, administer }) => {
    for (const [name, call] of Object.entries(calls)) await call(client.space('client:'), name);
    for (const at of operationsOf('').keys()) await client.transaction([operationsOf(`client:${at}`)[at]!]);
    assert.equal(await administer('ACL LOG'), '[]');

    await node.put('other:key', 'secret');
    const { context } = await node.getVersions('other:key');
    const checks = [{ exists: true }, { value: 'secret' }, { context }];
    for (const [name, call] of Object.entries(calls))
      assert.equal((await failure(call(client.space('other:'), 'key'))).code, 'NOPERM', name);
    for (const step of [
      ...operationsOf('other:key'),
      ...checks.map((is) => ({ check: 'other:key', ...is })),
    ]) {
      const error = await failure(client.transaction([{ put: 'client:first', value: 1 }, step]));
      assert.equal(error.code, 'NOPERM', JSON.stringify(step));
    }
    assert.deepEqual([await node.get('other:key'), await node.get('client:first')], ['secret', undefined]);
    const listed: string[] = [];
    for await (const key of client.scan()) listed.push(key);
    assert.ok(listed.includes('client:put') && listed.every((key) => key.startsWith('client:')));
    await administer('ACL LOG RESET');
  }));

test('scripts and messages stay within its keys and channels', () =>
  withClientAndNode(async ({ client, administer }) => {
    const increment = defineScript({ lua: "return redis.call('INCR', ARGV[1])", keys: 1, read: Number });
    for (const count of [1, 2]) assert.equal(await client.run(increment, ['client:n'], ['client:n']), count);
    await using news = await client.subscribe('client.news');
    assert.equal(await client.publish('client.news', 1), 1);
    assert.equal((await news[Symbol.asyncIterator]().next()).value?.value, 1);
    assert.equal(await administer('ACL LOG'), '[]');

    assert.match((await failure(client.run(increment, ['client:n'], ['other:n']))).message, /ACL failure/);
    assert.equal((await failure(client.publish('other.news', 1))).code, 'NOPERM');
    await administer('ACL LOG RESET');
  }));

test('it can abort its own wait, but not that of another user', () =>
  withClientAndNode(async ({ client, login, administer }) => {
    const blockedId = async (): Promise<string | undefined> =>
      /id=(\d+)(?: \S+){5} flags=b/.exec(await administer('CLIENT LIST'))?.[1];
    const controller = new AbortController();
    const taken = failure(client.list('client:jobs').take({ signal: controller.signal, waitMs: Infinity }));
    await until(async () => (await blockedId()) !== undefined, 'the take is blocked');
    controller.abort();
    assert.equal((await taken).code, 'aborted');

    const port = Number(login.nodes[0]!.split(':')[1]);
    const [waiter, user] = [new RedisClient(port), new RedisClient(port)];
    try {
      await user.ask(['AUTH', login.user, login.password]);
      const id = String(await waiter.ask(['CLIENT', 'ID']));
      const popped = waiter.ask(['BLPOP', 'other:jobs', '0']).then(show, String);
      await until(async () => (await blockedId()) === id, 'the default user is blocked');
      assert.equal(await user.ask(['DURE.UNBLOCK', id]), 0);
      assert.equal(await administer(`DURE.UNBLOCK ${id}`), show(1));
      assert.equal(await popped, show(NULL_ARRAY));
    } finally {
      waiter.end();
      user.end();
    }
  }));

test('it learns the policies of its own keys, and so caches them, but sees no other prefix', () =>
  withClientAndNode(async ({ client, login, administer }) => {
    for (const prefix of ['cl', 'client:cached:', 'clients:', 'other:'])
      assert.doesNotMatch(await administer(`DURE.POLICY SET ${prefix} PA/EC`), /^-/);
    await client.put('client:cached:a', 1);
    await using near = await connect({ ...login, nearCache: { entriesMax: 10, bytesMax: 10_000 } });
    assert.equal(await near.get('client:cached:a'), 1);
    assert.equal(near.metrics().nearEntries, 1);

    const user = new RedisClient(Number(login.nodes[0]!.split(':')[1]));
    try {
      await user.ask(['AUTH', login.user, login.password]);
      const visible = show(await user.ask(['DURE.POLICY', 'VISIBLE']));
      assert.deepEqual(visible.match(/\b(cl|other)[\w:]*/g)?.sort(), ['cl', 'client:cached:']);
    } finally {
      user.end();
    }
  }));

test('a malformed step is refused, and the connection stays usable', () =>
  withClientAndNode(async ({ login }) => {
    const user = new RedisClient(Number(login.nodes[0]!.split(':')[1]));
    try {
      await user.ask(['AUTH', login.user, login.password]);
      const packed = (...words: string[]): Uint8Array => packArguments(words.map(bytesOf));
      for (const argument of ['', 'x', packed('NONE'), packed('RENAME', 'other:a')]) {
        const reply = await user.ask(['DURE.TRANSACT', 'client:a', 'COMMAND', argument]);
        assert.match(show(reply), /^-ERR .*step/i);
      }
    } finally {
      user.end();
    }
  }));
