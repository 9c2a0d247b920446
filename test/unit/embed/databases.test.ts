/** One database, reached by an embedded node, the client, Redis and HTTP. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../../client/index.ts';
import { createNode } from '../../../embed/index.ts';
import { freePortBase } from '../../support/ports.ts';

test('the embedded node, the client and HTTP use the same selected database', async () => {
  const resp = await freePortBase(1);
  const http = resp + 2000;
  const node = await createNode<unknown>({ nodeId: 'n1', memory: true, database: 3, ports: { resp, http } });
  await using _closed = { [Symbol.asyncDispose]: () => node.close() };
  const client = await connect<unknown>({ nodes: [`127.0.0.1:${resp}`], database: 3 });
  const other = await connect<unknown>({ nodes: [`127.0.0.1:${resp}`] });
  try {
    await node.put('a', 1);
    await other.put('a', 0);
    assert.equal(await client.get('a'), 1);
    await client.transaction([
      { put: 'b', value: 2 },
      { increment: 'c', by: 3 },
    ]);
    await node.transaction([{ get: 'b' }, { put: 'd', value: 4 }]);
    const keys = async (store: typeof client | typeof node): Promise<string[]> => {
      const found: string[] = [];
      for await (const key of store.scan()) found.push(key);
      return found.sort();
    };
    assert.deepEqual(await keys(client), ['a', 'b', 'c', 'd']);
    assert.deepEqual(await keys(node), ['a', 'b', 'c', 'd']);
    assert.deepEqual(await keys(other), ['a']);
    const response = await fetch(`http://127.0.0.1:${http}/v1/keys/d?db=3`);
    assert.equal(await response.text(), '4');
    await using lock = await client.lock('one');
    assert.equal(lock.name, 'one');
  } finally {
    await client.close();
    await other.close();
  }
});
