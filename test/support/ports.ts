/**
 * Ports for tests: blocks that nobody uses, below the range the system hands out by itself.
 *
 * A port is free while its node starts, or is dead, and a test that runs beside it must not take it then. So blocks do not overlap, and
 * the process that was given one listens at its last port until it ends.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { createServer, type Server } from 'node:net';

/** Ports from each of base, base+1000 and base+2000: room for nodes that join, too. */
const blockSize = 32;

/** Undefined if the port is taken. */
function listen(port: number): Promise<Server | undefined> {
  return new Promise((done) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => done(undefined));
    server.listen({ port, host: '127.0.0.1' }, () => done(server));
  });
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  if (server !== undefined) await new Promise((done) => server.close(done));
  return server !== undefined;
}

/** A base such that base, base+1000 and base+2000, each with the `count` ports from there, are free, and given to nobody else. */
export async function freePortBase(count: number): Promise<number> {
  assert.ok(count < blockSize, `a block has no ${count} ports`);
  for (let attempt = 0; attempt < 200; attempt++) {
    const base = 10_000 + 3000 * randomInt(7) + blockSize * randomInt(Math.floor(1000 / blockSize));
    const claim = await listen(base + blockSize - 1);
    if (claim === undefined) continue;
    claim.unref();
    const ports = [0, 1000, 2000].flatMap((offset) =>
      Array.from({ length: count }, (_, i) => base + offset + i),
    );
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return base;
    claim.close();
  }
  throw new Error('no free block of ports found');
}
