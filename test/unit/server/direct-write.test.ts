/** Writes that bypass a socket's stream. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { describe, it, type TestContext } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { directWriteTo } from '../../../src/server/direct-write.ts';

async function socketPair(t: TestContext) {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const reader = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [socket] = (await once(server, 'connection')) as [Socket];
  t.after(() => {
    socket.destroy();
    reader.destroy();
    server.close();
  });
  return { socket, reader, write: directWriteTo(socket) };
}

describe('a direct write', () => {
  it('fills the send buffer without blocking, and reports exactly the bytes that it wrote', async (t) => {
    const { socket, reader, write } = await socketPair(t);
    const bytes = Buffer.alloc(64 * 1024 * 1024, 'seventeen letters');
    let at = 0;
    for (let written = 1; written > 0; at += written) written = write(bytes.subarray(at), bytes.length - at);
    assert.ok(at > 0 && at < bytes.length, `${at} bytes`);
    socket.end(bytes.subarray(at));
    assert.ok((await buffer(reader)).equals(bytes));
  });

  it('does not overtake output that waits in the stream', async (t) => {
    const { socket, reader, write } = await socketPair(t);
    socket.cork();
    socket.write('first');
    assert.equal(write(bytesOf('second'), 6), 0);
    socket.end();
    assert.equal(await text(reader), 'first');
  });

  it('never uses the descriptor of a destroyed socket, which may have been reused', async (t) => {
    const { socket, write } = await socketPair(t);
    const next = connect(socket.localPort!, '127.0.0.1');
    socket.destroy();
    t.after(() => next.destroy());
    await once(next, 'connect');
    assert.equal(write(bytesOf('secret'), 6), 0);
  });
});
