/** The connections of the transfer commands, against servers on loopback that answer slowly, wrongly or not at all. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { describe, it, type TestContext } from 'node:test';
import { TLS_HEADER } from '../../../src/http/plain-text.ts';
import { ErrorReply } from '../../../src/resp/value.ts';
import { openCluster } from '../../../src/transfer/cluster.ts';
import { RespConnection } from '../../../src/transfer/resp-connection.ts';

const host = '127.0.0.1';

async function listen(context: TestContext, server: Server): Promise<number> {
  server.on('connection', (socket: Socket) => {
    socket.on('error', () => {});
    context.after(() => socket.destroy());
  });
  context.after(() => server.close());
  await once(server.listen(0, host), 'listening');
  return (server.address() as AddressInfo).port;
}

/** Starts a server that passes each received chunk to `answer`. */
function serve(context: TestContext, answer: (socket: Socket, text: string) => void): Promise<number> {
  return listen(
    context,
    createServer((socket) => socket.on('data', (chunk) => answer(socket, chunk.toString('latin1')))),
  );
}

describe('RespConnection', () => {
  it('encodes text, numbers and bytes, and matches replies to pipelined calls', async (context) => {
    const expected = '*3\r\n$2\r\n\xc3\xa9\r\n$2\r\n-7\r\n$1\r\n\xff\r\n*1\r\n$1\r\nb\r\n*1\r\n$1\r\nc\r\n';
    let received = '';
    const port = await serve(context, (socket, text) => {
      received += text;
      if (received.length >= expected.length) socket.write(':1\r\n-ERR no\r\n:3\r\n');
    });
    const connection = await RespConnection.open({ host, port });
    const bytes = Uint8Array.of(0xff);
    const calls = [connection.pipeline([['é', -7, bytes], ['b']]), connection.call(['c'])];
    bytes[0] = 0;
    assert.deepEqual(await Promise.all(calls), [[1, new ErrorReply('ERR', 'no')], 3]);
    assert.equal(received, expected);
  });

  it('rejects every call to a frozen server, and says which may have been received', async (context) => {
    const connection = await RespConnection.open({ host, port: await serve(context, () => {}) });
    const calls = [connection.call(['a'], 20), connection.call(['b'])];
    await Promise.all(calls.map((call) => assert.rejects(call, { message: /no answer/, wasSent: true })));
    await assert.rejects(connection.call(['c']), { wasSent: false });
  });

  it('reads a waiting reply before it times out', async (context) => {
    const port = await serve(context, (socket) => {
      socket.write(':1\r\n');
      // Stalls the process beyond the timeout.
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
    });
    const connection = await RespConnection.open({ host, port });
    await connection.call(['accepted']);
    assert.equal(await connection.call(['a'], 50), 1);
  });

  it('does not repeat a password that the server quotes', async (context) => {
    const port = await serve(context, (socket) =>
      socket.write("-ERR unknown command 'AUTH', with args beginning with: 'sesame'\r\n"),
    );
    await assert.rejects(RespConnection.open({ host, port, password: 'sesame' }), {
      name: 'TransferError',
      message: /login of user "default": it has no AUTH command$/,
    });
  });
});

describe('openCluster', () => {
  /** Opens a cluster whose nodes have these Redis ports, no data API, and one HTTP server. */
  async function open(context: TestContext, ports: readonly number[], headers: Record<string, string> = {}) {
    const members = ports.map((respPort, at) => ({
      id: `n${at + 1}`,
      host,
      respPort,
      httpPort: 0,
      reachable: true,
    }));
    let isListed = false;
    const http = createHttpServer(({ url, method }, response) => {
      // The headers apply once the members are known, since this server has no HTTPS.
      if (method === 'HEAD') response.writeHead(200, isListed ? headers : {}).end();
      else if (url === '/status') response.end(JSON.stringify({ node: 'n1', cluster: 'shop', members }));
      else response.writeHead(404).end('{}');
      isListed ||= url === '/status';
    });
    const node = `${host}:${await listen(context, http)}`;
    const cluster = await openCluster([node], 'sesame');
    context.after(() => cluster.close());
    return cluster;
  }

  it('retries a call at other nodes, and names a missing permission', async (context) => {
    const node = (reply: (socket: Socket, text: string) => void): Promise<number> =>
      serve(context, (socket, text) =>
        text.includes('AUTH') ? socket.write('+OK\r\n') : reply(socket, text),
      );
    const denial = "-NOPERM User default has no permissions to run the 'acl|list' command\r\n";
    const cluster = await open(context, [
      await node((socket) => socket.destroy()),
      await node((socket) => socket.write('-LOADING starting\r\n')),
      await node((socket, text) => socket.write(text.includes('ACL') ? denial : ':3\r\n')),
    ]);
    assert.equal(await cluster.call(['GET', 'a']), 3);
    await assert.rejects(cluster.call(['ACL', 'LIST']), /ACL SETUSER default \+acl\|list$/);
  });

  it('sends no password in plain text to a node that requires TLS', async (context) => {
    let received = '';
    const port = await serve(context, (socket, text) => {
      received += text;
      socket.end('+OK\r\n');
    });
    await assert.rejects(open(context, [port], { [TLS_HEADER]: 'required' }), /no node .* at its Redis port/);
    assert.ok(received !== '' && !received.includes('sesame'));
  });
});
