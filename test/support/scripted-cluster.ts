/**
 * Fake RESP3 servers on loopback that share one map of values, for tests of the client.
 *
 * A script decides how a node responds to each command. By default it behaves like Dure, including request ids and siblings:
 * a blind `SET` of a key in `siblingKeys` adds a value, and a `SET` with a context replaces the values that the context covers.
 */

import { createServer, type Server, type Socket } from 'node:net';
import { ByteWriter, byteString, bytesOf } from '../../src/base/bytes.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { RequestParser } from '../../src/resp/parser.ts';
import { ErrorReply, MapReply, OK, PONG, type RespValue } from '../../src/resp/value.ts';

/**
 * A reply, or an action: reply as Dure would, close the connection, execute the command and then close the connection,
 * never reply, or reply after a delay.
 */
export type ScriptedReply =
  | RespValue
  | 'default'
  | 'close'
  | 'lose-reply'
  | 'silence'
  | { readonly afterMs: number; readonly reply?: RespValue };

/** The arguments of `DURE.ONCE`. */
export interface ScriptedId {
  /** The name and the time. */
  readonly request: string;
  readonly attempt: string;
}

/** @param words the command without its request id */
export type Script = (words: readonly string[], node: ScriptedNode, id?: ScriptedId) => ScriptedReply;

interface Version {
  readonly id: number;
  readonly bytes: Uint8Array;
}

/** The nodes, and their shared data. */
export class ScriptedCluster {
  readonly nodes: ScriptedNode[] = [];
  readonly values: Map<string, Version[]> = new Map();
  /** The keys whose blind writes create siblings. */
  readonly siblingKeys: Set<string> = new Set();
  /** The recorded replies, by `ScriptedId.request`. */
  readonly records: Map<string, RespValue> = new Map();
  /** The policy of all keys. */
  readonly policy: string;
  script: Script = () => 'default';
  /** Ranges of slots, and the indices of the nodes that serve them. */
  slots: { from: number; to: number; nodes: number[] }[];
  #id = 0;

  private constructor(count: number, policy: string) {
    this.policy = policy;
    const share = 16384 / count;
    this.slots = Array.from({ length: count }, (_, i) => ({
      from: Math.ceil(i * share),
      to: Math.ceil((i + 1) * share) - 1,
      nodes: [i],
    }));
  }

  static async start(count: number, policy = 'PC/EC'): Promise<ScriptedCluster> {
    const cluster = new ScriptedCluster(count, policy);
    for (let i = 0; i < count; i++) {
      const node = new ScriptedNode(cluster, i);
      cluster.nodes.push(node);
      await node.listen(0);
    }
    return cluster;
  }

