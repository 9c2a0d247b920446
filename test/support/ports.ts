/**
 * Allocates blocks of free ports below the system's ephemeral range.
 *
 * A node's ports are unbound while it starts or is down, and a concurrent test must not take them then. Blocks therefore
 * do not overlap, and the process that owns a block listens on its last port until it exits.
 */

import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { createServer, type Server } from 'node:net';

/** The number of ports at each of base, base+1000 and base+2000. It leaves room for joining nodes. */
const blockSize = 32;

/** Returns undefined if the port is taken. */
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

/** Reserves a block, and returns its base. `count` ports are free at each of base, base+1000 and base+2000. */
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
