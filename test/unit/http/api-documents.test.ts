/** Whole JSON documents over HTTP, on real nodes: a PUT of JSON keeps a document a document, and `type=document` creates one. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { textCodec } from '../../../client/index.ts';
import { createNode, type EmbeddedNode } from '../../../embed/index.ts';
import { freePortBase } from '../../support/ports.ts';
import { RedisClient, show } from '../../support/redis-client.ts';

interface Write {
  readonly json: string;
  readonly type?: string;
  readonly ttl?: string;
  readonly ifMatch?: string;
  readonly user?: string;
}

let node: EmbeddedNode<unknown>;
let redis: RedisClient;
let origin: string;
let serial = 0;

const run = async (line: string): Promise<string> => show(await redis.ask(line.split(' ')));
const quoted = (text: string): string => show(Buffer.from(text));

before(async () => {
  const resp = await freePortBase(1);
  node = await createNode({ nodeId: 'solo', memory: true, ports: { resp, http: resp + 2000 } });
  redis = new RedisClient(resp);
  origin = `http://127.0.0.1:${resp + 2000}`;
  await run('ACL SETUSER strings on >pw ~* +@all -@json');
  await run('DURE.POLICY SET cached: PC/EC TTL=1h');
});

after(async () => {
  redis.end();
  await node.close({ graceMs: 0 });
});

/** Returns `ok`, or the code of the problem. */
async function send(
  method: string,
  path: string,
  body: string,
  user?: string,
  more: object = {},
): Promise<string> {
  const login = user === undefined ? {} : { authorization: `Basic ${btoa(`${user}:pw`)}` };
  const headers = { 'content-type': 'application/json', ...login, ...more };
  const text = await (await fetch(origin + path, { method, headers, body })).text();
  return /"code":"([^"]+)"/.exec(text)?.[1] ?? 'ok';
}

const single =
  (query: string, headers: () => object = () => ({})) =>
  (key: string, { json, user, ifMatch, ...parameters }: Write): Promise<string> =>
    send('PUT', `/v1/keys/${key}?${query}&${new URLSearchParams(parameters)}`, json, user, {
      ...headers(),
      ...(ifMatch && { 'if-match': ifMatch }),
    });
const operation =
  (route: string) =>
  (key: string, { json, user, ...fields }: Write): Promise<string> => {
    const put = JSON.stringify({ op: 'put', key, ...fields }).replace(/}$/, `,"value":${json}}`);
    return send('POST', route, `{"operations":[${put}]}`, user);
  };

const ways = {
  PUT: single(''),
  'PUT with an idempotency key': single('', () => ({ 'idempotency-key': `id${serial++}` })),
  'PUT under a sloppy quorum': single('consistency=PA/EL'),
  batch: operation('/v1/batch'),
  transaction: operation('/v1/transactions'),
};

const etagOf = async (key: string): Promise<string> =>
  (await fetch(`${origin}/v1/keys/${key}`, { method: 'HEAD' })).headers.get('etag')!;

for (const [name, put] of Object.entries(ways)) {
  describe(name, () => {
    test('keeps a document a document, and resets its expiry', async () => {
      const key = `k${serial++}`;
      await run(`JSON.SET ${key} $ {"price":1,"old":true}`);
      assert.equal(await put(key, { json: '{"price":2.50}', ttl: '100s' }), 'ok');
      assert.equal(await run(`JSON.GET ${key}`), quoted('{"price":2.5}'));
      assert.match(await run(`PTTL ${key}`), /\d{5}/);
      const ifMatch = await etagOf(key);
      assert.equal(await put(key, { json: '[]', ifMatch }), 'ok');
      assert.equal(await put(key, { json: '3', ifMatch }), 'precondition-failed');
      assert.deepEqual([await run(`JSON.GET ${key}`), await run(`TTL ${key}`)], [quoted('[]'), show(-1)]);
    });

    test('stores JSON as a string in any other key, and with type=string', async () => {
      for (const [setup, type] of [
        ['DEL KEY'],
        ['SET KEY old'],
        ['HSET KEY a b'],
        ['JSON.SET KEY $ 1', 'string'],
      ]) {
        const key = `k${serial++}`;
        await run(setup!.replace('KEY', key));
        assert.equal(await put(key, { json: '{"a":2.50}', ...(type && { type }) }), 'ok');
        assert.equal(await run(`GET ${key}`), quoted('{"a":2.50}'), setup);
      }
    });

    test('creates a document with type=document, but replaces no other type', async () => {
      const key = `cached:${serial++}`;
      assert.equal(await put(key, { json: '{"a":1}', type: 'document', user: 'strings' }), 'forbidden');
      for (const json of ['{"a":1}', '{"a":2}']) {
        assert.equal(await put(key, { json, type: 'document' }), 'ok');
        assert.equal(await run(`JSON.GET ${key}`), quoted(json));
        assert.match(await run(`TTL ${key}`), /3[56]\d\d/);
      }
      await run(`SET ${key} text`);
      assert.equal(await put(key, { json: '1', type: 'document' }), 'wrong-type');
      assert.equal(await run(`GET ${key}`), quoted('text'));
    });

    test('refuses JSON that a document cannot hold', async () => {
      const key = `k${serial++}`;
      await run(`JSON.SET ${key} $ 1`);
      assert.equal(await put(key, { json: '1e999' }), 'invalid');
      assert.equal(await run(`JSON.GET ${key}`), quoted('1'));
    });
  });
}

