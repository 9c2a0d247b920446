/** A TCP relay for one connection on loopback. A test can hold either direction and release it as one write. */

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
    from.on('error', () => {}).on('close', () => to.destroy());
  }

  hold(): void {
    this.held = '';
  }

  release(): void {
    this.#to!.write(this.held!, 'latin1');
    this.held = undefined;
  }
}

export interface Gate {
  readonly port: number;
  readonly requests: Direction;
  readonly replies: Direction;
}

/** The gate closes with its connection. */
export async function openGate(targetPort: number): Promise<Gate> {
  const [requests, replies] = [new Direction(), new Direction()];
  const server = createServer((near) => {
    server.close();
    const far = connect(targetPort, '127.0.0.1');
    requests.attach(near, far);
    replies.attach(far, near);
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return { port: (server.address() as AddressInfo).port, requests, replies };
}
