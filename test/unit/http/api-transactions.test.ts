/** `POST /v1/transactions`: atomic execution, and the reasons in a failed response. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import { rowValue } from '../../../src/rows/row.ts';
import { type HttpApi, putSiblings, withHttpApi } from '../../support/http-api.ts';

type Json = Record<string, unknown>;

async function send(
  api: HttpApi,
  body: string,
  query = '',
): Promise<{ status: number; body: Json; text: string }> {
  const headers = { 'content-type': 'application/json' };
  const response = await api.ask(`/v1/transactions${query}`, { method: 'POST', body, headers });
  const text = await response.text();
  return { status: response.status, text, body: JSON.parse(text) as Json };
}

function transact(api: HttpApi, ...operations: readonly Json[]): ReturnType<typeof send> {
  return send(api, JSON.stringify({ operations }));
}

function stored({ node }: HttpApi, key: string): string | undefined {
  const row = node.rows.get(key);
  return row === undefined ? undefined : Buffer.from(rowValue(row)).toString('latin1');
}

async function etagOf(api: HttpApi, key: string): Promise<string> {
  return (await api.ask(`/v1/keys/${encodeURIComponent(key)}`)).headers.get('etag')!;
}

describe('a transaction over HTTP', () => {
  test('changes fields and elements of collections verbatim, together with its other operations', () =>
    withHttpApi(async (api) => {
      const sent = `{"operations":[
        {"op":"put","key":"{c}order","value":1},
        {"op":"set","key":"{c}cart","field":"milk","value":9007199254740993},
        {"op":"set","key":"{c}cart","field":"eggs","text":"six"},
        {"op":"unset","key":"{c}cart","field":"eggs"},
        {"op":"push","key":"{c}log","value":{"b":1, "a":2.50}},
        {"op":"push","key":"{c}log","value":2},
        {"op":"shift","key":"{c}log"},
        {"op":"add","key":"{c}tags","value":"new"},
        {"op":"add","key":"{c}tags","value":"new"},
        {"op":"remove","key":"{c}tags","value":"new"},
        {"op":"shift","key":"{c}none"}]}`;
      const { status, text } = await send(api, sent);
      assert.equal(status, 200, text);
      const count = (value: number): string => `{"status":200,"value":${value}}`;
      const results = [
        ...Array.from({ length: 4 }, () => '{"status":204}'),
        ...[count(1), count(2), '{"status":200,"key":"{c}log","value":{"b":1,"a":2.50}}'],
        ...[count(1), count(0), count(1), '{"status":404}'],
      ];
      assert.equal(text, `{"results":[${results.join(',')}]}`);
      const read = async (key: string): Promise<string> => (await api.ask(`/v1/keys/%7Bc%7D${key}`)).text();
      assert.equal(await read('cart'), '{"milk":9007199254740993}');
      assert.equal(await read('log'), '[2]');
    }));

  test('leaves collections unchanged if a later operation fails', () =>
    withHttpApi(async (api) => {
      await transact(api, { op: 'push', key: '{c}log', value: 1 }, { op: 'put', key: '{c}text', text: 'x' });
      for (const last of [
        { op: 'increment', key: '{c}text' },
        { op: 'push', key: '{c}text', value: 1 },
        { op: 'set', key: '{c}log', field: 'a', value: 1 },
      ]) {
        const { status, body } = await transact(
          api,
          { op: 'push', key: '{c}log', value: 2 },
          { op: 'set', key: '{c}new', field: 'a', value: 1 },
          last,
        );
        assert.deepEqual(
          [status, body.code, body.outcome],
          [409, 'wrong-type', 'fail'],
          JSON.stringify(last),
        );
        assert.deepEqual((body.failed as Json[])[0]!.operation, 2);
        assert.equal(await (await api.ask('/v1/keys/%7Bc%7Dlog')).text(), '[1]');
        assert.equal((await api.ask('/v1/keys/%7Bc%7Dnew')).status, 404);
      }
      const refused = await transact(
        api,
        { op: 'delete', key: '{c}log' },
        { op: 'push', key: '{c}log', value: 2 },
      );
      assert.match(
        String(refused.body.detail),
        /an earlier operation puts or deletes it; nothing was written/,
      );
    }));

  test('runs as one request, and returns a result for each operation', () =>
    withHttpApi(async (api) => {
      const { status, body } = await transact(
        api,
        { op: 'put', key: '{c}items', value: ['eggs'], ttl: '1h' },
        { op: 'put', key: '{c}note', text: 'grüße', ifNoneMatch: '*' },
        { op: 'increment', key: '{c}total', by: 5 },
        { op: 'increment', key: '{c}total' },
        { op: 'get', key: '{c}items' },
        { op: 'get', key: '{c}note', as: 'text' },
        { op: 'get', key: '{c}note', as: 'json' },
        { op: 'get', key: '{c}none' },
        { op: 'delete', key: '{c}note' },
        { op: 'check', key: '{c}total', ifNoneMatch: '*' },
      );
      assert.equal(status, 200);
      assert.deepEqual(body.results, [
        { status: 204 },
        { status: 201 },
        { status: 200, value: 5 },
        { status: 200, value: 6 },
        { status: 200, key: '{c}items', value: ['eggs'] },
        { status: 200, key: '{c}note', text: 'grüße' },
        { status: 200, key: '{c}note', base64: Buffer.from('grüße').toString('base64') },
        { status: 404 },
        { status: 204 },
        { status: 204 },
      ]);
      assert.deepEqual(api.node.log, ['transact {c}items']);
      const read = await api.ask('/v1/keys/%7Bc%7Ditems');
      assert.equal(Date.parse(read.headers.get('dure-expires-at')!), api.node.now + 3_600_000);
    }));

  test('names keys of another database as they were sent', () =>
    withHttpApi(async (api) => {
      const body = '{"operations":[{"op":"put","key":"k","value":1},{"op":"get","key":"k"}]}';
      const { results } = (await send(api, body, '?db=3')).body;
      assert.deepEqual(results, [{ status: 204 }, { status: 200, key: 'k', value: 1 }]);
    }));

  test('keeps the exact digits of values and sums', () =>
    withHttpApi(async (api) => {
      const body =
        '{"operations":[{"op":"put","key":"a","value": [1.50, 12345678901234567890] },{"op":"get","key":"a"}]}';
      assert.match((await send(api, body)).text, /"value":\[1\.50,12345678901234567890\]/);
      await transact(api, { op: 'put', key: 'n', text: '9007199254740993' });
      assert.match((await transact(api, { op: 'increment', key: 'n' })).text, /"value":9007199254740994\}/);
    }));

  test('writes nothing if a precondition fails, and reports each one that did', () =>
    withHttpApi(async (api) => {
      await transact(api, { op: 'put', key: '{a}k', text: 'v' });
      const etag = await etagOf(api, '{a}k');
      const held = { op: 'put', key: '{a}w', text: 'x' };
      const refused = await transact(
        api,
        held,
        { op: 'check', key: '{a}k', text: 'other' },
        { op: 'put', key: '{a}k', text: 'x', ifNoneMatch: '*' },
        { op: 'delete', key: '{a}none', ifMatch: '*' },
        { op: 'increment', key: '{a}none', ifMatch: etag },
      );
      assert.equal(refused.status, 412);
      assert.equal(refused.body.code, 'precondition-failed');
      assert.equal(refused.body.outcome, 'fail');
      assert.deepEqual(refused.body.failed, [
        { operation: 1, detail: 'the key has a different value' },
        { operation: 2, detail: 'the key already exists' },
        { operation: 3, detail: 'the key does not exist' },
        { operation: 4, detail: 'the key changed since it was read' },
      ]);
      assert.equal(stored(api, '{a}w'), undefined);
      assert.equal((await transact(api, held, { op: 'check', key: '{a}k', ifMatch: etag })).status, 200);
      await api.ask('/v1/keys/%7Ba%7Dk', { method: 'PUT', body: 'v' });
      const late = await transact(api, { op: 'delete', key: '{a}k', ifMatch: etag });
      assert.deepEqual(late.body.failed, [{ operation: 0, detail: 'the key changed since it was read' }]);
      const bare = (await api.ask('/v1/keys/%7Ba%7Dnone')).headers.get('dure-context')!;
      assert.equal((await transact(api, { op: 'increment', key: '{a}none', ifMatch: bare })).status, 200);
      assert.equal((await transact(api, { op: 'increment', key: '{a}none', ifMatch: bare })).status, 412);
    }));

  test('does not match the ETag of an expired value', () =>
    withHttpApi(async (api) => {
      await transact(api, { op: 'put', key: 'k', text: 'v', ttl: '1s' });
      const etag = await etagOf(api, 'k');
      api.node.now += 1001;
      const late = await transact(api, { op: 'put', key: 'k', text: 'w', ifMatch: etag });
      assert.deepEqual(late.body.failed, [{ operation: 0, detail: 'the key does not exist' }]);
    }));

  test('writes nothing if it increments a value that is not an integer', () =>
    withHttpApi(async (api) => {
      await transact(api, { op: 'put', key: '{a}t', text: 'text' });
      const { status, body } = await transact(
        api,
        { op: 'put', key: '{a}w', text: 'x' },
        { op: 'increment', key: '{a}t' },
      );
      assert.deepEqual([status, body.code], [409, 'wrong-type']);
      assert.equal((body.failed as Json[])[0]!.operation, 1);
      assert.equal(stored(api, '{a}w'), undefined);
    }));

  test('replaces the siblings that its ETag covers', () =>
    withHttpApi(async (api) => {
      putSiblings(api.node, 's', [
        [Buffer.from('1'), 0],
        [Buffer.from('2'), 0],
      ]);
      const etag = await etagOf(api, 's');
      assert.match(etag, /\.2"$/);
      assert.equal((await transact(api, { op: 'put', key: 's', text: '3', ifMatch: etag })).status, 200);
      assert.equal(stored(api, 's'), '3');
    }));
});

describe('the validation of a transaction', () => {
  const refusals: readonly (readonly [message: RegExp, status: number, ...operations: readonly Json[]])[] = [
    [/expected one of value \(JSON\), text and base64/, 400, { op: 'check', key: 'a' }],
    [/expected one of value/, 400, { op: 'put', key: 'a' }],
    [/mutually exclusive/, 400, { op: 'check', key: 'a', ifMatch: '*', ifNoneMatch: '*' }],
    [/by: /, 400, { op: 'increment', key: 'a', by: 1.5 }],
    [/time to live/, 400, { op: 'put', key: 'a', text: '', ttl: '0s' }],
    [/never match/, 412, { op: 'check', key: 'a', ifMatch: 'W/"x"' }],
    [/operations: /, 400],
    [/operations: |more than 128/, 400, ...Array.from({ length: 129 }, () => ({ op: 'get', key: 'a' }))],
  ];
  for (const [message, status, ...operations] of refusals) {
    test(`refuses it with ${message}`, () =>
      withHttpApi(async (api) => {
        const response = await transact(api, ...operations);
        assert.equal(response.status, status, response.text);
        assert.match(response.body.detail as string, message);
        assert.match(response.body.detail as string, /nothing was (done|written)/);
        assert.deepEqual(api.node.log, []);
      }));
  }

  test('refuses keys of several slots only in the mode split', () =>
    withHttpApi(async (api) => {
      const run = () => transact(api, { op: 'put', key: 'a', text: '' }, { op: 'get', key: 'b' });
      api.node.mayCrossSlots = false;
      const { status, body } = await run();
      assert.equal(status, 400);
      assert.match(
        body.detail as string,
        /'a' and 'b' are not: give them a common \{tag\}.*nothing was written/,
      );
      assert.deepEqual(api.node.log, []);
      api.node.mayCrossSlots = true;
      assert.equal((await run()).status, 200);
    }));

  test('passes the consistency and timeout of the query to the node', () =>
    withHttpApi(async (api) => {
      const seen: unknown[] = [];
      const update = api.node.update.bind(api.node);
      api.node.update = (key, operation, args, options, done) => {
        seen.push(options);
        update(key, operation, args, options, done);
      };
      const body = '{"operations":[{"op":"get","key":"a"}]}';
      await send(api, body);
      await send(api, body, '?consistency=PC/EC&timeout=2s');
      await send(api, body, '?w=3');
      assert.deepEqual(seen, [
        { isReadOnly: true },
        { isReadOnly: true, policy: { r: 2, w: 2, strict: true }, timeoutMs: 2000 },
        { isReadOnly: true, policy: { r: 2, w: 3, strict: true } },
      ]);
    }));

  test('completes a partial override from the strongest policy among its keys', (t) =>
    withHttpApi(async (api) => {
      const { policy } = api.node;
      t.mock.method(api.node, 'policyOf', (key: string) =>
        key === 'fast' ? POLICY_PRESETS['PA/EL'] : policy,
      );
      const update = t.mock.method(api.node, 'update');
      await send(api, '{"operations":[{"op":"get","key":"fast"},{"op":"get","key":"a"}]}', '?w=3');
      assert.deepEqual(update.mock.calls[0]!.arguments[3].policy, { r: 2, w: 3, strict: true });
    }));
});

test('only large transactions count towards the limit on batches', () =>
  withHttpApi(
    async (api) => {
      const small = { op: 'put', key: 'a', text: 'x' };
      assert.equal((await transact(api, small)).status, 200);
      const { status, body } = await transact(api, { ...small, text: 'x'.repeat(70_000) });
      assert.deepEqual([status, body.code], [503, 'overloaded']);
    },
    { limits: { batchesMax: 0 } },
  ));
