/** A pumped cluster whose nodes act as Sentinels, and applications that use them. */

import assert from 'node:assert/strict';
import { SENTINEL_TICK_MS } from '../../src/commands/cluster/sentinel-masters.ts';
import { FakeClient, fakeServer, showReply } from './fake-server.ts';
import { PumpedCluster, type PumpedOptions } from './pumped-cluster.ts';

type Server = ReturnType<typeof fakeServer> & { isServing: boolean };

export class SentinelCluster extends PumpedCluster {
  readonly #servers: Map<string, Server> = new Map();

  constructor(options: PumpedOptions = {}) {
    super({ hasRespPorts: true, partitionCount: 8, ...options });
    for (const id of this.ids) this.#startServer(id);
    this.run(2500);
  }

  get masterName(): string {
    return this.node(this.ids[0]!).clusterName;
  }

  #startServer(id: string): void {
    const server = fakeServer(this.node(id));
    server.serverContext.open.length = 0;
    this.#servers.set(id, { ...server, isServing: true });
  }

  override restart(id: string): void {
    super.restart(id);
    this.#startServer(id);
  }

  /** Lets time pass, with the ticks of each running process. */
  run(milliseconds: number): void {
    for (let passed = 0; passed < milliseconds; passed += SENTINEL_TICK_MS) {
      for (const [id, { dispatcher, serverContext, isServing }] of this.#servers) {
        if (!this.machine(id).running) continue;
        dispatcher.context.masters.members.setServing(isServing);
        dispatcher.context.masters.tick();
        serverContext.tick();
      }
      this.advance(SENTINEL_TICK_MS, SENTINEL_TICK_MS / 2);
    }
  }

  /** The first step of a drain, or the state of a node that is loading. */
  stopServing(id: string): void {
    this.#servers.get(id)!.isServing = false;
  }

  /** The step of a drain after the last command. Returns true if the node may close its connections. */
  drained(id: string): boolean {
    return this.#servers.get(id)!.dispatcher.context.masters.members.advertiseDrained();
  }

  /** Opens a connection of the application with this library name. */
  open(id: string, library: string): FakeClient {
    const { dispatcher, serverContext } = this.#servers.get(id)!;
    const client = new FakeClient(dispatcher, serverContext);
    client.ask(`client setinfo lib-name ${library}`);
    return client;
  }

  close(id: string, client: FakeClient): void {
    const { open } = this.#servers.get(id)!.serverContext;
    client.session.end();
    if (open.includes(client.session)) open.splice(open.indexOf(client.session), 1);
  }

  /** Opens a connection that sends SUBSCRIBE or PSUBSCRIBE. */
  subscribe(id: string, library: string, command: string): FakeClient {
    const client = this.open(id, library);
    client.ask(command);
    this.run(SENTINEL_TICK_MS);
    client.messages.length = 0;
    return client;
  }

  /** Sends a command at several nodes at the same time, each over a new connection, and returns the replies. */
  askAll(ids: readonly string[], library: string, command: string): string[] {
    const clients = ids.map((id) => this.open(id, library));
    const answers = clients.map((client) => client.send(command.split(' ')));
    for (let waited = 0; answers.some(({ pending }) => pending); waited += SENTINEL_TICK_MS) {
      assert.ok(waited < 5000, `${command} is answered`);
      this.run(SENTINEL_TICK_MS);
    }
    for (const [at, client] of clients.entries()) this.close(ids[at]!, client);
    return answers.map(({ reply }) => showReply(reply));
  }

  /** Returns the id of the master that each node names. */
  mastersAt(ids: readonly string[], library: string): (string | undefined)[] {
    const replies = this.askAll(ids, library, `sentinel get-master-addr-by-name ${this.masterName}`);
    return replies.map((reply) => idOfPort(reply.split('|').at(-2)));
  }

  masterAt(id: string, library: string): string {
    const [master] = this.mastersAt([id], library);
    assert.ok(master !== undefined, `${id} names a master`);
    return master;
  }
}

function idOfPort(port: string | undefined): string | undefined {
  return /^\d+$/.test(port ?? '') ? `n${Number(port) - 6370}` : undefined;
}

/** Removes the messages of a subscriber, and returns the new master of each `+switch-master`. */
export function switchesOf(subscriber: FakeClient): (string | undefined)[] {
  const switches = subscriber.messages.splice(0).filter((message) => message.includes('|+switch-master|'));
  return switches.map((message) => idOfPort(message.split('|').at(-2)!.split(' ').at(-1)));
}
