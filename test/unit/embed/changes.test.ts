/** The change feed of an embedded node, which shares `ChangeFeed` with the client. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '../../../client/index.ts';
import { createNode, textCodec } from '../../../embed/index.ts';
import { freePortBase } from '../../support/ports.ts';
import { RedisClient, show } from '../../support/redis-client.ts';

test('an embedded node and a client follow the feed, report progress while it is idle, and stop at a signal', async (t) => {
  const resp = await freePortBase(1);
  await using node = await createNode<unknown>({ nodeId: 'n1', memory: true, database: 3, ports: { resp } });
  await using client = await connect({ nodes: [`127.0.0.1:${resp}`] });
  const admin = new RedisClient(resp);
  t.after(() => admin.end());
  await assert.rejects(node.changes.cursor(), { code: 'FEEDOFF' });
  assert.equal(show(await admin.ask(['DURE.CHANGES', 'ENABLE', 'PREFIX', 'é'])), '+OK');
  for (const { changes } of [node, client]) {
    assert.deepEqual((await changes.info())?.prefixes, ['é']);
    const stop = new AbortController();
    const records = changes.follow({ idleMs: 20, signal: stop.signal });
    const idle = (await records.next()).value!;
    assert.deepEqual(idle.commands, []);
    await node.put('éa', 1);
    await node.delete('éa');
    const { commands } = (await records.next()).value!;
    assert.deepEqual(commands, [{ db: 3, name: 'SET', key: 'éa', args: ['éa', '1'].map(textCodec.encode) }]);
    stop.abort();
    assert.equal((await records.next()).done, true);

    const waiting = new AbortController();
    const next = changes.follow({ signal: waiting.signal }).next();
    await changes.cursor();
    waiting.abort();
    assert.equal((await next).done, true);
    await assert.rejects(changes.follow({ after: 'nonsense' }).next(), /invalid cursor/);
  }
});
