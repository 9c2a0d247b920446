/** Commands that wait, against scripted nodes: what is lost with a connection, refused, or comes in the last moment. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Client, connect } from '../../../client/index.ts';
import { bytesOf, utf8Bytes } from '../../../src/base/bytes.ts';
import { ErrorReply } from '../../../src/resp/value.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

async function withClient(
  run: (client: Client<unknown>, nodes: ScriptedCluster) => Promise<void>,
): Promise<void> {
  const nodes = await ScriptedCluster.start(2);
  const client = await connect({ nodes: nodes.addresses });
  try {
    await until(() => client.metrics().connectionsMade >= 2, 'both nodes are connected');
    await run(client, nodes);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
}

const element = [bytesOf('jobs'), utf8Bytes('7')];

test('take goes on after a lost connection and a refusal; move says that it may have been done', () =>
  withClient(async (client, nodes) => {
    const troubles = [
      'close',
      new ErrorReply('TRYAGAIN', 'no quorum'),
      new ErrorReply('UNKNOWN', 'lost'),
      null,
    ] as const;
    let asked = 0;
    nodes.script = ([name]) => {
      if (name === 'CLIENT') return 5;
      if (name === 'BLPOP') return asked < troubles.length ? troubles[asked++]! : element;
      return name === 'BLMOVE' ? 'close' : 'default';
    };
    assert.equal(await client.list('jobs').take(), 7);
    assert.equal(asked, troubles.length);
    const error = await failure(client.list('{j}a').move(client.list('{j}b'), { waitMs: 1000 }));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['connection-lost', 'unknown', false]);
    assert.equal(nodes.count('BLMOVE'), 1);
  }));

test('what a node gives while a wait is being ended is given, not lost', () =>
  withClient(async (client, nodes) => {
    const end = new AbortController();
    nodes.script = ([name]) => {
      if (name === 'BLPOP') return { afterMs: 200, reply: element };
      return name === 'CLIENT' ? 5 : 'default';
    };
    const taken = client.list('jobs').take({ signal: end.signal, waitMs: Infinity });
    await until(() => nodes.count('BLPOP') === 1, 'it waits');
    end.abort();
    assert.equal(await taken, 7);
    const words = nodes.nodes.flatMap(({ received }) => received).map((each) => each.join(' '));
    assert.ok(words.includes('CLIENT UNBLOCK 5'), 'the node was told');
    assert.equal(nodes.count('BLPOP'), 1);
  }));
