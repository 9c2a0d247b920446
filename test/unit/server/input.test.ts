/** Reading into a reused buffer through the undocumented internals of Node.js, and the fallback to its documented events. */

import assert from 'node:assert/strict';
import { connect, createServer, type Socket } from 'node:net';
import { it } from 'node:test';
import { byteString } from '../../../src/base/bytes.ts';
import { readFrom } from '../../../src/server/input.ts';
import { until } from '../../support/wait.ts';

interface Received {
  readonly texts: string[];
  readonly buffers: ArrayBufferLike[];
  ended: boolean;
}

/** Returns what the server receives from two clients whose sockets are read by `attach`. */
async function receive(
  attach: (socket: Socket, take: (chunk: Uint8Array) => void) => void,
): Promise<Received[]> {
  const received: Received[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const one: Received = { texts: [], buffers: [], ended: false };
    received.push(one);
    attach(socket, (chunk) => {
      one.texts.push(byteString(chunk));
      one.buffers.push(chunk.buffer);
    });
    socket.on('end', () => {
      one.ended = true;
      socket.end();
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as { port: number };
  for (const name of ['a', 'b']) {
    const client = connect(port, '127.0.0.1');
    client.write(`${name}1`);
    await until(() => received.some(({ texts }) => texts.includes(`${name}1`)), 'the first bytes arrive');
    client.end(`${name}2`);
    await until(() => received.at(-1)!.ended, 'the connection ends');
  }
  await new Promise((resolve) => server.close(resolve));
  return received;
}

it('all sockets read into one buffer with this Node.js', async () => {
  const received = await receive(readFrom);
  assert.deepEqual(
    received.map(({ texts }) => texts),
    [
      ['a1', 'a2'],
      ['b1', 'b2'],
    ],
  );
  assert.equal(new Set(received.flatMap(({ buffers }) => buffers)).size, 1);
});

it('a socket without the expected internals is read through its events', async () => {
  const received = await receive((socket, take) => {
    const { _handle: handle } = socket as unknown as { _handle: object };
    Object.defineProperty(handle, 'useUserBuffer', { value: undefined });
    readFrom(socket, take);
  });
  assert.deepEqual(
    received.map(({ texts }) => texts),
    [
      ['a1', 'a2'],
      ['b1', 'b2'],
    ],
  );
});
