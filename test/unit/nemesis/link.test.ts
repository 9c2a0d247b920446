/** The fault-injecting TCP proxy: resets, silent partitions and delays. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { after, describe, it } from 'node:test';
import { Link } from '../../support/link.ts';
import { delay, until } from '../../support/wait.ts';

describe('a link', () => {
  const cleanups: (() => unknown)[] = [];
  after(async () => {
    for (const end of cleanups.reverse()) await end();
  });

  /** Starts an echo server behind a link. */
  async function echo(): Promise<Link> {
    const server: Server = createServer((socket) => socket.on('error', () => {}).pipe(socket));
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const link = await Link.open((server.address() as { port: number }).port);
    cleanups.push(() => {
      server.close();
    });
    cleanups.push(() => link.close());
    return link;
  }

  function dial(link: Link): { socket: Socket; received: () => string } {
    let text = '';
    const socket = connect(link.port, '127.0.0.1');
    socket.on('error', () => {});
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    cleanups.push(() => socket.destroy());
    return { socket, received: () => text };
  }

  it('carries bytes both ways', async () => {
    const { socket, received } = dial(await echo());
    socket.write('hello');
    await until(() => received() === 'hello', 'the echo');
  });

  it('in a reset partition ends connections and refuses new ones, until it heals', async () => {
    const link = await echo();
    const first = dial(link);
    first.socket.write('a');
    await until(() => first.received() === 'a', 'the echo');
    link.cut('reset');
    await until(() => first.socket.closed, 'the connection ends');
    const second = dial(link);
    await until(() => second.socket.closed, 'a new connection ends too');
    link.heal();
    const third = dial(link);
    third.socket.write('b');
    await until(() => third.received() === 'b', 'the echo after healing');
  });

  it('in a silent partition keeps connections open, and delivers their bytes after it heals', async () => {
    const link = await echo();
    const first = dial(link);
    first.socket.write('a');
    await until(() => first.received() === 'a', 'the echo');
    link.cut('silent');
    first.socket.write('b');
    const second = dial(link);
    second.socket.write('c');
    await delay(100);
    assert.equal(first.received(), 'a');
    assert.equal(second.received(), '');
    assert.ok(!first.socket.closed && !second.socket.closed);
    link.heal();
    await until(() => first.received() === 'ab' && second.received() === 'c', 'the held bytes arrive');
  });

  it('with a delay delivers late and in order, even if the delay is removed meanwhile', async () => {
    const link = await echo();
    const { socket, received } = dial(link);
    socket.write('a');
    await until(() => received() === 'a', 'the echo');
    link.delay(150);
    const from = performance.now();
    socket.write('b');
    await delay(50);
    link.delay(0);
    socket.write('c');
    await until(() => received().length === 3, 'the rest');
    assert.equal(received(), 'abc');
    assert.ok(performance.now() - from > 140, `after ${performance.now() - from} ms`);
  });
});
