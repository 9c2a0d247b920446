/** A deletion of a live import that a stalled node executes late must not remove what the import has written since. */

import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import { linearizableCluster } from '../../src/transfer/import/live/linearizable-cluster.ts';
import { Target } from '../../src/transfer/import/target.ts';
import { ConnectionError, type RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { ask, send } from '../support/import-data.ts';
import { openTestCluster } from '../support/transfer.ts';

describe('an unanswered deletion', () => {
  let cluster: TestCluster;
  let dure: number;

  /** Returns a target whose first deletion gets no answer, and is executed only by `deliver`. */
  async function stalledTarget(t: TestContext): Promise<{ target: Target; deliver(): Promise<unknown> }> {
    const connections = await openTestCluster(cluster);
    const [connect, shared] = [
      connections.connect.bind(connections),
      connections.connection.bind(connections),
    ];
    const hooked = new Set<RespConnection>();
    let late: (() => Promise<unknown>) | undefined;
    const hook = (connection: RespConnection): RespConnection => {
      if (hooked.has(connection)) return connection;
      hooked.add(connection);
      const [pipeline, close] = [connection.pipeline.bind(connection), connection.close.bind(connection)];
      t.after(close);
      connection.pipeline = async (commands, timeoutMs) => {
        const isDeletion = /^(DEL|FLUSHDB|DURE\.LOAD,STEPS)\b/.test(String(commands[0]));
        if (late !== undefined || !isDeletion) return await pipeline(commands, timeoutMs);
        late = () => pipeline(commands, timeoutMs);
        connection.close = () => {};
        throw new ConnectionError(`${connection.address}: no answer`, true);
      };
      return connection;
    };
    connections.connect = (node) => connect(node).then(hook);
    connections.connection = (node) => shared(node).then(hook);
    const target = new Target(linearizableCluster(connections));
    t.after(() => target.close());
    return { target, deliver: () => late!() };
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = cluster.respPort(0);
  });

  after(() => cluster.close());

  it('of keys is retried, and has no effect later', async (t) => {
    const { target, deliver } = await stalledTarget(t);
    const inDatabase = (...commands: (string | number)[][]) => ask(dure, ['SELECT', 1], ...commands);
    await inDatabase(['SET', 'string', 'old'], ['RPUSH', 'list', 'old']);
    await target.delete(1, ['string', 'list', 'absent']);
    assert.equal(await inDatabase(['EXISTS', 'string', 'list', 'absent']), '0');
    await inDatabase(['SET', 'string', 'new'], ['RPUSH', 'list', 'new'], ['SET', 'absent', 'new']);
    await deliver();
    assert.equal(await inDatabase(['EXISTS', 'string', 'list', 'absent']), '3');
  });

  it('of a database stops the import', async (t) => {
    const { target } = await stalledTarget(t);
    await send(dure, [['SET', 'key', 'old']]);
    await assert.rejects(target.deleteAll([0]), /may still empty database 0/);
  });
});
