/** A TCP relay on loopback that records what passes through it in both directions. */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export interface Relay {
  /** `host:port`. */
  readonly address: string;
  /** All bytes so far, as Latin-1. */
  wire(): string;
  close(): void;
}

export async function startRelay(targetPort: number): Promise<Relay> {
  let wire = '';
  const sockets: Socket[] = [];
  const server = createServer((near) => {
    const far = connect(targetPort, '127.0.0.1');
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.push(from);
      from.on('data', (chunk: Buffer) => {
        wire += chunk.toString('latin1');
      });
      from.on('error', () => to.end());
      from.pipe(to);
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    wire: () => wire,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
