/** Every way to read the change feed, on three real nodes with a password. The tests run in order. */

import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { after, before, describe, test } from 'node:test';
import { Cluster, Redis } from 'ioredis';
import { createClient } from 'redis';
import { type Client, connect, textCodec } from '../../client/index.ts';
import { mirror } from '../../examples/sqlite-mirror.ts';
import { openBrowser, openPage, skipWithoutBrowser } from '../support/browser.ts';
import { TestCluster } from '../support/cluster.ts';
import { assertOnKoreanPhone } from '../support/page-checks.ts';
import { DURE, type ProcessResult, run, TestProcess } from '../support/process.ts';
import { until } from '../support/wait.ts';

const password = 'a-password-for-this-test';
const env = { DURE_PASSWORD: password };

interface RecordJson {
  readonly id: string;
  readonly time: string;
  readonly commands: readonly { readonly name: string; readonly key?: string; readonly args: unknown[] }[];
}

function recordsIn(lines: string): RecordJson[] {
  return lines
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line) as RecordJson);
}

function keysIn(records: readonly Pick<RecordJson, 'commands'>[]): string[] {
  return records.flatMap(({ commands }) => commands.map(({ name, key }) => key ?? name));
}

describe('readers of the change feed', () => {
  let cluster: TestCluster;
  let client: Client<unknown>;
  let redis: Redis;

  const addressOf = (index: number): string => `127.0.0.1:${cluster.node(index).httpPort}`;
  const argvOf = (words: string): string[] => [...DURE, ...words.split(' '), '--node', addressOf(0)];
  const dure = (words: string): Promise<ProcessResult> => run(argvOf(words), { env });
  const ask = (index: number, path: string, init: RequestInit = {}, user = 'default'): Promise<Response> => {
    const headers = { authorization: `Basic ${btoa(`${user}:${password}`)}`, ...init.headers };
    return fetch(`http://${addressOf(index)}${path}`, { ...init, headers });
  };
  /** Reads a stream of events until its text matches, or it ends. */
  const eventsUntil = async (response: Response, end: RegExp): Promise<string> => {
    let text = '';
    for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
      text += chunk;
      if (end.test(text) && text.endsWith('\n\n')) break;
    }
    return text;
  };
  const dataIn = (events: string): RecordJson[] =>
    [...events.matchAll(/^id: .*\ndata: (.*)$/gm)].map(([, data]) => JSON.parse(data!) as RecordJson);

  before(async () => {
    cluster = await TestCluster.start({ flags: ['--password', password], hasLongTimeouts: true });
    const nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
    client = await connect({ nodes, password, deadlineMs: 60_000 });
    redis = new Redis({ port: cluster.respPort(2), password }).on('error', () => {});
    await redis.acl('SETUSER', 'shop', 'on', `>${password}`, '+@read', '~order:*');
  });

  after(async () => {
    redis?.disconnect();
    await client?.close();
    await cluster?.close();
  });

  test('dure changes turns the feed on, and names the prefixes that it does not cover', async () => {
    const off = await dure('changes follow');
    assert.deepEqual(
      [off.code, off.stderr],
      [1, 'dure: the change feed is off: run "dure changes enable"\n'],
    );
    assert.equal((await ask(0, '/v1/changes')).status, 409);
    assert.equal(await client.changes.info(), undefined);
    await redis.call('DURE.POLICY', 'SET', 'cache:', 'PA/EL');
    const enabled = await dure('changes enable --retention 2h --max-size 64MiB');
    assert.match(
      enabled.stdout,
      /on, for all keys\.\n.* 2h, or up to 64\.0 MiB .*\n.* since (?!1970).*\nNot covered: cache:\*\./,
    );
    const described = JSON.parse((await dure('changes status --json')).stdout) as { uncovered: unknown };
    assert.deepEqual(described.uncovered, [{ db: 0, prefix: 'cache:' }]);
    assert.deepEqual((await client.changes.info())?.uncovered, described.uncovered);
    assert.match(
      (await dure('status')).stdout,
      /Change feed: .* of 2h, .* not archived, 1 prefix\s+not\s+covered/,
    );
  });

  test('the page describes the feed', { skip: skipWithoutBrowser }, async (t) => {
    const browser = await openBrowser();
    t.after(() => browser.close());
    const { page, errors } = await openPage(browser, `http://${addressOf(0)}/`);
    await page.getByText(/The change feed holds the last .* of 2h.*No backup has archived it/).waitFor();
    await assertOnKoreanPhone(page);
    assert.deepEqual(errors, []);
  });

  test('ioredis, its cluster client and node-redis read the same entries', async (t) => {
    const cursor = await client.changes.cursor();
    await redis
      .multi()
      .set('order:1', Buffer.from([0xff, 0]))
      .hset('user:1', 'name', 'Åsa')
      .exec();
    const sharded = new Cluster([{ port: cluster.respPort(0) }], { redisOptions: { password } });
    const url = `redis://shop:${password}@127.0.0.1:${cluster.respPort(1)}`;
    const restricted = await createClient({ url }).connect();
    t.after(() => [sharded.disconnect(), restricted.destroy()]);
    const read = await redis.xread('BLOCK', 0, 'STREAMS', '__changes__', cursor);
    assert.deepEqual(await sharded.xread('BLOCK', 0, 'STREAMS', '__changes__', cursor), read);
    const [id, fields] = read![0]![1][0]!;
    const set = { db: 0, name: 'SET', key: 'order:1', args: ['order:1', { base64: '/wA=' }] };
    const commands = JSON.parse(fields[3]!) as RecordJson['commands'];
    assert.deepEqual([commands[0], commands.at(-1)!.args], [set, ['user:1', 'name', 'Åsa']]);
    const [entry] = (await restricted.xRange('__changes__', `(${cursor}`, '+'))!;
    assert.deepEqual([entry!.id, JSON.parse(entry!.message.commands!)], [id, [set]]);
  });

  test("server-sent events resume at another node, and follow the user's permissions", async () => {
    const stream = await ask(0, '/v1/changes', {}, 'shop');
    for (const key of ['order:2', 'secret', 'order:3', 'order:4']) await redis.set(key, 1);
    const records = dataIn(await eventsUntil(stream, /order:4/));
    assert.deepEqual(keysIn(records), ['order:2', 'order:3', 'order:4']);
    const headers = { 'last-event-id': records[0]!.id };
    const resumed = await ask(1, '/v1/changes?after=oldest', { headers }, 'shop');
    assert.deepEqual(dataIn(await eventsUntil(resumed, /order:4/)), records.slice(1));
    assert.equal((await ask(1, '/v1/changes/feed', { method: 'DELETE' }, 'shop')).status, 403);
    const revoked = await ask(2, '/v1/changes', {}, 'shop');
    await redis.acl('SETUSER', 'shop', '-dure.changes');
    await redis.set('order:5', 1);
    assert.match(
      await eventsUntil(revoked, /order:5/),
      /^retry: 1000\n\nid: \S+\n\nevent: problem\ndata: .*"forbidden".*\n\n$/,
    );
  });

  test('dure changes follow finds a flush, and selects by time and prefix', async () => {
    await redis.flushall();
    await redis.set('order:6', 1);
    const found = await dure('changes follow --command flushall --until now');
    const [flush, ...others] = recordsIn(found.stdout);
    assert.deepEqual([found.code, keysIn([flush!]), others], [0, ['FLUSHALL'], []]);
    assert.match(
      found.stderr,
      new RegExp(`Not covered: cache:.*\\n.*dure restore LOCATION --at ${flush!.id}"`),
    );
    const all = recordsIn((await dure('changes follow --until now')).stdout);
    const { time } = all.find((record) => keysIn([record]).includes('order:3'))!;
    const between = await dure(`changes follow --since ${time} --until ${flush!.time} --prefix order:`);
    const expected = all.filter((record) => record.time >= time && record.time <= flush!.time);
    assert.deepEqual(
      keysIn(recordsIn(between.stdout)),
      keysIn(expected).filter((key) => key !== 'secret'),
    );
  });

  test('the client and dure changes follow lose and repeat nothing while each node is killed', async (t) => {
    const cursor = await client.changes.cursor();
    const follower = new TestProcess(argvOf(`changes follow --after ${cursor}`), { env });
    t.after(() => follower.end());
    const values: string[] = [];
    const following = (async () => {
      for await (const { commands } of client.changes.follow({ after: cursor })) {
        if (commands[0]?.key === 'end') return;
        values.push(...commands.map(({ args }) => textCodec.decode(args[1]!)));
      }
    })();
    let count = 0;
    const write = async (): Promise<void> => {
      for (let n = 0; n < 20; n++) await client.transaction([{ increment: 'counter' }]);
      count += 20;
      await until(() => values.length >= count && follower.stdout.includes(`"${count}"]`), `record ${count}`);
    };
    await write();
    for (const index of [0, 1, 2]) {
      await cluster.kill(index);
      await write();
      await cluster.restart(index);
      await until(
        async () => (await ask(index, '/health/ready?rebuilt=true').catch(() => undefined))?.ok === true,
        'ready',
      );
    }
    await client.put('end', 1);
    await following;
    const expected = Array.from({ length: count }, (_, n) => String(n + 1));
    assert.deepEqual(values, expected);
    const { stdout, stderr } = await follower.end();
    const printed = recordsIn(stdout).flatMap(({ commands }) =>
      commands.filter(({ key }) => key === 'counter'),
    );
    assert.deepEqual(
      printed.map(({ args }) => args[1]),
      expected,
    );
    assert.match(stderr, /--after \d+-\d+ continues from here/);
  });

  test('the example keeps a table in step, continues after a stop, and copies again once its cursor has expired', async () => {
    using db = new DatabaseSync(':memory:');
    const rows = (): string =>
      db
        .prepare("SELECT concat_ws(' ', key, field, value) AS row FROM fields ORDER BY 1")
        .all()
        .map(({ row }) => row)
        .join();
    const mirrorUntil = async (
      ...steps: (readonly [write: () => Promise<unknown>, rows: string])[]
    ): Promise<void> => {
      const stop = new AbortController();
      const running = mirror(client, db, 'product:', stop.signal);
      for (const [write, expected] of steps) {
        await write();
        await Promise.race([running, until(() => !db.isTransaction && rows() === expected, rows)]);
      }
      stop.abort();
      await running;
    };
    const nothing = async (): Promise<void> => {};
    await redis.multi().hset('product:1', 'a', 1, 'b', 2).set('product:text', 1).hset('other', 'a', 1).exec();
    await mirrorUntil(
      [nothing, 'product:1 a 1,product:1 b 2'],
      [() => redis.multi().hincrby('product:1', 'a', 4).hdel('product:1', 'b').exec(), 'product:1 a 5'],
      [() => redis.rename('product:1', 'product:2'), 'product:2 a 5'],
      [() => redis.multi().hset('product:3', 'c', 1).pexpire('product:2', 50).exec(), 'product:3 c 1'],
    );
    // A new copy would remove this row.
    db.exec("INSERT INTO fields VALUES ('product:0', 'own', 'row')");
    await redis.multi().set('product:3', 'text').hset('product:4', 'd', 1).exec();
    await mirrorUntil([nothing, 'product:0 own row,product:4 d 1']);
    assert.match((await dure('changes disable --yes')).stdout, /is off.*\nNot covered: cache:/);
    await redis.hset('product:5', 'e', 1);
    const settings = {
      method: 'PUT',
      headers: { 'content-type': 'application/json' },
      body: '{"prefixes":["product:"]}',
    };
    const feed = (await (await ask(0, '/v1/changes/feed', settings)).json()) as { prefixes: unknown };
    assert.deepEqual(feed.prefixes, ['product:']);
    await until(async () => (await redis.call('DURE.CHANGES', 'INFO')) !== null, 'the feed is on');
    await mirrorUntil([nothing, 'product:4 d 1,product:5 e 1'], [() => redis.flushdb(), '']);
    await assert.rejects(mirror(client, db, 'order:', new AbortController().signal), /does not cover/);
  });

  test('a cursor that has expired is an error everywhere', async () => {
    await assert.rejects(client.changes.follow({ after: '1-1' }).next(), { code: 'CURSOREXPIRED' });
    assert.equal((await ask(0, '/v1/changes', { headers: { 'last-event-id': '1-1' } })).status, 410);
    for (const [start, message] of [
      ['--after 1-1', /is too old/],
      ['--since 1d', /--after oldest/],
    ] as const) {
      const { code, stdout, stderr } = await dure(`changes follow ${start}`);
      assert.deepEqual([code, stdout], [1, '']);
      assert.match(stderr, message);
    }
  });
});
