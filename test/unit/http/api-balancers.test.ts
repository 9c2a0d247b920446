/** Load balancers keep idle connections to the HTTP server, and expect them to stay open. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { test } from 'node:test';
import { withHttpApi } from '../../support/http-api.ts';

/** Sends one request, and returns the open connection and its Keep-Alive header. */
async function requestOnce(
  port: number,
  socket = connect(port, '127.0.0.1'),
): Promise<{ readonly socket: Socket; readonly keepAlive: string }> {
  const received = await new Promise<Buffer>((resolve, reject) => {
    socket.once('data', resolve);
    socket.once('error', reject);
    socket.once('close', () => reject(new Error('closed without an answer')));
    socket.write('GET /metrics/x HTTP/1.1\r\nHost: localhost\r\n\r\n');
  });
  return { socket, keepAlive: /^keep-alive: (.*)$/im.exec(received.toString())?.[1] ?? '' };
}

test('an idle connection is kept for longer than the usual 60 s of load balancers, or for keepAliveMs', async () => {
  for (const [options, expected] of [
    [{}, 'timeout=75'],
    [{ keepAliveMs: 620_000 }, 'timeout=620'],
  ] as const) {
    await withHttpApi(async ({ port }) => {
      const { socket, keepAlive } = await requestOnce(port);
      assert.equal(keepAlive, expected);
      socket.destroy();
    }, options);
  }
});

test('idle connections do not lock out new clients at the connection limit', () =>
  withHttpApi(
    async ({ port }) => {
      const sockets: Socket[] = [];
      // This client sends its first request late, and is not taken for an idle one.
      const late = connect(port, '127.0.0.1');
      await once(late, 'connect');
      for (let i = 0; i < 24; i++) sockets.push((await requestOnce(port)).socket);
      assert.ok(!late.destroyed);
      sockets.push((await requestOnce(port, late)).socket);
      for (const socket of sockets) socket.destroy();
    },
    { connectionsMax: 8 },
  ));
