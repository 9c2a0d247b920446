/** The limits on the memory of HTTP bodies and responses. The server runs on a fake node. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type ClientRequest, type IncomingMessage, request } from 'node:http';
import { test } from 'node:test';
import { FakeNode } from '../../support/fake-node.ts';
import { type HttpApi, withHttpApi } from '../../support/http-api.ts';

const MiB = 1024 * 1024;
const headers = { 'content-type': 'application/json' };

function open({ port }: HttpApi, method: string, path: string): ClientRequest {
  return request({ host: '127.0.0.1', port, method, path, agent: false }).on('error', () => {});
}

async function responseOf(sent: ClientRequest): Promise<IncomingMessage> {
  const [response] = await once(sent, 'response');
  return (response as IncomingMessage).on('error', () => {});
}

test('JSON that is nested too deeply, or a batch with too many members, is refused', () =>
  withHttpApi(async (api) => {
    const deep = '['.repeat(10_001) + ']'.repeat(10_001);
    const wide = JSON.stringify({ operations: new Array(100).fill(new Array(100).fill(0)) });
    const sent = [
      ['PUT', '/v1/keys/k', deep, /nested more than 10000/],
      [
        'POST',
        '/v1/batch',
        `{"operations":[{"op":"put","key":"k","value":${deep}}]}`,
        /nested more than 10000/,
      ],
      ['POST', '/v1/transactions', wide, /too many members/],
    ] as const;
    for (const [method, path, body, detail] of sent) {
      const response = await api.ask(path, { method, headers, body });
      assert.equal(response.status, 400);
      assert.match(await response.text(), detail);
    }
    assert.equal(api.node.rows.size, 0);
  }));

test('a body without a declared length counts as it arrives', () =>
  withHttpApi(
    async (api) => {
      const put = async (bytes: number): Promise<number | undefined> => {
        const sent = open(api, 'PUT', '/v1/keys/k');
        sent.write('x'.repeat(bytes));
        return (await responseOf(sent.end())).resume().statusCode;
      };
      assert.equal(await put(2 * MiB), 503);
      assert.equal(api.node.rows.size, 0);
      assert.equal(await put(1000), 204);
    },
    { limits: { bodyBytesMax: MiB } },
    new FakeNode(3, 4 * MiB),
  ));

test('while a large response is unread, further large reads get 503, and small ones succeed', () =>
  withHttpApi(
    async (api) => {
      // It exceeds the kernel's buffers.
      await api.ask('/v1/keys/large', { method: 'PUT', body: 'x'.repeat(24 * MiB) });
      await api.ask('/v1/keys/small', { method: 'PUT', body: 'v' });
      const unread = await responseOf(open(api, 'GET', '/v1/keys/large').end());
      assert.equal(unread.statusCode, 200);
      const refused = await api.ask('/v1/keys/large');
      assert.equal(refused.status, 503);
      assert.match(await refused.text(), /large HTTP responses/);
      const body = JSON.stringify({
        operations: ['small', 'large'].map((key) => ({ op: 'get', key, as: 'text' })),
      });
      const batch = await api.ask('/v1/batch', { method: 'POST', headers, body });
      assert.deepEqual((await batch.text()).match(/\{"status":\d+/g), ['{"status":200', '{"status":503']);
      assert.equal(await (await api.ask('/v1/keys/small')).text(), 'v');
      unread.destroy();
    },
    { limits: { bodyBytesMax: 32 * MiB } },
    new FakeNode(3, 25 * MiB),
  ));
