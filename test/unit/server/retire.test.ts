/** A draining server retires a connection so that every executed command has a reply, and no other command runs. */

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { startServer } from '../../support/resp-server.ts';
import { until } from '../../support/wait.ts';

async function connected(context: TestContext) {
  const fixture = await startServer();
  context.after(() => fixture.close());
  const client = await fixture.connect();
  client.send('ECHO a\r\n');
  await client.expect('$1\r\na\r\n');
  const { server, executor } = fixture;
  const [session] = server.sessions();
  const held = (count: number) => until(() => executor.held.length === count, `${count} commands are held`);
  return { server, executor, client, session: session!, held };
}

test('a pipeline is completed, and the command after it is dropped without a reply', async (context) => {
  const { server, executor, client, held } = await connected(context);
  client.send('HOLD 1\r\n');
  await held(1);
  assert.equal(server.retireConnections('idle'), false);
  client.send('HOLD 2\r\n');
  await held(2);
  executor.release('1');
  executor.release('2');
  await client.expect('+1\r\n+2\r\n');
  // The connection is retired by the arrival of this command, or by the next call.
  client.send('ECHO late\r\n');
  await until(() => server.retireConnections('idle'), 'the connection is retired');
  server.closeRetiredConnections();
  await client.expectClosed();
  assert.deepEqual([client.received, executor.names], ['', ['ECHO', 'HOLD', 'HOLD']]);
});

test('a client that always has a command in flight is retired between two commands', async (context) => {
  const { server, executor, client, held } = await connected(context);
  client.send('HOLD 1\r\n');
  await held(1);
  assert.equal(server.retireConnections('between-commands'), false, 'a reply is outstanding');
  client.send('HOLD 2\r\n');
  executor.release('1');
  await client.expect('+1\r\n');
  assert.equal(server.retireConnections('between-commands'), true);
  server.closeRetiredConnections();
  await client.expectClosed();
  assert.deepEqual(executor.names, ['ECHO', 'HOLD']);
});

test('a connection is not retired inside a command, inside a transaction or after WATCH, unless time is up', async (context) => {
  const { server, client, session } = await connected(context);
  client.send('ECHO ');
  await until(() => session.link.inputBytesQueued > 0, 'half of the command has arrived');
  assert.equal(server.retireConnections('between-commands'), false);
  session.beginTransaction();
  client.send('b\r\n');
  await client.expect('$1\r\nb\r\n');
  assert.equal(server.retireConnections('between-commands'), false);
  session.endTransaction();
  session.watched.set('k', { key: 'k', context: new Uint8Array(), exists: false });
  assert.equal(server.retireConnections('between-commands'), false);
  assert.equal(server.retireConnections('now'), true);
});

test('a blocked client is closed without a reply', async (context) => {
  const { server, client, held } = await connected(context);
  client.send('BLOCK 1\r\n');
  await held(1);
  assert.equal(server.retireConnections('idle'), true);
  server.closeRetiredConnections();
  await client.expectClosed();
  assert.equal(client.received, '');
});

test('a client that follows redirections stays connected', async (context) => {
  const { server, client, session } = await connected(context);
  session.routing = 'cluster';
  server.closeRetiredConnections();
  client.send('ECHO b\r\n');
  await client.expect('$1\r\nb\r\n');
});