  get addresses(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  /** Returns how many commands of this name all nodes have received. */
  count(name: string): number {
    return this.nodes.reduce(
      (sum, node) => sum + node.received.filter((words) => words[0] === name).length,
      0,
    );
  }

  set(key: string, bytes: Uint8Array, replaced: (version: Version) => boolean): void {
    const kept = (this.values.get(key) ?? []).filter((version) => !replaced(version));
    this.values.set(key, [...kept, { id: ++this.#id, bytes }]);
  }

  get lastId(): number {
    return this.#id;
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
  }
}

export class ScriptedNode {
  readonly index: number;
  port = 0;
  /** All commands so far, without their request ids. */
  readonly received: string[][] = [];
  /** The number of chunks read, which approximates the number of the client's socket writes. */
  chunks = 0;
  readonly #cluster: ScriptedCluster;
  readonly #sockets: Set<Socket> = new Set();
  #server: Server | undefined;

  constructor(cluster: ScriptedCluster, index: number) {
    this.#cluster = cluster;
    this.index = index;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  get connections(): number {
    return this.#sockets.size;
  }

  /** @param port 0 for any free port */
  listen(port: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const server = createServer((socket) => this.#serve(socket));
      this.#server = server;
      server.once('error', reject);
      server.listen({ port, host: '127.0.0.1' }, () => {
        this.port = (server.address() as { port: number }).port;
        resolve();
      });
    });
  }

  /** Closes all connections and stops listening, as a killed process does. */
  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    const server = this.#server;
    this.#server = undefined;
    if (server !== undefined) await new Promise<void>((resolve) => server.close(() => resolve()));
  }

  /** Sends a message to all connections. */
  push(message: RespValue): void {
    const writer = new ByteWriter(64);
    encodeReply(writer, message, 3);
    for (const socket of this.#sockets) socket.write(writer.view());
  }

  /** Closes all connections, but keeps listening. */
  dropConnections(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #serve(socket: Socket): void {
    this.#sockets.add(socket);
    socket.setNoDelay(true);
    socket.on('close', () => this.#sockets.delete(socket));
    socket.on('error', () => {});
    const parser = new RequestParser();
    let queue = Promise.resolve();
    socket.on('data', (chunk: Buffer) => {
      this.chunks += 1;
      parser.push(chunk);
      for (let args = parser.next(); args !== undefined; args = parser.next()) {
        const [prefix, name, time, attempt] = args.slice(0, 4).map((arg) => byteString(arg));
        const id = prefix === 'DURE.ONCE' ? { request: `${name} ${time}`, attempt: attempt! } : undefined;
        const copies = args.slice(id === undefined ? 0 : 4).map((arg) => arg.slice());
        const words = copies.map((arg) => byteString(arg));
        this.received.push(words);
        const answer = this.#cluster.script(words, this, id);
        // Replies keep their order, even if some are delayed.
        queue = queue.then(() => this.#answer(socket, answer, () => this.#once(id, words, copies)));
      }
    });
  }

  async #answer(socket: Socket, answer: ScriptedReply, execute: () => RespValue): Promise<void> {
    // The client would take a later reply, such as a slot map, for this one.
    if (answer === 'silence') await new Promise(() => {});
    if (answer === 'lose-reply') execute();
    if (answer === 'close' || answer === 'lose-reply') {
      socket.destroy();
      return;
    }
    let reply = answer as RespValue;
    if (answer !== null && typeof answer === 'object' && 'afterMs' in answer) {
      await new Promise((resolve) => setTimeout(resolve, answer.afterMs));
      reply = answer.reply ?? execute();
    } else if (answer === 'default') reply = execute();
    const writer = new ByteWriter();
    encodeReply(writer, reply, 3);
    socket.write(writer.take());
  }

  #once(id: ScriptedId | undefined, words: string[], args: readonly Uint8Array[]): RespValue {
    if (id === undefined) return this.#default(words, args);
    const { records } = this.#cluster;
    if (!records.has(id.request)) records.set(id.request, this.#default(words, args));
    return records.get(id.request)!;
  }

  #default(words: string[], args: readonly Uint8Array[]): RespValue {
    if (words[0] === 'DURE.WITH') {
      const at = words.indexOf('DO') + 1;
      return this.#default(words.slice(at), args.slice(at));
    }
    const key = words[1] ?? '';
    const versions = this.#cluster.values.get(key) ?? [];
    switch (words[0]) {
      case 'HELLO':
        return new MapReply([['proto', 3]]);
      case 'PING':
        return PONG;
      case 'DURE.CONSISTENCY':
        return OK;
      case 'DURE.POLICY':
        return [
          new MapReply([
            ['prefix', ''],
            ['policy', this.#cluster.policy],
          ]),
        ];
      case 'CLUSTER':
        return this.#cluster.slots.map(({ from, to, nodes }) => [
          from,
          to,
          ...nodes.map((index) => ['127.0.0.1', this.#cluster.nodes[index]!.port, 'id', []]),
        ]);
      case 'GET':
        if (versions.length > 1) return new ErrorReply('SIBLINGS', `the key has ${versions.length} siblings`);
        return versions[0]?.bytes ?? null;
      case 'DURE.GET':
        return new MapReply([
          ['context', bytesOf(String(this.#cluster.lastId))],
          ['values', versions.map(({ bytes }) => bytes)],
        ]);
      case 'SET':
      case 'DURE.SET': {
        const seen =
          words[3] === 'CONTEXT' ? Number(words[4]) : this.#cluster.siblingKeys.has(key) ? 0 : Infinity;
        this.#cluster.set(key, args[2]!, ({ id }) => id <= seen);
        return OK;
      }
      case 'DEL':
      case 'DURE.DEL':
        this.#cluster.values.delete(key);
        return versions.length > 0 ? 1 : 0;
      case 'SCAN':
        return this.#scan(words);
      default:
        return new ErrorReply('ERR', `unknown command '${words[0]}'`);
    }
  }

  /** Returns `COUNT` keys at a time. The pattern must be an escaped prefix followed by `*`. */
  #scan(words: string[]): RespValue {
    const prefix = words[3]!.slice(0, -1).replace(/\\(.)/g, '$1');
    const from = Number(words[1]);
    const to = from + Number(words[5]);
    const keys = [...this.#cluster.values.keys()];
    const found = keys.slice(from, to).filter((key) => key.startsWith(prefix));
    return [to >= keys.length ? '0' : String(to), found.map((key) => bytesOf(key))];
  }
}
