/** Commands with many arguments take turns for the memory of the server, and hold little while they wait. */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { ARGUMENT_BYTES } from '../../../src/node/api/request-cost.ts';
import type { ServerLimits } from '../../../src/server/limits.ts';
import { command, type ServerFixture, startServer } from '../../support/resp-server.ts';
import { until } from '../../support/wait.ts';

const argumentsMax = 40_000;
/** Such a command runs alone among the large ones. */
const largeCount = argumentsMax / 4;

async function start(context: TestContext, limits: Partial<ServerLimits> = {}): Promise<ServerFixture> {
  const fixture = await startServer({
    limits: { requestBytesMax: argumentsMax * ARGUMENT_BYTES, ...limits },
  });
  context.after(() => fixture.close());
  return fixture;
}

function long(name: string, tag: string, count: number): string {
  return command(name, tag, ...new Array<string>(count - 2).fill('x'));
}

function heldTags({ executor }: ServerFixture): (string | undefined)[] {
  return executor.held.map(({ words }) => words[1]);
}

/** Sends a large command on a new connection, and waits until the server has read it. */
async function sendLarge(fixture: ServerFixture, name: string, tag: string, after = '') {
  const client = await fixture.connect();
  const { statistics } = fixture.server;
  const before = statistics.commands;
  client.send(long(name, tag, largeCount) + after);
  await until(() => statistics.commands > before, `${tag} is read`);
  return client;
}

test('a command beyond the limit gets an error in its turn, and the connection goes on', async (context) => {
  const fixture = await start(context);
  const client = await fixture.connect();
  client.send(long('ECHO', 'a', argumentsMax) + long('ECHO', 'b', argumentsMax + 1) + command('ECHO', 'c'));
  await client.until(() => client.received.endsWith('$1\r\nc\r\n'), 'the last reply');
  assert.match(client.received, /^\$1\r\na\r\n-ERR a command may have at most 40000 arguments[^\r]*\r\n\$1/);
  assert.deepEqual(fixture.executor.names, ['ECHO', 'ECHO']);
});

test('the arguments of a packed command arrive unchanged', async (context) => {
  const fixture = await start(context);
  const words = [0, 1, 61_439, 61_440, 61_441, 300_000].flatMap((length) =>
    Array.from({ length: length > 1 ? 2 : 100 }, (_, at) => String(at % 10).repeat(length)),
  );
  (await fixture.connect()).send(command('HOLD', ...words));
  await until(() => fixture.executor.held.length === 1, 'the command');
  assert.ok(fixture.executor.held[0]!.words.join() === ['HOLD', ...words].join());
});

test('large commands run one at a time, in order, and others pass them', async (context) => {
  const fixture = await start(context);
  await sendLarge(fixture, 'HOLD', 'a');
  const second = await sendLarge(fixture, 'HOLD', 'b', command('ECHO', 'after'));
  await sendLarge(fixture, 'HOLD', 'c');
  assert.ok(fixture.server.bufferedBytes < 2 * 8 * largeCount, 'they wait packed');
  const other = await fixture.connect();
  other.send(long('ECHO', 'm', 200) + command('ECHO', 's'));
  await other.expect('$1\r\nm\r\n$1\r\ns\r\n');
  for (const tag of ['a', 'b', 'c']) {
    await until(() => fixture.executor.held.length > 0, `${tag} runs`);
    assert.deepEqual(heldTags(fixture), [tag]);
    fixture.executor.release(tag);
  }
  await second.expect('+b\r\n$5\r\nafter\r\n');
  await until(() => fixture.server.bufferedBytes === 0, 'nothing is held');
});

test('a command keeps its turn when its client leaves, and one that waits loses it', async (context) => {
  const fixture = await start(context);
  const gone = [await sendLarge(fixture, 'HOLD', 'a'), await sendLarge(fixture, 'HOLD', 'b')];
  await sendLarge(fixture, 'HOLD', 'c');
  for (const { socket } of gone) socket.resetAndDestroy();
  await until(() => fixture.server.connectionCount === 1, 'both have left');
  assert.deepEqual(heldTags(fixture), ['a']);
  fixture.executor.release('a');
  await until(() => fixture.executor.held.length > 0, 'the next runs');
  assert.deepEqual(heldTags(fixture), ['c']);
});

test('a blocked command gives up its turn, and counts as a buffer instead', async (context) => {
  const fixture = await start(context);
  await sendLarge(fixture, 'BLOCK', 'a');
  await (await sendLarge(fixture, 'ECHO', 'b')).expect('$1\r\nb\r\n');
  assert.ok(fixture.server.bufferedBytes >= largeCount * ARGUMENT_BYTES);
  fixture.executor.release('a');
  await until(() => fixture.server.bufferedBytes === 0, 'nothing is held');
});

test('commands that would fill the buffers are refused, and their connections stay open', async (context) => {
  const fixture = await start(context, { bufferedBytesMax: 1024 * 1024 });
  await sendLarge(fixture, 'HOLD', 'a');
  const clients = [];
  for (let at = 0; at < 12; at++)
    clients.push(await sendLarge(fixture, 'ECHO', 'b', command('ECHO', 'after')));
  fixture.executor.release('a');
  for (const client of clients)
    await client.until(() => client.received.endsWith('after\r\n'), 'the replies');
  assert.deepEqual(
    new Set(clients.map(({ received }) => received.slice(0, 5))),
    new Set(['$1\r\nb', '-TRYA']),
  );
  const [client] = clients;
  client!.received = '';
  client!.send(
    command('ECHO', ...new Array<string>(200).fill('x'.repeat(20_000))) + command('ECHO', 'after'),
  );
  await client!.until(() => client!.received.endsWith('after\r\n'), 'the replies');
  assert.match(client!.received, /^-ERR the command does not fit in the client buffers/);
});

test('a large reply that waits for an earlier one counts as a buffer', async (context) => {
  const fixture = await start(context);
  (await fixture.connect()).send(command('HOLD', 'a') + command('BIG', '100000'));
  await until(() => fixture.server.bufferedBytes >= 100_000, 'the reply is counted');
  fixture.executor.release('a');
  await until(() => fixture.server.bufferedBytes === 0, 'nothing is held');
});
