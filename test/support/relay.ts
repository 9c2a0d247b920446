/**
 * A TCP relay on loopback that records what passes through it. For a single connection, a test can also hold either
 * direction, and release it as one write.
 */

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export class Direction {
  /** The bytes being held, as Latin-1, or undefined while they pass. */
  held: string | undefined;
  #to: Socket | undefined;

  attach(from: Socket, to: Socket): void {
    this.#to = to;
    from.on('data', (chunk: Buffer) => {
      if (this.held === undefined) to.write(chunk);
      else this.held += chunk.toString('latin1');
    });
    from.on('error', () => {}).on('close', () => to.end());
  }

  hold(): void {
    this.held = '';
  }

  release(): void {
    this.#to!.write(this.held!, 'latin1');
    this.held = undefined;
  }
}

export interface Relay {
  readonly port: number;
  /** `host:port`. */
  readonly address: string;
  readonly requests: Direction;
  readonly replies: Direction;
  /** All bytes so far, as Latin-1. */
  wire(): string;
  close(): void;
}

export async function startRelay(targetPort: number): Promise<Relay> {
  let wire = '';
  const sockets: Socket[] = [];
  const [requests, replies] = [new Direction(), new Direction()];
  const server = createServer((near) => {
    const far = connect(targetPort, '127.0.0.1');
    requests.attach(near, far);
    replies.attach(far, near);
    for (const socket of [near, far]) {
      sockets.push(socket);
      socket.on('data', (chunk: Buffer) => {
        wire += chunk.toString('latin1');
      });
    }
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  return {
    port,
    address: `127.0.0.1:${port}`,
    requests,
    replies,
    wire: () => wire,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
