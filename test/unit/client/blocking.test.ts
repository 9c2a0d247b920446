/** Blocking commands against scripted nodes: lost connections, refusals, and a reply that races with an abort. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { WaitOptions } from '../../../client/collection.ts';
import { type Client, connect } from '../../../client/index.ts';
import { bytesOf, utf8Bytes } from '../../../src/base/bytes.ts';
import { noIdError } from '../../../src/commands/once/idempotency-records.ts';
import { ErrorReply } from '../../../src/resp/value.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster, type ScriptedId } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

async function withClient(
  run: (client: Client<unknown>, nodes: ScriptedCluster) => Promise<void>,
  policy?: string,
): Promise<void> {
  const nodes = await ScriptedCluster.start(2, policy);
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

const noId = noIdError('a reason');

test('take asks for a lost reply for as long as its wait lasts, and pops nothing else meanwhile', () =>
  withClient(async (client, nodes) => {
    const attempts: ScriptedId[] = [];
    // More refusals than one call has attempts.
    const refusals = 10;
    nodes.script = ([name], _node, id) => {
      if (name !== 'BLPOP') return name === 'CLIENT' ? 5 : 'default';
      if (attempts.push(id!) === 1) return 'close';
      return attempts.length <= 1 + refusals ? new ErrorReply('TRYAGAIN', 'no quorum') : element;
    };
    assert.equal(await client.list('jobs').take({ waitMs: Infinity }), 7);
    const { request } = attempts[0]!;
    assert.deepEqual(attempts.slice(1), Array(refusals + 1).fill({ request, attempt: 'RETRY' }));
  }));

test('take reports an unknown outcome if its lost reply cannot be recovered', () =>
  withClient(async (client, nodes) => {
    const takes = [
      (options: WaitOptions) => client.list('jobs').take(options),
      (options: WaitOptions) => client.sortedSet('jobs').take(options),
    ];
    for (const take of takes) {
      for (const reason of ['rejected id', 'abort']) {
        const controller = new AbortController();
        let pops = 0;
        nodes.script = ([name], _node, id) => {
          if (!name!.startsWith('B')) return name === 'CLIENT' ? 5 : 'default';
          if (id?.attempt !== 'RETRY') return ++pops === 1 ? 'close' : element;
          if (reason === 'rejected id') return noId;
          controller.abort();
          return new ErrorReply('TRYAGAIN', 'no quorum');
        };
        const { code, outcome } = await failure(take({ waitMs: Infinity, signal: controller.signal }));
        assert.deepEqual({ code, outcome, pops }, { code: 'connection-lost', outcome: 'unknown', pops: 1 });
      }
    }
  }));

test('under PA/EC, take continues after an unknown outcome or a refusal, and move reports an unknown outcome', () =>
  withClient(async (client, nodes) => {
    const faults = [
      'close',
      new ErrorReply('TRYAGAIN', 'no quorum'),
      new ErrorReply('UNKNOWN', 'lost'),
      null,
    ] as const;
    let attempts = 0;
    nodes.script = ([name], _node, id) => {
      if (name === 'CLIENT') return 5;
      if (id?.attempt === 'RETRY') return noId;
      if (name === 'BLPOP') return attempts < faults.length ? faults[attempts++]! : element;
      return name === 'BLMOVE' ? 'close' : 'default';
    };
    assert.equal(await client.list('jobs').take(), 7);
    assert.equal(attempts, faults.length);
    const error = await failure(client.list('{j}a').move(client.list('{j}b'), { waitMs: 1000 }));
    assert.deepEqual([error.code, error.outcome, error.retryable], ['connection-lost', 'unknown', false]);
    assert.equal(nodes.count('BLMOVE'), 2, 'the attempt, and its rejected retry');
  }, 'PA/EC'));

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
    assert.ok(commands.includes('DURE.UNBLOCK 5'), 'the client sent DURE.UNBLOCK');
    assert.equal(nodes.count('BLPOP'), 1);
  }));
