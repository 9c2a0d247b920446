/** Nodes that a test starts one by one, as an operator would, each with a configuration file of its own. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { freePortBase } from './ports.ts';
import { DURE, type ProcessResult, run, TestProcess } from './process.ts';
import { RedisClient } from './redis-client.ts';
import { until } from './wait.ts';

/** An address is given as a *place*: a number from 0 that selects three ports. */
export class HandStartedNodes {
  readonly directory: string = mkdtempSync(join(tmpdir(), 'dure-test-'));
  readonly #base: number;
  readonly #running: Map<string, TestProcess> = new Map();

  private constructor(base: number) {
    this.#base = base;
  }

  static async open(places: number): Promise<HandStartedNodes> {
    return new HandStartedNodes(await freePortBase(places));
  }

  respPort(place: number): number {
    return this.#base + place;
  }

  http(place: number): string {
    return `127.0.0.1:${this.#base + place + 2000}`;
  }

  /** Returns the setting `members` for n1, n2 and so on at these places. */
  members(...places: readonly number[]): object[] {
    return places.map((place, at) => {
      const port = this.respPort(place);
      return { id: `n${at + 1}`, respPort: port, peerPort: port + 1000, httpPort: port + 2000 };
    });
  }

  /** Returns the settings of a node without `members`, which joins through the further places. */
  at(place: number, ...through: readonly number[]): object {
    return { ports: { resp: this.respPort(place) }, join: through.map((each) => this.http(each)) };
  }

  /** @param name the node's id, and the name of its data directory, unless the settings override them */
  start(name: string, settings: object, ...flags: readonly string[]): TestProcess {
    const file = join(this.directory, `${name}.yaml`);
    const limits = { requestTimeoutMs: '20s' };
    const own = { nodeId: name, dataDir: join(this.directory, name), partitions: 16, limits };
    writeFileSync(file, JSON.stringify({ ...own, ...settings }));
    const started = new TestProcess([...DURE, 'start', '--config', file, ...flags]);
    this.#running.set(name, started);
    return started;
  }

  /** Starts a node that creates a cluster alone, which others may join. */
  startFirst(name: string, settings: object): TestProcess {
    return this.start(name, { ...settings, standalone: false }, '--new-cluster');
  }

  async stop(...names: readonly string[]): Promise<void> {
    await Promise.all(names.map((name) => this.#running.get(name)!.end()));
  }

  loseDisk(name: string): void {
    rmSync(join(this.directory, name), { recursive: true });
  }

  async topology(place: number): Promise<TopologyResponse> {
    const response = await httpCall(this.http(place), '/v1/topology', { timeoutMs: 20_000 });
    return JSON.parse(await readBodyText(response)) as TopologyResponse;
  }

  /** Waits until a condition holds; an error counts as false. A failure shows the logs. */
  async until(isDone: () => Promise<boolean>, what: string): Promise<void> {
    const logs = (): string[] =>
      [...this.#running].map(([name, { stdout, stderr }]) => `${name}:\n${stdout.slice(-3000)}${stderr}`);
    await until(
      () => isDone().catch(() => false),
      () => [what, ...logs()].join('\n'),
    );
  }

  /** Waits until the nodes at these places are ready and rebuilt, and each reaches exactly these places. */
  async steady(...places: readonly number[]): Promise<void> {
    const expected = places.map((place) => this.respPort(place)).sort();
    const isSteady = async (place: number): Promise<boolean> => {
      const { phase, members } = await this.topology(place);
      const reached = members.flatMap(({ live, respPort }) => (live ? respPort! : [])).sort();
      const ready = await httpCall(this.http(place), '/health/ready?rebuilt=true', { timeoutMs: 20_000 });
      await readBodyText(ready);
      return phase === 'steady' && `${reached}` === `${expected}` && ready.status === 200;
    };
    await this.until(
      async () => (await Promise.all(places.map(isSteady))).every(Boolean),
      `places ${places}`,
    );
  }

  /** Sends a command until its reply is no error. */
  async ask(place: number, ...words: string[]): Promise<RespValue> {
    let reply: RespValue = null;
    await this.until(async () => {
      const client = new RedisClient(this.respPort(place));
      reply = await client.ask(words).finally(() => client.end());
      return !(reply instanceof ErrorReply);
    }, words.join(' '));
    return reply;
  }

  status(place: number): Promise<ProcessResult> {
    return run([...DURE, 'status', '--node', this.http(place)]);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#running.values()].map((each) => each.ended || each.end('SIGKILL')));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 3 });
  }
}
