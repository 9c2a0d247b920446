/**
 * A light load on a cluster whose nodes restart, from `dure/client` and from a plain connection
 * to each node. Every call must succeed, except on a connection to a stopping node.
 */

import { type Client, connect, type DureError, textCodec } from '../../client/index.ts';
import { delay, until } from '../support/wait.ts';
import type { Nodes } from './nodes.ts';

const keysEach = 60;
/** The pause between two rounds. */
const pauseMs = 80;
const strict = { consistency: 'PC/EC' } as const;

export class Load {
  /** The last acknowledged value of each key, unless a later write has an unknown outcome. */
  readonly acknowledged: Map<string, string> = new Map();
  readonly failures: string[] = [];
  #nodes: Nodes | undefined;
  #rounds = 0;
  #isPaused = false;
  #isOver = false;
  readonly #idle: Set<number> = new Set();
  readonly #workers: Promise<void>[] = [];
  readonly #clients: Client<string>[] = [];

  async addClient(name: string, nodes: readonly string[]): Promise<void> {
    // A node that a busy machine stalls for seconds is not dead.
    const timeouts = { deadlineMs: 30_000, silenceMsMax: 30_000 };
    const connected = await connect({ nodes, codec: textCodec, clientName: name, ...timeouts });
    this.#clients.push(connected);
    this.work(async (i) => {
      const [key, value] = [`${name}:${i % keysEach}`, `${name} ${i}`];
      try {
        await connected.put(key, value, strict);
        this.acknowledged.set(key, value);
        const read = await connected.get(key, strict);
        if (read !== value) this.failures.push(`${name}: ${key} is ${read}, acknowledged was ${value}`);
      } catch (error) {
        this.acknowledged.delete(key);
        if (!this.#isLostToStop(error as DureError)) this.failures.push(`${name}: ${key}: ${error}`);
      }
    });
  }

  /**
   * Returns true for a request that was sent to a stopping node just as it closed the connection. Its outcome
   * is unknown (docs/operating/rolling-restart.md).
   */
  #isLostToStop({ code, message }: DureError): boolean {
    const nodes = this.#nodes;
    if (nodes === undefined || code !== 'connection-lost') return false;
    return [...nodes.processes.keys()].some(
      (name) => !nodes.terminals.has(name) && message.includes(`:${nodes.redisPort(name)} lost`),
    );
  }

  /** Adds a worker that sends plain Redis commands to the running nodes. */
  addTerminals(nodes: Nodes): void {
    this.#nodes = nodes;
    this.work(async (i) => {
      const names = [...nodes.terminals.keys()];
      const name = names[i % names.length]!;
      const terminal = nodes.terminals.get(name)!;
      const [key, value] = [`plain:${i % keysEach}`, `plain ${i}`];
      const answer = await terminal.ask('SET', key, value).catch((error: Error) => ({
        text: error.message,
      }));
      if (answer.text === 'OK') this.acknowledged.set(key, value);
      else this.acknowledged.delete(key);
      // The node is being stopped, and its terminal was closed.
      if (nodes.terminals.get(name) !== terminal) return;
      if (answer.text !== 'OK') this.failures.push(`${name}: SET ${key}: ${answer.text}`);
    });
  }

  /** Repeats `round` until the load ends, except while it is paused. */
  work(round: (i: number) => Promise<void>): void {
    const worker = this.#workers.length;
    const run = async (): Promise<void> => {
      for (let i = 0; !this.#isOver; i++) {
        if (this.#isPaused) this.#idle.add(worker);
        else {
          this.#idle.delete(worker);
          await round(i);
          this.#rounds++;
        }
        await delay(pauseMs);
      }
    };
    this.#workers.push(run());
  }

  /** Waits for 30 more rounds. */
  async proceed(): Promise<void> {
    const rounds = this.#rounds + 30;
    await until(() => this.#rounds > rounds, 'the load goes on');
  }

  /** Runs `work` while the load is paused. */
  async pausedFor(work: () => Promise<void>): Promise<void> {
    this.#isPaused = true;
    while (this.#idle.size < this.#workers.length) await delay(5);
    await work();
    this.#isPaused = false;
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#workers);
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}
