/**
 * Three nodes in this process, with the disk engine and a clock that moves only when it is told to: hours pass in minutes, and all that
 * goes by the clock happens as often as it would. There are no sockets.
 */

import { join } from 'node:path';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import zlib from 'node:zlib';
import { DiskStorage } from '../../src/adapters/storage/disk-storage.ts';
import { accelerateCrc32 } from '../../src/base/crc32.ts';
import { Prng } from '../../src/base/prng.ts';
import { Dispatcher } from '../../src/commands/dispatcher.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { PolicyTable, policyFor } from '../../src/policy/policy.ts';
import type { Log } from '../../src/ports/log.ts';
import type { NodeId, Transport } from '../../src/ports/transport.ts';
import { ErrorReply, type RespValue } from '../../src/resp/value.ts';
import { place } from '../../src/ring/placement.ts';
import { FakeClient, FakeServerContext } from '../../test/support/fake-server.ts';
import { OPERATIONS, SCRIPTS } from '../../test/support/scripts.ts';

const ids: readonly NodeId[] = ['n1', 'n2', 'n3'];
/** An answer that has not come after so many idle turns waits for the clock. */
const idleTurnsMax = 1000;

export type Command = readonly string[];

export class SteppedNodes {
  readonly storages: DiskStorage[] = [];
  /** How often each event was logged that is more than news. */
  readonly warnings: Map<string, number> = new Map();
  readonly #nodes: Map<NodeId, Node> = new Map();
  readonly #frames: { readonly from: NodeId; readonly to: NodeId; readonly frame: Uint8Array }[] = [];
  readonly #awake: Set<NodeId> = new Set();
  readonly #clients: FakeClient[] = [];
  readonly #serverContext: FakeServerContext = new FakeServerContext();
  readonly #dispatcher: Dispatcher;
  readonly #tickMs: number;
  #nowMs = 0;
  #owedMs = 0;

  constructor(directory: string, tickMs: number) {
    accelerateCrc32((bytes, seed) => zlib.crc32(bytes, seed));
    this.#tickMs = tickMs;
    const random = new Prng(1);
    const clock = { wall: () => 1_700_000_000_000 + this.#nowMs, monotonic: () => this.#nowMs };
    const ports = { respPort: 0, peerPort: 0, httpPort: 0 };
    const members = ids.map((id) => ({ id, host: '127.0.0.1', ...ports, zone: 'z', weight: 1 }));
    const table = place(undefined, members, { partitionCount: 1024, replicaCount: ids.length });
    const log: Log = {
      write: (level, event) => {
        if (level !== 'info' && level !== 'debug') this.#warn(event);
      },
    };
    for (const [at, id] of ids.entries()) {
      const transport: Transport = {
        bootId: at + 1,
        send: (to, frame) => this.#frames.push({ from: id, to, frame: frame.slice() }) > 0,
        setPeers: () => {},
        reset: (_peer, reason) => this.#warn(reason),
      };
      const storage = new DiskStorage(join(directory, id), { random, log, durability: 'interval' });
      const node = new Node(
        {
          ...{ id, clusterName: 'bench', members, table, durability: 'interval', updates: OPERATIONS },
          policies: new PolicyTable(policyFor('PA/EC', ids.length), [], ids.length),
          limits: NODE_LIMITS_DEFAULT,
        },
        { clock, random, transport, storage, log, eventLoop: { wake: () => this.#awake.add(id) } },
      );
      node.start(() => {});
      this.storages.push(storage);
      this.#nodes.set(id, node);
    }
    for (const [id, node] of this.#nodes) for (const peer of ids) if (peer !== id) node.peerUp(peer);
    this.#dispatcher = new Dispatcher(this.#nodes.get('n1')!, this.#serverContext, SCRIPTS);
  }

  #warn(event: string): void {
    this.warnings.set(event, (this.warnings.get(event) ?? 0) + 1);
  }

  /** Age of the oldest tombstone horizon, milliseconds. */
  get horizonAgeMs(): number {
    return Math.max(...[...this.#nodes.values()].map((node) => node.status().horizon?.ageMs ?? Number.NaN));
  }

  /** Waits until the nodes have found each other. */
  async start(): Promise<void> {
    for (let i = 0; i < 100; i++) {
      await delay(5);
      await this.pass(50);
    }
  }

  /** Plays on until no node has anything to say. */
  #settle(): void {
    while (this.#frames.length > 0 || this.#awake.size > 0) {
      for (const { from, to, frame } of this.#frames.splice(0)) this.#nodes.get(to)!.frame(from, frame);
      for (const id of [...this.#awake]) {
        this.#awake.delete(id);
        this.#nodes.get(id)!.endIteration();
      }
    }
  }

  /** Lets time pass, tick by tick. */
  async pass(ms: number): Promise<void> {
    for (this.#owedMs += ms; this.#owedMs >= this.#tickMs; this.#owedMs -= this.#tickMs) {
      this.#nowMs += this.#tickMs;
      for (const node of this.#nodes.values()) node.tick();
      this.#settle();
    }
    await nextTurn();
  }

  /** Sends commands to the first node, all at once and each by a client of its own. @throws if one fails */
  async ask(commands: readonly Command[]): Promise<RespValue[]> {
    const answers = commands.map((command, at) => {
      this.#clients[at] ??= new FakeClient(this.#dispatcher, this.#serverContext);
      return this.#clients[at].send(command);
    });
    this.#settle();
    for (let idle = 1; answers.some(({ pending }) => pending); idle++) {
      // The disk is waited for.
      await delay(1);
      if (idle % idleTurnsMax === 0) await this.pass(this.#tickMs);
      this.#settle();
    }
    return answers.map(({ reply }, at) => {
      if (reply instanceof ErrorReply) throw new Error(`${commands[at]![0]}: ${reply.message}`);
      return reply!;
    });
  }

  async close(): Promise<void> {
    await Promise.all(this.storages.map((storage) => new Promise((resolve) => storage.close(resolve))));
  }
}
