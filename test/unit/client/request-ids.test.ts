/** The client's request ids, against scripted nodes: what it sends after a lost connection or a rejected id. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Client, type ConnectOptions, connect } from '../../../client/index.ts';
import { RequestIds } from '../../../client/request-ids.ts';
import { bytesOf } from '../../../src/base/bytes.ts';
import { noIdError } from '../../../src/commands/once/idempotency-records.ts';
import { ErrorReply, OK } from '../../../src/resp/value.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster, type ScriptedId, type ScriptedReply } from '../../support/scripted-cluster.ts';
import { until } from '../../support/wait.ts';

const setupCommands = ['HELLO', 'CLUSTER', 'DURE.POLICY', 'PING', 'CLIENT'];

/**
 * Gives the replies in order to the commands of `run`, and returns those commands as `FIRST INCR`, `RETRY INCR` or
 * `INCR`. Checks that a retry has the id of the attempt before it.
 */
async function sentBy(
  replies: readonly ScriptedReply[],
  run: (client: Client<unknown>) => Promise<void>,
  options: Partial<ConnectOptions<unknown>> = {},
): Promise<string[]> {
  const nodes = await ScriptedCluster.start(2);
  const sent: { readonly name: string; readonly id: ScriptedId | undefined }[] = [];
  nodes.script = ([name = ''], _node, id) =>
    setupCommands.includes(name) ? 'default' : replies[sent.push({ name, id }) - 1]!;
  const client = await connect({ nodes: nodes.addresses, topologyRefreshMs: 600_000, ...options });
  try {
    await until(() => client.metrics().connectionsMade >= 2, 'both nodes are connected');
    await run(client);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
  return sent.map(({ name, id }, at) => {
    if (id?.attempt === 'RETRY') assert.equal(id.request, sent[at - 1]!.id?.request);
    return id === undefined ? name : `${id.attempt} ${name}`;
  });
}

const push = async (client: Client<unknown>): Promise<void> =>
  assert.equal(await client.list('l').push(1), 7);
const noId = noIdError('a reason');

test('a write is retried with its id, which says whether an attempt may have run', async () => {
  const replies = [new ErrorReply('TRYAGAIN', ''), 'close', new ErrorReply('UNKNOWN', ''), 7];
  assert.deepEqual(await sentBy(replies, push), ['FIRST RPUSH', 'FIRST RPUSH', 'RETRY RPUSH', 'RETRY RPUSH']);
});

test('a rejected first attempt and the writes after it go without ids', async () => {
  const full = new ErrorReply('OOM', 'memory is full; nothing was written');
  for (const rejection of [noId, full]) {
    const sent = await sentBy([rejection, 7, 7], (client) => push(client).then(() => push(client)));
    assert.deepEqual(sent, ['FIRST RPUSH', 'RPUSH', 'RPUSH']);
  }
});

test('after a rejected retry, only an idempotent write under a sloppy quorum is sent again', async () => {
  const sent = await sentBy(['close', noId, 'close', noId, 'close', noId, 1], async (client) => {
    const { code, outcome, message } = await failure(push(client));
    assert.deepEqual([code, outcome], ['connection-lost', 'unknown']);
    assert.match(message, /connection to \S+:\d+ lost: .*: the retry was rejected: NOID/);
    assert.equal((await failure(client.set('s').add(1))).outcome, 'unknown');
    await client.space('', { consistency: 'PA/EC' }).set('s').add(1);
  });
  const sloppy = ['FIRST DURE.WITH', 'RETRY DURE.WITH', 'DURE.WITH'];
  assert.deepEqual(sent, ['FIRST RPUSH', 'RETRY RPUSH', 'FIRST SADD', 'RETRY SADD', ...sloppy]);
});

test('a put has an id unless it may be applied twice, and nothing has one if ids are off', async () => {
  const run = async (client: Client<unknown>): Promise<void> => {
    await client.put('k', 1, { repeat: true });
    await client.put('k', 1);
    await client.delete('k');
  };
  assert.deepEqual(await sentBy([OK, OK, 1], run), ['SET', 'FIRST SET', 'FIRST DEL']);
  assert.deepEqual(await sentBy([OK, OK, 1], run, { requestIds: false }), ['SET', 'SET', 'DEL']);
});

test('a blocking pop recovers its lost reply, even after its time is up', async () => {
  const element = [bytesOf('l'), bytesOf('7')];
  const take = async (client: Client<unknown>): Promise<void> =>
    assert.equal(await client.list('l').take({ waitMs: 0 }), 7);
  assert.deepEqual(await sentBy(['close', element], take), ['FIRST BLPOP', 'RETRY BLPOP']);
  assert.deepEqual(await sentBy([noId, element], take), ['FIRST BLPOP', 'BLPOP']);
});

test('concurrent requests of a slot have different ids, which later ones reuse with later times', (t) => {
  const ids = new RequestIds(0);
  const [a, b] = [ids.acquire(1)!, ids.acquire(1)!];
  assert.notEqual(a.name, b.name);
  ids.release(a);
  const c = ids.acquire(1)!;
  assert.ok(c.name === a.name && Number(c.time) > Number(b.time));
  ids.release(c);
  const earlier = Date.now() - 3_600_000;
  t.mock.method(Date, 'now', () => earlier);
  const d = ids.acquire(1)!;
  assert.ok(d.name !== a.name && Number(d.time) === earlier * 1000, 'a clock that is set back gives new ids');
});