test('ttl=keep leaves the expiry of a document, or its lack of one', async () => {
  assert.equal(await ways.PUT('cached:keep', { json: '1', ttl: 'keep' }), 'precondition-failed');
  await run('JSON.SET cached:keep $ 1');
  for (const change of ['EXPIRE cached:keep 50', 'PERSIST cached:keep']) {
    await run(change);
    const before = await run('PEXPIRETIME cached:keep');
    assert.equal(await ways.PUT('cached:keep', { json: String(++serial), ttl: 'keep' }), 'ok');
    assert.deepEqual(
      [await run('JSON.GET cached:keep'), await run('PEXPIRETIME cached:keep')],
      [quoted(String(serial)), before],
    );
  }
});

test('a document needs a value that is declared as JSON', async () => {
  assert.equal(
    await send('PUT', '/v1/keys/a?type=document', '1', undefined, { 'content-type': 'text/plain' }),
    'invalid',
  );
  const operations = [{ op: 'put', key: 'a', type: 'document', text: '1' }];
  for (const route of ['/v1/batch', '/v1/transactions'])
    assert.equal(await send('POST', route, JSON.stringify({ operations })), 'invalid');
});

test('the steps of a transaction see a document that it writes, and a failure writes none', async () => {
  await run('HSET turned a b');
  const add = '[{"op":"add","path":"/b","value":2}]';
  await run(`DURE.TRANSACT turned DEL  turned DOCUMENT {} turned SETJSON {"a":1} turned PATCH ${add}`);
  assert.equal(await run('JSON.GET turned'), quoted('{"a":1,"b":2}'));
  await run('DURE.TRANSACT turned DOCUMENT 5 fresh DOCUMENT 5 turned INCRBY 1');
  assert.deepEqual(
    [await run('JSON.GET turned'), await run('EXISTS fresh')],
    [quoted('{"a":1,"b":2}'), show(0)],
  );
});

test('the change feed and notifications report a document', async () => {
  await run('DURE.CHANGES ENABLE');
  await run('CONFIG SET notify-keyspace-events Kdn$');
  await using events = await node.subscribe('__keyspace@0__:fed', { codec: textCodec });
  await ways.PUT('fed', { json: '1', type: 'document' });
  await ways.PUT('fed', { json: '2', ttl: '1h' });
  const seen: string[] = [];
  for await (const { value } of events) if (seen.push(value) === 3) break;
  assert.deepEqual(seen, ['new', 'json.set', 'json.set']);
  assert.match(await run('DURE.CHANGES READ OLDEST'), /JSON\.SET.*"1".*JSON\.SET.*"2".*PEXPIREAT/s);
});

test('a rule that takes JSON.SET away forbids PATCH, which need not be granted it', async () => {
  await run('JSON.SET patched $ {}');
  await run('ACL SETUSER minimal on >pw ~* +dure.transact +get +set');
  const type = { 'content-type': 'application/merge-patch+json' };
  assert.equal(await send('PATCH', '/v1/keys/patched', '{"a":1}', 'strings', type), 'forbidden');
  assert.equal(await send('PATCH', '/v1/keys/patched', '{"b":1}', 'minimal', type), 'ok');
  assert.equal(await run('JSON.GET patched'), quoted('{"b":1}'));
});

test('a rule that takes DURE.WITH away forbids a policy in the query', async () => {
  await run('ACL SETUSER plain on >pw ~* +@all -dure.with');
  await run('ACL SETUSER setter on >pw ~* +set');
  assert.equal(await ways.PUT('p', { json: '1', user: 'plain' }), 'ok');
  assert.equal(await ways['PUT under a sloppy quorum']('p', { json: '1', user: 'plain' }), 'forbidden');
  for (const put of [ways.PUT, ways['PUT under a sloppy quorum']])
    assert.equal(await put('p', { json: '1', user: 'setter' }), 'ok');
});
