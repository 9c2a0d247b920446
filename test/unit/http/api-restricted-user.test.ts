/** A user that is restricted to a key prefix can use every operation of the HTTP API on its own keys, and none on others. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';

type Request = readonly [method: string, path: string, body?: object | undefined, headers?: object];

const authorization = `Basic ${btoa('shop:s3cret')}`;

/** Each succeeds on a key that does not exist. */
function requestsOf(key: string): readonly Request[] {
  const steps = [
    { op: 'get' },
    { op: 'put', text: 'c29a', ttl: '30s', ifNoneMatch: '*' },
    { op: 'delete' },
    { op: 'increment' },
    { op: 'check', ifNoneMatch: '*' },
    { op: 'set', field: 'f', value: 1 },
    { op: 'unset', field: 'f' },
    { op: 'push', value: 1 },
    { op: 'shift' },
    { op: 'add', value: 1 },
    { op: 'remove', value: 1 },
  ];
  return [
    ['PUT', `/v1/keys/${key}?ttl=1h`, {}],
    ['PUT', `/v1/keys/${key}`, {}, { 'if-none-match': '*' }],
    ['DELETE', `/v1/keys/${key}`],
    ...steps.map((step): Request => ['POST', '/v1/transactions', { operations: [{ ...step, key }] }]),
    ...steps.slice(0, 3).map((step): Request => ['POST', '/v1/batch', { operations: [{ ...step, key }] }]),
  ];
}

/** Returns true if the request, or an operation of it, was denied. */
async function isDenied(api: HttpApi, [method, path, body, more]: Request, id?: string): Promise<boolean> {
  const headers = { authorization, 'content-type': 'application/json', ...more };
  const response = await api.ask(path, {
    method,
    headers: id === undefined ? headers : { ...headers, 'idempotency-key': id },
    body: body === undefined ? null : JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok || response.status === 403, `${method} ${path} ${JSON.stringify(body)}: ${text}`);
  return text.includes('"status":403');
}

test('every operation works on its own keys and is denied on others, with and without an idempotency key', () =>
  withHttpApi(async (api) => {
    api.client.ask('ACL SETUSER shop on >s3cret ~shop:* &shop.* +@all -@dangerous');
    api.client.ask('SET other:key secret');
    for (const hasId of [false, true]) {
      for (const [at, foreign] of requestsOf('other:key').entries()) {
        const own = requestsOf(`shop:${hasId}:${at}`)[at]!;
        assert.equal(await isDenied(api, own, hasId ? `own${at}` : undefined), false, JSON.stringify(own));
        assert.ok(await isDenied(api, foreign, hasId ? `foreign${at}` : undefined), JSON.stringify(foreign));
      }
    }
    assert.ok(await isDenied(api, ['GET', '/v1/keys/other:key']));
    assert.equal(api.client.ask('GET other:key'), '$6|secret|');
    const listed = await (await api.ask('/v1/keys', { headers: { authorization } })).text();
    assert.match(listed, /shop:/);
    assert.doesNotMatch(listed, /other:/);
  }));
