/** A connection that closed while it was idle emits no further event, so a later command must not wait for one. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { Terminal } from '../../nemesis/terminal.ts';

it('a command fails at once after the server has closed the connection', async (test) => {
  const server = createServer((socket) => socket.end()).listen(0, '127.0.0.1');
  test.after(() => server.close());
  await once(server, 'listening');
  const terminal = await Terminal.open((server.address() as AddressInfo).port);
  for (let i = 0; i < 100 && !terminal.isClosed; i++) await delay(10);
  await assert.rejects(terminal.ask('PING'), /the connection was closed/);
});
