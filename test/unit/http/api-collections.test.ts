/** Reading collections that Redis clients wrote, over HTTP. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fakeServer } from '../../support/fake-server.ts';
import { withHttpApi } from '../../support/http-api.ts';

test('a collection is returned as JSON, and a PUT replaces it', () =>
  withHttpApi(async (api) => {
    const { client } = fakeServer(api.node);
    for (const command of [
      'hset h name Ana __proto__ x 1 one',
      'sadd s b a',
      'zadd z 2 b 1.5 a',
      'rpush l x y x',
      'xadd x 1-2 f v',
    ]) {
      assert.doesNotMatch(client.ask(command), /^-/, command);
    }
    client.send(['rpush', 'bytes', Buffer.from([0xff]).toString('latin1')]);
    const shown: Record<string, string> = {
      h: '{"1":"one","__proto__":"x","name":"Ana"}',
      s: '["a","b"]',
      z: '[{"member":"a","score":1.5},{"member":"b","score":2}]',
      l: '["x","y","x"]',
      x: '[{"id":"1-2","fields":{"f":"v"}}]',
    };
    for (const [key, text] of Object.entries(shown)) {
      const response = await api.ask(`/v1/keys/${key}`);
      assert.equal(response.headers.get('content-type'), 'application/json', key);
      assert.equal(await response.text(), text);
    }
    const put = await api.ask('/v1/keys/h', { method: 'PUT', body: 'text' });
    assert.equal(put.status, 204);
    assert.equal(await (await api.ask('/v1/keys/h')).text(), 'text');
  }));
