/** `object` and `keepTtl`, through a client with a restricted user and through an embedded node. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { connect, type JsonObject, textCodec } from '../../../client/index.ts';
import { withClientAndNode } from '../../support/client-and-node.ts';
import { failure } from '../../support/failure.ts';
import { run } from '../../support/process.ts';
import { RedisClient, show } from '../../support/redis-client.ts';

interface Product {
  readonly barcode: bigint;
  readonly price: number;
  readonly tags: readonly string[];
  readonly stock: Readonly<Record<string, number>>;
  readonly maker?: { readonly name: string; readonly parts: readonly { readonly id: number }[] };
}

const product = '{"barcode":9780201379624123,"price":4.9,"tags":[],"stock":{"2":2,"1":1}}';

for (const via of ['client', 'node'] as const) {
  describe(`through the ${via}`, () => {
    for (const command of ['SET client:p', 'JSON.SET client:p $']) {
      test(`parts of a value from ${command.split(' ')[0]} are read and changed, and the rest stays`, () =>
        withClientAndNode(async (fixture) => {
          const { administer } = fixture;
          const space = fixture[via].space('client:', { codec: textCodec });
          assert.equal(await administer(`${command} ${product}`), '+OK');
          await administer('EXPIRE client:p 1000');
          const kept = async (): Promise<string[]> => [
            await administer('TYPE client:p'),
            await administer('PEXPIRETIME client:p'),
          ];
          const before = await kept();
          const tea = space.object<Product>('p');

          await tea.set('price', 4.5);
          assert.equal(await space.get('p'), product.replace('4.9', '4.5'));
          assert.deepEqual((await space.getVersions('p')).values, [product.replace('4.9', '4.5')]);
          assert.equal(await tea.get('barcode'), 9780201379624123n);
          assert.equal(await tea.increment('barcode', 2n), 9780201379624125n);
          const sums = await Promise.all(Array.from({ length: 30 }, () => tea.increment(['stock', 'a/~b'])));
          assert.equal(new Set(sums).size, 30);
          await tea.append('tags', 'green');
          await tea.merge('stock', { 2: null, x: 7 });
          await tea.merge([], { maker: { name: 'Ö', parts: [{ id: 1 }, { id: 2 }] } });
          await tea.delete(['maker', 'parts', 0]);
          assert.equal(await tea.get(['maker', 'parts', 0, 'id']), 2);
          assert.equal(await tea.get(['maker', 'parts', 1]), undefined);
          await tea.delete('maker');
          assert.equal(
            await space.get('p'),
            '{"barcode":9780201379624125,"price":4.5,"tags":["green"],"stock":{"1":1,"a/~b":30,"x":7}}',
          );
          assert.deepEqual((await tea.get())?.tags, ['green']);
          assert.deepEqual(await kept(), before);
        }));
    }

    test('`update` and `transaction` keep long integers, and `object` reads them as `get` does', () =>
      withClientAndNode(async ({ spaces, administer }) => {
        const space = spaces[via];
        const stored = (n: number): string =>
          `{"code":12345678901234567,"size":1152921504606847000,"n":${n}}`;
        await administer(`SET client:p ${stored(0)}`);
        await space.update('p', (value) => ({ ...(value as object), n: 1 }));
        await space.transaction(async (transaction) =>
          transaction.put('p', { ...((await transaction.get('p')) as object), n: 2 }),
        );
        assert.equal(await administer('GET client:p'), show(Buffer.from(stored(2))));
        const expected = { code: 12345678901234567n, size: 2 ** 60, n: 2 };
        assert.deepEqual([await space.get('p'), await space.object('p').get()], [expected, expected]);
        assert.equal(await space.object('p').increment('size', 0n), 1152921504606847000n);
      }));

    test('writing back a document is refused, and replacing it deliberately is not', () =>
      withClientAndNode(async ({ spaces, administer }) => {
        const space = spaces[via];
        await administer('JSON.SET client:d $ {"price":2.0}');
        const { context } = await space.getVersions('d');
        const writes: readonly (() => Promise<unknown>)[] = [
          () => space.update('d', (value) => value),
          () => space.update('d', (value) => value, { keepTtl: true }),
          () =>
            space.transaction(async (transaction) => {
              transaction.change({ push: 'log', value: 1 });
              transaction.put('d', await transaction.get('d'));
            }),
          () =>
            space.transaction([
              { put: 'd', value: 1, ttlMs: 1000 },
              { check: 'd', context },
            ]),
        ];
        for (const write of writes) {
          const { code, outcome, message } = await failure(write());
          assert.deepEqual([code, outcome], ['WRONGTYPE', 'fail'], String(write));
          assert.match(message, /JSON document.*`object`/);
        }
        assert.equal(await administer('JSON.GET client:d'), show(Buffer.from('{"price":2.0}')));
        assert.equal(await administer('EXISTS client:log'), show(0));

        await space.transaction(async (transaction) => transaction.put('copy', await transaction.get('d')));
        await space.transaction(async (transaction) => {
          const value = await transaction.get('d');
          transaction.delete('d');
          transaction.put('d', value);
        });
        await administer('JSON.SET client:blind $ 1');
        await space.transaction([{ put: 'blind', value: 2 }]);
        for (const key of ['copy', 'd', 'blind'])
          assert.equal(await administer(`TYPE client:${key}`), '+string');
      }));

    test('a space with `documents` writes documents, and replaces no other type', () =>
      withClientAndNode(async ({ client, node, administer }) => {
        const space = { client, node }[via].space<{ n: number }>('client:', { documents: true });
        const stored = (key: string): Promise<string> => administer(`JSON.GET client:${key} $.n`);
        const text = (n: number): string => show(Buffer.from(`[${n}]`));
        await space.put('a', { n: 1 }, { ttlMs: 100_000 });
        assert.equal(await stored('a'), text(1));
        await space.update('a', (value) => ({ n: value!.n + 1 }), { keepTtl: true });
        assert.match(await administer('PTTL client:a'), /\d{5}/);
        await space.update('a', (value) => ({ n: value!.n + 1 }));
        assert.deepEqual([await stored('a'), await administer('TTL client:a')], [text(3), show(-1)]);
        await space.batch([{ put: 'b', value: { n: 4 } }]);
        await space.transaction([{ put: 'c', value: { n: 5 } }]);
        assert.deepEqual(
          [await stored('b'), await stored('c'), await space.get('c')],
          [text(4), text(5), { n: 5 }],
        );

        await administer('SET client:s text');
        const { code, outcome } = await failure(space.put('s', { n: 6 }));
        assert.deepEqual(
          [code, outcome, await administer('TYPE client:s')],
          ['WRONGTYPE', 'fail', '+string'],
        );
        await space.transaction([{ delete: 's' }, { put: 's', value: { n: 7 } }]);
        assert.equal(await stored('s'), text(7));
      }));

    test('a change that fails says why, and writes nothing', () =>
      withClientAndNode(async ({ spaces, administer }) => {
        const space = spaces[via];
        await space.put('p', { a: 'text' });
        await administer('SET client:plain text');
        const object = space.object('p');
        const calls: readonly (readonly [string, () => Promise<unknown>])[] = [
          ['not-found', () => space.object('none').set('a', 1)],
          ['WRONGTYPE', () => space.object('plain').set('a', 1)],
          ['WRONGTYPE', () => space.object('plain').get('a')],
          ['patch-failed', () => object.increment('a')],
          ['patch-failed', () => object.set(['b', 'c'], 1)],
          [
            'patch-failed',
            () =>
              object.patch([
                { op: 'remove', path: '/a' },
                { op: 'test', path: '', value: 1 },
              ]),
          ],
          ['invalid', () => object.set('a', undefined)],
          ['invalid', () => object.set(-1, 1)],
          ['invalid', () => object.set('a', 1, { ttlMs: 5 } as object)],
          ['codec', () => object.set('a', Number.NaN)],
        ];
        for (const [code, call] of calls) assert.equal((await failure(call())).code, code, String(call));
        assert.deepEqual(await space.get('p'), { a: 'text' });
        assert.equal(await space.object('none').get('a'), undefined);
      }));

    test('a key with siblings is not changed, and `keepTtl` merges them', () =>
      withClientAndNode(async (fixture) => {
        const consistency = { preset: 'PA/EC', conflicts: 'siblings' } as const;
        const space = fixture[via].space<object>('client:', { consistency });
        const object = space.object<Record<string, number>>('p');
        await space.put('p', { a: 1 });
        await object.increment('a');
        await space.put('p', { b: 1 });
        assert.equal((await failure(object.set('c', 1))).code, 'SIBLINGS');
        assert.equal((await failure(object.get('b'))).code, 'SIBLINGS');
        assert.deepEqual((await space.getVersions('p')).values, [{ b: 1 }, { a: 2 }]);
        await space.update('p', (value) => value!, {
          keepTtl: true,
          merge: (all) => Object.assign({}, ...all),
        });
        assert.deepEqual(await object.get(), { a: 2, b: 1 });
      }));

    test('`keepTtl` keeps an expiry or the lack of one, and a new key gets the default', () =>
      withClientAndNode(async (fixture) => {
        const { administer } = fixture;
        assert.doesNotMatch(await administer('DURE.POLICY SET client: PC/EC TTL=1h'), /^-/);
        const space = fixture[via].space('client:', { ttlMs: 7_200_000 });
        const writes: readonly ((key: string) => Promise<unknown>)[] = [
          (key) => space.update(key, () => 2n ** 60n, { keepTtl: true }),
          (key) => space.transaction([{ put: key, value: 2n ** 60n, keepTtl: true }]),
          (key) => space.transaction((transaction) => transaction.put(key, 2n ** 60n, { keepTtl: true })),
        ];
        const expiry = (): Promise<string> => administer('PEXPIRETIME client:k');
        for (const write of writes) {
          await space.delete('k');
          await write('k');
          assert.ok(Number((await administer('TTL client:k')).replace(':', '')) > 3600);
          for (const line of ['EXPIRE client:k 100', 'PERSIST client:k']) {
            await administer('SET client:k 1');
            await administer(line);
            const before = await expiry();
            await write('k');
            assert.deepEqual([await space.get('k'), await expiry()], [2n ** 60n, before], line);
          }
        }
        await space.object('k').set([], 1);
        assert.equal(await expiry(), show(-1));
      }));
  });
}

test('a patch with a request id runs once, and invalidates the near cache', () =>
  withClientAndNode(async ({ login }) => {
    const nearCache = { entriesMax: 10, bytesMax: 10_000, tracking: false };
    await using client = await connect({ ...login, consistency: 'PA/EC', nearCache });
    await client.put('client:p', { n: 0 });
    await client.get('client:p');
    await client.object('client:p').increment('n');
    assert.deepEqual(await client.get('client:p'), { n: 1 });

    const raw = new RedisClient(Number(login.nodes[0]!.split(':')[1]));
    try {
      const id = ['DURE.ONCE', 'id', String(Date.now() * 1000)];
      const step = ['client:p', 'PATCH', '[{"op":"increment","path":"/n","value":1}]'];
      for (const attempt of ['FIRST', 'RETRY'])
        assert.match(show(await raw.ask([...id, attempt, 'DURE.TRANSACT', ...step])), /\[2\]/);
      await raw.ask(['JSON.SET', 'client:d', '$', '{"n":0}']);
      await raw.ask(['DURE.TRANSACT', ...step.with(0, 'client:d'), ...step, ...step.with(0, 'client:none')]);
      assert.deepEqual(
        [await client.object('client:d').get('n'), await client.object('client:p').get('n')],
        [0, 2],
      );
    } finally {
      raw.end();
    }
  }));

test('a patch reaches the change feed and the keyspace notifications', () =>
  withClientAndNode(async ({ node, administer }) => {
    for (const line of [
      'SET s {"n":0}',
      'JSON.SET d $ {"n":0}',
      'DURE.CHANGES ENABLE',
      'CONFIG SET notify-keyspace-events EA',
    ])
      assert.equal(await administer(line), '+OK');
    const records = node.changes.follow({ after: await node.changes.cursor() });
    await using events = await node.subscribe({ patterns: ['__keyevent@0__:*'] }, { codec: textCodec });
    const messages = events[Symbol.asyncIterator]();
    for (const [key, command, event] of [
      ['s', 'SET s {"n":1}', 'set'],
      ['d', 'JSON.SET d $ {"n":1}', 'json.set'],
    ] as const) {
      await node.object(key).increment('n');
      const { commands } = (await records.next()).value!;
      assert.deepEqual(
        commands.map(({ name, args }) => [name, ...args.map(textCodec.decode)].join(' ')),
        [command],
      );
      const { channel, value } = (await messages.next()).value!;
      assert.deepEqual([channel, value], [`__keyevent@0__:${event}`, key]);
    }
    await records.return();
  }));

test('examples/shop.ts prints what the shop expects', () =>
  withClientAndNode(async ({ login }) => {
    const script = fileURLToPath(new URL('../../../examples/shop.ts', import.meta.url));
    const { code, stdout, stderr } = await run([process.execPath, script, ...login.nodes]);
    assert.equal(code, 0, stderr);
    assert.deepEqual(
      stdout
        .trim()
        .split('\n')
        .map((line) => line.split(': ')[1]),
      [
        '{"name":"Green tea","barcode":9780201379624123,"price":4.5,"stock":{"berlin":30},"reviews":[]}',
        '10',
        '1',
        '{"berlin":10,"seoul":12}',
        '9780201379624123',
      ],
    );
  }));

/** The type checker tests this function, and nothing calls it. */
export async function wrongTypes(tea: JsonObject<Product>): Promise<number | undefined> {
  // @ts-expect-error no such member
  await tea.get('prize');
  // @ts-expect-error no such member
  await tea.get(['maker', 'parts', 0, 'name']);
  // @ts-expect-error not a number
  await tea.set('price', '4.50');
  // @ts-expect-error not a number
  await tea.increment(['maker', 'name']);
  // @ts-expect-error not a string
  await tea.append('tags', 1);
  // @ts-expect-error not a number
  await tea.merge([], { stock: { berlin: 'none' } });
  return tea.get(['maker', 'parts', 0, 'id']);
}
