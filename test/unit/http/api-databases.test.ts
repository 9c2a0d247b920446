/** `?db=`: the databases of Redis over HTTP. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { databasePrefix } from '../../../src/ring/databases.ts';
import { withHttpApi } from '../../support/http-api.ts';

const json = { 'content-type': 'application/json' };

test('each route uses the database in ?db=, and returns keys without their internal prefix', () =>
  withHttpApi(async (api) => {
    const ask = async (
      path: string,
      method = 'GET',
      body?: unknown,
    ): Promise<{ status: number; body: unknown }> => {
      const sent = body === undefined ? {} : { headers: json, body: JSON.stringify(body) };
      const response = await api.ask(path, { method, ...sent });
      const text = await response.text();
      return { status: response.status, body: text === '' ? undefined : JSON.parse(text) };
    };
    for (const db of [0, 3]) assert.equal((await ask(`/v1/keys/a?db=${db}`, 'PUT', db)).status, 204);
    assert.deepEqual([...api.node.rows.keys()], ['a', `${databasePrefix(3)}a`]);
    assert.equal((await ask('/v1/keys/a')).body, 0);
    assert.equal((await ask('/v1/keys/a?db=3')).body, 3);
    assert.equal((await ask('/v1/keys/a?db=4')).status, 404);
    assert.equal((await ask('/v1/keys/a?db=16')).status, 400);
    for (const query of ['', 'prefix=a&']) {
      const listed = (await ask(`/v1/keys?${query}db=3`)).body as { keys: unknown };
      assert.deepEqual(listed.keys, [{ key: 'a' }]);
    }
    const operations = [
      { op: 'get', key: 'a' },
      { op: 'put', key: 'b', value: 1 },
    ];
    for (const path of ['/v1/batch?db=3', '/v1/transactions?db=3']) {
      const { results } = (await ask(path, 'POST', { operations })).body as { results: { key?: string }[] };
      assert.equal(results[0]!.key, 'a', path);
    }
    assert.ok(api.node.rows.has(`${databasePrefix(3)}b`));
    assert.deepEqual((await ask('/v1/policies/b?db=3', 'PUT', 'PC/EC')).status, 200);
    assert.equal((await ask('/v1/policies')).status, 200);
    const own = (await ask('/v1/policies?db=3')).body as { policies: { prefix: string; db: number }[] };
    assert.deepEqual(
      own.policies.map(({ prefix, db }) => [prefix, db]),
      [['b', 3]],
    );
    const reserved = `/v1/keys/${encodeURIComponent('{db03}a')}`.replace('keys/', 'keys/%FF');
    assert.equal((await ask(reserved, 'PUT', 1)).status, 400);
  }));
