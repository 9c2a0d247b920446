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
import type { PumpedCluster } from './pumped-cluster.ts';
import { advanceUntil } from './pumped-faults.ts';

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

  /** Sends a command, given as its arguments or as one string that separates them by spaces. */
  send(command: string | readonly string[]): Answer {
    return this.client.send(typeof command === 'string' ? command.split(' ') : command);
  }

  /** Sends commands as a pipeline and pumps the cluster. @returns the last reply, as `showReply` shows it */
  ask(...commands: readonly (string | readonly string[])[]): string {
    const answers = commands.map((command) => this.send(command));
    this.#cluster.pump();
    return shown(answers.at(-1)!);
  }

  /** Like `ask`, but lets time pass until the last command is answered. */
  askAndWait(...commands: readonly (string | readonly string[])[]): string {
    const last = commands.map((command) => this.send(command)).at(-1)!;
    advanceUntil(this.#cluster, () => !last.pending);
    return shown(last);
  }
}

/** The reply to a command that must have been answered. */
export function shown({ pending, reply }: Answer): string {
  assert.equal(pending, false, 'the command was answered');
  return showReply(reply);
}
