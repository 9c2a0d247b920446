/**
 * A TCP proxy with which a test can cut, delay and heal a link. Connections between nodes are simplex
 * (docs/internals/connections.md), so cutting the link from A to B stops only A's messages to B.
 *
 * The mode `reset` closes connections and refuses new ones. The mode `silent` stalls them, like a switch that drops
 * packets; after healing, the stalled data arrives late, as TCP would retransmit it.
 */

import { connect, createServer, type Server, type Socket } from 'node:net';

export type CutMode = 'reset' | 'silent';

interface Pair {
  readonly near: Socket;
  readonly far: Socket;
}

export class Link {
  readonly #server: Server;
  #targetPort: number;
  readonly #pairs: Set<Pair> = new Set();
  /** The connections that were accepted while the link was silent. */
  readonly #stalled: Set<Socket> = new Set();
  #mode: CutMode | 'open' = 'open';
  #delayMs = 0;

  private constructor(targetPort: number) {
    this.#targetPort = targetPort;
    this.#server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  }

  /** Opens a link to a loopback port. */
  static async open(targetPort: number): Promise<Link> {
    const link = new Link(targetPort);
    await new Promise<void>((resolve, reject) => {
      link.#server.once('error', reject);
      link.#server.listen(0, '127.0.0.1', resolve);
    });
    return link;
  }

  get port(): number {
    return (this.#server.address() as { port: number }).port;
  }

  /** Sends new connections to another port. */
  retarget(port: number): void {
    this.#targetPort = port;
  }

  cut(mode: CutMode): void {
    this.#mode = mode;
    if (mode === 'reset') this.#dropAll();
    else for (const { near, far } of this.#pairs) for (const socket of [near, far]) socket.pause();
  }

  /** Delays the data that the dialling side sends from now on. The other direction is not delayed. */
  delay(ms: number): void {
    this.#delayMs = ms;
  }

  heal(): void {
    this.#mode = 'open';
    for (const { near, far } of this.#pairs) for (const socket of [near, far]) socket.resume();
    for (const socket of this.#stalled) this.#join(socket);
    this.#stalled.clear();
  }

  async close(): Promise<void> {
    this.#dropAll();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #dropAll(): void {
    for (const { near, far } of this.#pairs) {
      near.resetAndDestroy();
      far.destroy();
    }
    for (const socket of this.#stalled) socket.destroy();
    this.#pairs.clear();
    this.#stalled.clear();
  }

  #accept(near: Socket): void {
    near.on('error', () => {});
    if (this.#mode === 'reset') near.resetAndDestroy();
    else if (this.#mode === 'open') this.#join(near);
    else {
      near.pause();
      this.#stalled.add(near);
      near.once('close', () => this.#stalled.delete(near));
    }
  }

  #join(near: Socket): void {
    const far = connect({ port: this.#targetPort, host: '127.0.0.1', noDelay: true });
    const pair = { near, far };
    this.#pairs.add(pair);
    far.on('error', () => {});
    this.#forward(near, far, true);
    this.#forward(far, near, false);
    for (const socket of [near, far]) {
      socket.on('close', () => {
        near.destroy();
        far.destroy();
        this.#pairs.delete(pair);
      });
    }
  }

  #forward(from: Socket, to: Socket, isForward: boolean): void {
    // Each timer releases the oldest write, so the order is kept even if the delay changes.
    const held: (() => void)[] = [];
    const pass = (write: () => void): void => {
      const delayMs = isForward ? this.#delayMs : 0;
      if (delayMs === 0 && held.length === 0) {
        write();
        return;
      }
      held.push(write);
      setTimeout(() => held.shift()?.(), delayMs);
    };
    from.on('data', (chunk) => {
      pass(() => {
        if (!to.destroyed && !to.write(chunk)) from.pause();
      });
    });
    to.on('drain', () => {
      if (this.#mode === 'open') from.resume();
    });
    from.on('end', () => pass(() => to.end()));
    from.resume();
  }
}
