/** `Idempotency-Key`: a repeated request returns its first result and writes nothing. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CLAIM_TRANSACTION } from '../../../src/commands/once/transactions.ts';
import { POLICY_PRESETS } from '../../../src/policy/policy.ts';
import { isInternalKey } from '../../../src/ring/internal-keys.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';

type Headers = Readonly<Record<string, string>>;

/** Returns the status, followed by the body or the problem's code. */
async function send(
  api: HttpApi,
  request: string,
  key: string,
  body?: unknown,
  more: Headers = {},
): Promise<string> {
  const [method, path] = request.split(' ') as [string, string];
  const headers = { 'content-type': 'application/json', 'idempotency-key': key, ...more };
  const response = await api.ask(`/v1/${path}`, { method, headers, body: JSON.stringify(body) ?? null });
  const text = await response.text();
  return `${response.status} ${response.ok ? text : (JSON.parse(text) as { code: string }).code}`.trim();
}

const read = async (api: HttpApi, key: string): Promise<string> => (await api.ask(`/v1/keys/${key}`)).text();
const overwrite = (api: HttpApi, key: string): Promise<Response> =>
  api.ask(`/v1/keys/${key}`, { method: 'PUT', body: 'new' });
const increment = { operations: [{ op: 'increment', key: 'n' }] };
const sum = (value: number): string => `200 {"results":[{"status":200,"value":${value}}]}`;

describe('Idempotency-Key', () => {
  test('runs a transaction once in 24 hours, also for concurrent attempts', () =>
    withHttpApi(async (api) => {
      const run = (key: string): Promise<string> => send(api, 'POST transactions', key, increment);
      assert.deepEqual(await Promise.all([run('"a"'), run('a')]), [sum(1), sum(1)]);
      assert.equal(await run('"b \\" c"'), sum(2));
      api.node.now += 24 * 3_600_000 - 1;
      assert.equal(await run('a'), sum(1));
      api.node.now += 2;
      assert.equal(await run('a'), sum(3));
    }));

  test('repeats the status of a put or delete, and does not overwrite a later value', () =>
    withHttpApi(async (api) => {
      const etag = async (): Promise<string> => (await api.ask('/v1/keys/k')).headers.get('etag')!;
      const twice = async (request: string, status: string, headers: Headers = {}): Promise<void> => {
        const key = `k${api.node.now++}`;
        const body = request.startsWith('PUT') ? 'old' : undefined;
        assert.equal(await send(api, request, key, body, headers), status);
        if (status < '400') assert.match(await read(api, 'k'), body === undefined ? /not-found/ : /^"old"$/);
        await overwrite(api, 'k');
        assert.equal(await send(api, request, key, body, headers), status);
        assert.equal(await read(api, 'k'), 'new');
      };
      await twice('PUT keys/k', '412 precondition-failed', { 'if-match': '*' });
      await twice('DELETE keys/k', '204');
      await twice('PUT keys/k', '204');
      await twice('PUT keys/k', '204', { 'if-match': await etag() });
      await twice('DELETE keys/k', '204', { 'if-match': await etag() });
      await api.ask('/v1/keys/k', { method: 'DELETE' });
      await twice('PUT keys/k', '201', { 'if-none-match': '*' });
      await send(api, 'PUT keys/t?ttl=1s', 't', 1);
      const expiresAt = (await api.ask('/v1/keys/t')).headers.get('dure-expires-at')!;
      assert.equal(Date.parse(expiresAt), api.node.now + 1000);
    }));

  test('runs each write of a batch once', () =>
    withHttpApi(async (api) => {
      const put = { op: 'put', key: '{a}1', value: 1, ifNoneMatch: '*' };
      const batch = { operations: [put, { ...put, key: '{a}2' }, { op: 'delete', key: 'b' }] };
      const result = '200 {"results":[{"status":201},{"status":201},{"status":204}]}';
      assert.equal(await send(api, 'POST batch', 'a', batch), result);
      await overwrite(api, 'b');
      assert.equal(await send(api, 'POST batch', 'a', batch), result);
      assert.deepEqual([await read(api, '%7Ba%7D2'), await read(api, 'b')], ['1', 'new']);
    }));

  test('rejects a different request, in any slot', () =>
    withHttpApi(async (api) => {
      assert.equal(await send(api, 'PUT keys/k', 'a', 1), '204');
      const statuses = [
        await send(api, 'PUT keys/k', 'a', 2),
        await send(api, 'PUT keys/other', 'a', 1),
        await send(api, 'PUT keys/k', 'a', 1, { 'dure-ttl': '1s' }),
        await send(api, 'DELETE keys/k', 'a'),
        await send(api, 'POST batch', 'a', { operations: [{ op: 'delete', key: 'k' }] }),
      ];
      assert.deepEqual(new Set(statuses), new Set(['422 idempotency-key-reused']));
      assert.deepEqual(
        [...api.node.rows.keys()].filter((key) => !isInternalKey(key)),
        ['k'],
      );
      assert.equal(await read(api, 'k'), '1');
    }));

  test('finds the claim and the result that a node with the default PA/EC has recorded', () =>
    withHttpApi(async (api) => {
      const { policy } = api.node;
      api.node.policy = POLICY_PRESETS['PA/EC'];
      assert.equal(await send(api, 'POST transactions', 'a', increment), sum(1));
      assert.equal(await send(api, 'PUT keys/k', 'b', 'old'), '204');
      await overwrite(api, 'k');
      api.node.policy = policy;
      assert.equal(await send(api, 'POST transactions', 'a', increment), sum(1));
      assert.equal(await send(api, 'PUT keys/k', 'b', 'old'), '204');
      assert.equal(await read(api, 'k'), 'new');
      assert.equal(await send(api, 'PUT keys/k', 'a', 1), '422 idempotency-key-reused');
    }));

  test('is claimed linearizably, unless the write has a weaker policy', (t) =>
    withHttpApi(async (api) => {
      const update = t.mock.method(api.node, 'update');
      await send(api, 'PUT keys/k', 'a', 1);
      await send(api, 'PUT keys/k?consistency=PA/EC', 'b', 1);
      const claims = update.mock.calls.filter((call) => call.arguments[1] === CLAIM_TRANSACTION);
      assert.deepEqual(
        claims.map((call) => call.arguments[3].policy),
        [POLICY_PRESETS['PC/EC'], POLICY_PRESETS['PA/EC']],
      );
    }));

  test('keeps users apart, and stores nothing for a forbidden request', () =>
    withHttpApi(async (api) => {
      api.client.ask('ACL SETUSER ann on >pw ~n +dure.transact +incrby +set');
      const ann = { authorization: `Basic ${btoa('ann:pw')}` };
      assert.equal(await send(api, 'PUT keys/k', 'a', 1, ann), '403 forbidden');
      assert.equal(api.node.rows.size, 0);
      assert.equal(await send(api, 'POST transactions', 'a', increment), sum(1));
      assert.equal(await send(api, 'POST transactions', 'a', increment, ann), sum(2));
    }));

  test('is rejected where it could not be honoured', () =>
    withHttpApi(async (api) => {
      for (const key of ['""', 'a, b', '"a', 'x'.repeat(256)])
        assert.equal(await send(api, 'PUT keys/k', key, 1), '400 invalid', key);
      for (const request of [
        'PUT keys/k?w=1',
        'PUT keys/k?consistency=PA/EC%20SIBLINGS',
        'POST messages?channel=c',
      ])
        assert.equal(await send(api, request, 'a', 1), '400 invalid', request);
      assert.equal(api.node.rows.size, 0);
    }));
});
