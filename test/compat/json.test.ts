/** The JSON methods of node-redis and redis-py, and Redis OM for Node, unmodified, on a real process. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createClient } from 'redis';
import { EntityId, type RedisConnection, Repository, Schema } from 'redis-om';
import { TestCluster } from '../support/cluster.ts';
import { run } from '../support/process.ts';
import { CLIENT_ENV, hasClient } from '../support/tools.ts';

describe('JSON libraries', () => {
  let cluster: TestCluster;
  const clients: { destroy(): void }[] = [];

  async function connect<Protocol extends 2 | 3>(RESP: Protocol) {
    const client = createClient({ url: `redis://127.0.0.1:${cluster.port}`, RESP });
    clients.push(client);
    await client.connect();
    return client;
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
  });
  after(async () => {
    for (const client of clients) client.destroy();
    await cluster?.close();
  });

  for (const protocol of [2, 3] as const) {
    it(`node-redis runs each JSON command over RESP${protocol}`, async () => {
      const { json } = await connect(protocol);
      const item = { name: '두레', price: 2.5, on: true, tags: [], size: { w: 1 } };
      assert.equal(await json.set('a', '$', item), 'OK');
      assert.equal(await json.set('a', '$', 1, { condition: 'NX' }), null);
      assert.deepEqual(await json.get('a'), item);
      assert.deepEqual(await json.get('a', { path: ['$.on', '$..w'] }), { '$.on': [true], '$..w': [1] });
      assert.deepEqual(await json.numIncrBy('a', '$.price', 1), [3.5]);
      assert.deepEqual(await json.numMultBy('a', '$.size.w', 4), [4]);
      assert.deepEqual(await json.toggle('a', '$.on'), [0]);
      assert.deepEqual(await json.strAppend('a', '!', { path: '$.name' }), [7]);
      assert.deepEqual(await json.strLen('a', { path: '$.name' }), [7]);
      assert.deepEqual(await json.arrAppend('a', '$.tags', 'x', { y: 1 }, 3), [3]);
      assert.deepEqual(await json.arrInsert('a', '$.tags', 0, null), [4]);
      assert.deepEqual(await json.arrIndex('a', '$.tags', 'x'), [1]);
      assert.deepEqual(await json.arrTrim('a', '$.tags', 1, 2), [2]);
      assert.deepEqual(await json.arrPop('a', { path: '$.tags' }), [{ y: 1 }]);
      assert.deepEqual(await json.arrLen('a', { path: '$.tags' }), [1]);
      assert.equal(await json.merge('a', '$.size', { w: null, h: 2 }), 'OK');
      assert.deepEqual(await json.objKeys('a', { path: '$.size' }), [['h']]);
      assert.equal(await json.objLen('a'), 5);
      assert.deepEqual(await json.type('a', { path: '$.size' }), ['object']);
      assert.equal(await json.debugMemory('a', { path: '.size' }), 7);
      const triples = [
        { key: 'b', path: '$', value: { size: 1 } },
        { key: 'a', path: '$.size', value: 2 },
      ];
      assert.equal(await json.mSet(triples), 'OK');
      assert.deepEqual(await json.mGet(['a', 'b', 'none'], '$.size'), [[2], [1], null]);
      assert.equal(await json.clear('a', { path: '$.tags' }), 1);
      assert.equal(await json.forget('a', { path: '$.tags' }), 1);
      assert.equal(await json.del('a'), 1);
      assert.equal(await json.get('a'), null);
    });
  }

  const skip = !hasClient('redis-py') && 'SKIPPED: not installed: redis-py (node scripts/ensure-tools.ts)';
  it('redis-py runs each JSON command', { skip }, async () => {
    const program = fileURLToPath(new URL('python/documents.py', import.meta.url));
    const options = { env: CLIENT_ENV, timeoutMs: 120_000 };
    const { code, stderr } = await run(['python3', program, String(cluster.port)], options);
    assert.equal(code, 0, stderr);
  });

  it('Redis OM saves, fetches, expires and removes an entity', async () => {
    const client = await connect(2);
    const schema = new Schema('lamp', {
      name: { type: 'string' },
      width: { type: 'number', path: '$.size.width' },
      shades: { type: 'string[]' },
      listed: { type: 'date' },
    });
    // Its types are those of an older node-redis.
    const lamps = new Repository(schema, client as unknown as RedisConnection);
    const lamp = { name: 'Arc', size: { width: 1.5 }, shades: ['red'], listed: new Date(1_700_000_000_000) };
    const id = (await lamps.save(lamp))[EntityId as never] as string;
    assert.equal(await client.type(`lamp:${id}`), 'ReJSON-RL');
    assert.deepEqual(Object.entries(await lamps.fetch(id)), Object.entries(lamp));
    await lamps.expire(id, 1000);
    assert.ok((await client.ttl(`lamp:${id}`)) > 0);
    await lamps.remove(id);
    assert.deepEqual(Object.keys(await lamps.fetch(id)), []);
  });
});
