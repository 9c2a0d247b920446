/** After two of three disks are lost, the cluster refuses requests until `dure node accept-loss` has been confirmed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { HandStartedNodes } from '../support/hand-started.ts';
import { DURE, type ProcessResult, run } from '../support/process.ts';
import { RedisClient } from '../support/redis-client.ts';

test('two lost disks of three wait for the operator', async (context) => {
  const nodes = await HandStartedNodes.open(3);
  context.after(() => nodes.close());
  const dure = (...words: string[]): Promise<ProcessResult> =>
    run([...DURE, ...words, '--node', nodes.http(2)]);
  const errorOf = async (place: number, ...words: string[]): Promise<string> => {
    const client = new RedisClient(nodes.respPort(place));
    const reply = await client.ask(words).finally(() => client.end());
    return reply instanceof ErrorReply ? reply.text : 'served';
  };
  const settings = { members: nodes.members(0, 1, 2) };
  for (const id of ['n1', 'n2', 'n3']) nodes.start(id, settings);
  await nodes.steady(0, 1, 2);
  await nodes.ask(2, 'SET', 'counter', '100');
  assert.equal((await dure('changes', 'enable')).code, 0);
  const needless = await dure('node', 'accept-loss', '--yes');
  assert.equal(needless.code, 1);
  assert.match(needless.stderr, /no group waits/);

  await nodes.stop('n1', 'n2');
  for (const id of ['n1', 'n2']) {
    nodes.loseDisk(id);
    nodes.start(id, settings);
  }
  for (const place of [0, 1, 2])
    await nodes.until(
      async () => /dure node accept-loss/.test(await errorOf(place, 'GET', 'counter')),
      'a refusal',
    );
  for (const words of [['INCR', 'counter'], ['DBSIZE'], ['SCAN', '0']])
    assert.match(await errorOf(2, ...words), /n1, n2 have lost their data/);
  assert.match((await nodes.status(2)).stdout, /accept-loss/);
  const metrics = await readBodyText(await httpCall(nodes.http(2), '/metrics', { timeoutMs: 20_000 }));
  assert.match(metrics, /^dure_partitions_majority_lost(\{.*\})? [1-9]/m);

  const unconfirmed = await dure('node', 'accept-loss');
  assert.equal(unconfirmed.code, 1);
  assert.match(unconfirmed.stderr, /intact at n3.*new generation.*confirm with --yes/s);
  assert.match(await errorOf(2, 'GET', 'counter'), /accept-loss/);

  const confirmed = await dure('node', 'accept-loss', '--yes');
  assert.equal(confirmed.code, 0, confirmed.stderr);
  assert.equal(await nodes.ask(0, 'INCR', 'counter'), 101);
  await nodes.steady(0, 1, 2);
});
