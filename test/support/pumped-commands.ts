/** Redis commands on a pumped cluster: real nodes behind real dispatchers, without sockets. */

import assert from 'node:assert/strict';
import type { Dispatcher } from '../../src/commands/dispatcher.ts';
import type { NodeApi } from '../../src/node/api/api.ts';
import {
  type Answer,
  type FakeClient,
  type FakeServerContext,
  fakeServer,
  showReply,
} from './fake-server.ts';
import { PumpedCluster, type PumpedOptions } from './pumped-cluster.ts';
import { advanceUntil } from './pumped-faults.ts';
import { leaderOf } from './pumped-logs.ts';
import { OPERATIONS } from './scripts.ts';

/** The arguments of a command, or one string that separates them by spaces. */
type Command = string | readonly (string | Uint8Array)[];

/** The requests of `NodeApi` that read or write a key. */
const requests: ReadonlySet<PropertyKey> = new Set([
  'read',
  'readVersions',
  'readCollection',
  'readValues',
  'write',
  'update',
]);

/** A client of one node. */
export class PumpedClient {
  readonly client: FakeClient;
  /** Blocked commands time out only in its `tick`. */
  readonly server: FakeServerContext;
  /** The node as its dispatcher sees it. */
  readonly node: NodeApi;
  /** While set, the requests that its commands make of the node wait here until the test calls them. */
  held: (() => void)[] | undefined = undefined;
  readonly #cluster: PumpedCluster;

  constructor(cluster: PumpedCluster, id: string, dispatcherClass?: typeof Dispatcher) {
    this.#cluster = cluster;
    this.node = new Proxy(cluster.node(id), {
      get: (target, name) => {
        const member = Reflect.get(target, name, target);
        if (typeof member !== 'function') return member;
        return (...args: unknown[]) => {
          // A read behind a barrier would make no request.
          if (this.held !== undefined && name === 'joinBarrier') return undefined;
          if (this.held === undefined || !requests.has(name)) return member.apply(target, args);
          this.held.push(() => member.apply(target, args));
        };
      },
    });
    const { client, serverContext } = fakeServer(this.node, dispatcherClass);
    this.client = client;
    this.server = serverContext;
  }

  /** Sends commands without pumping the cluster. @returns the answer to each */
  sendAll(commands: readonly Command[]): Answer[] {
    return commands.map((command) =>
      this.client.send(typeof command === 'string' ? command.split(' ') : command),
    );
  }

  /** Like `sendAll`, but returns only the last answer. */
  send(...commands: readonly Command[]): Answer {
    return this.sendAll(commands).at(-1)!;
  }

  /** Like `sendAll`, but the node reads the commands as one chunk of input, and so may batch them. */
  sendChunk(commands: readonly Command[]): Answer[] {
    this.client.session.hasMoreInput = true;
    const answers = this.sendAll(commands);
    this.client.session.inputEnded();
    return answers;
  }

  /** Sends commands as a pipeline and pumps the cluster. @returns the last reply, as `showReply` shows it */
  ask(...commands: readonly Command[]): string {
    const last = this.send(...commands);
    this.#cluster.pump();
    return shown(last);
  }

  /** Like `ask`, but lets time pass until the last command is answered. */
  askAndWait(...commands: readonly Command[]): string {
    return awaitReply(this.#cluster, this.send(...commands));
  }
}

/** A cluster whose nodes have the update functions of the Redis commands, unless the options name others. */
export class CommandCluster extends PumpedCluster {
  readonly #clients: PumpedClient[] = [];

  constructor(options: PumpedOptions = {}) {
    super({ updates: OPERATIONS, ...options });
  }

  /** Connects a new client to a node. */
  client(id: string): PumpedClient {
    this.#clients.push(new PumpedClient(this, id));
    return this.#clients.at(-1)!;
  }

  /** Returns the sums of `keyspace_hits` and `keyspace_misses` in the cluster. Each client has statistics of its own. */
  lookups(): { hits: number; misses: number } {
    const sum = (name: string): number =>
      this.#clients.reduce(
        (total, each) => total + Number(RegExp(`${name}:(\\d+)`).exec(each.askAndWait('INFO stats'))![1]),
        0,
      );
    return { hits: sum('keyspace_hits'), misses: sum('keyspace_misses') };
  }

  /** Connects a new client to each node. */
  clients(): PumpedClient[] {
    return this.ids.map((id) => this.client(id));
  }
}

/** Starts a `CommandCluster`, and connects a client to the node `id`. */
export function clusterWithClient(
  id: string,
  options?: PumpedOptions,
): { cluster: CommandCluster; client: PumpedClient } {
  const cluster = new CommandCluster(options);
  return { cluster, client: cluster.client(id) };
}

/** Starts a `CommandCluster`, and sets a key to `old` through each node. `origin` and `third` do not lead the key. */
export function clusterWithLeaderOf(
  key: string,
  options?: PumpedOptions,
): { cluster: CommandCluster; leader: string; origin: string; third: string } {
  const cluster = new CommandCluster(options);
  for (const id of cluster.ids) cluster.client(id).askAndWait(['SET', key, 'old']);
  cluster.advance(100);
  const leader = leaderOf(cluster, key)!;
  const [origin, third] = cluster.ids.filter((id) => id !== leader) as [string, string];
  return { cluster, leader, origin, third };
}

/** The reply to a command that must have been answered. */
export function shown({ pending, reply }: Answer): string {
  assert.equal(pending, false, 'the command was answered');
  return showReply(reply);
}

/** Lets time pass until a command is answered, and returns its reply. Fails after `msMax`, as `advanceUntil` does. */
export function awaitReply(cluster: PumpedCluster, answer: Answer, msMax?: number): string {
  return awaitReplies(cluster, [answer], msMax)[0]!;
}

/** Like `awaitReply`, for several commands. */
export function awaitReplies(cluster: PumpedCluster, answers: readonly Answer[], msMax?: number): string[] {
  advanceUntil(cluster, () => answers.every(({ pending }) => !pending), msMax);
  return answers.map(shown);
}
