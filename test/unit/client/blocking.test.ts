/** Blocking commands against scripted nodes: lost connections, refusals, and a reply that races with an abort. */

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

test('take retries after a lost connection or a refusal, and move reports an unknown outcome', () =>
  withClient(async (client, nodes) => {
    const faults = [
      'close',
      new ErrorReply('TRYAGAIN', 'no quorum'),
      new ErrorReply('UNKNOWN', 'lost'),
      null,
    ] as const;
    let attempts = 0;
    nodes.script = ([name]) => {
      if (name === 'CLIENT') return 5;
      if (name === 'BLPOP') return attempts < faults.length ? faults[attempts++]! : element;
      return name === 'BLMOVE' ? 'close' : 'default';
    };
    assert.equal(await client.list('jobs').take(), 7);
    assert.equal(attempts, faults.length);
    const error = await failure(client.list('{j}a').move(client.list('{j}b'), { waitMs: 1000 }));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['connection-lost', 'unknown', false]);
    assert.equal(nodes.count('BLMOVE'), 1);
  }));

test('an element that arrives while a take is being aborted is returned, not lost', () =>
  withClient(async (client, nodes) => {
    const controller = new AbortController();
    nodes.script = ([name]) => {
      if (name === 'BLPOP') return { afterMs: 200, reply: element };
      return name === 'CLIENT' ? 5 : 'default';
    };
    const taken = client.list('jobs').take({ signal: controller.signal, waitMs: Infinity });
    await until(() => nodes.count('BLPOP') === 1, 'the take is blocked');
    controller.abort();
    assert.equal(await taken, 7);
    const commands = nodes.nodes.flatMap(({ received }) => received).map((each) => each.join(' '));
    assert.ok(commands.includes('CLIENT UNBLOCK 5'), 'the client sent CLIENT UNBLOCK');
    assert.equal(nodes.count('BLPOP'), 1);
  }));
