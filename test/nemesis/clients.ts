/**
 * The clients of the chaos test: ioredis with one connection to a node, ioredis as a cluster client, and a raw RESP
 * socket. None of them retries a request that may have been applied, because a history with hidden retries cannot be
 * checked.
 *
 * Each outcome is `ok`, `fail` (certainly not applied) or `unknown` (guarantee P2).
 */

import { connect, type Socket } from 'node:net';
import { Cluster, Redis } from 'ioredis';
import { utf8Text } from '../../src/base/bytes.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { ErrorReply, type RespValue, SimpleString } from '../../src/resp/value.ts';

export interface Answer {
  readonly outcome: 'ok' | 'fail' | 'unknown';
  /** The first word of the error, or what happened to the connection. Empty if the outcome is `ok`. */
  readonly code: string;
  readonly value: string | number | null;
}

export interface Client {
  readonly name: string;
  /** The index of its node; undefined for a cluster client. */
  readonly node: number | undefined;
  isUp(): boolean;
  /** Sends a command. `done` is called at most once, and never if the node stays silent. */
  send(words: readonly string[], done: (answer: Answer) => void): void;
  close(): void;
}

const loopback = '127.0.0.1';
const redialMs = 100;
const connectTimeoutMs = 1000;
/** The interval at which a cluster client refreshes its slot map, even without a redirection. */
const refreshMs = 2000;

/** The errors of ioredis for a command that it did not send. */
const notSent = /enableOfflineQueue options is false|Cluster isn't ready|None of startup nodes/;

function answerOfError(error: Error): Answer {
  const word = /^[A-Z]+/.exec(error.message)?.[0] ?? error.name;
  if (error.name === 'ReplyError') {
    return { outcome: word === 'UNKNOWN' ? 'unknown' : 'fail', code: word, value: null };
  }
  if (notSent.test(error.message)) return { outcome: 'fail', code: 'not-sent', value: null };
  // A cluster client has exhausted its retries after TRYAGAIN, so nothing was applied.
  if (/Last error: ReplyError: TRYAGAIN/.test(error.message)) {
    return { outcome: 'fail', code: 'TRYAGAIN', value: null };
  }
  return { outcome: 'unknown', code: 'connection-lost', value: null };
}

class IoredisClient implements Client {
  readonly name: string;
  readonly node: number | undefined;
  readonly #client: Redis | Cluster;
  readonly #refresh: ReturnType<typeof setInterval> | undefined;

  constructor(name: string, node: number | undefined, client: Redis | Cluster) {
    this.name = name;
    this.node = node;
    this.#client = client;
    client.on('error', () => {});
    // The option `slotsRefreshInterval` of ioredis 6.0 does the same, but a client that is closed during a refresh
    // continues it forever, and keeps its process alive.
    if (client instanceof Cluster) this.#refresh = setInterval(() => client.refreshSlotsCache(), refreshMs);
  }

  isUp(): boolean {
    return this.#client.status === 'ready';
  }

  send(words: readonly string[], done: (answer: Answer) => void): void {
    const [command, ...args] = words;
    this.#client.call(command!, ...args).then(
      (value) => done({ outcome: 'ok', code: '', value: value as string | number | null }),
      (error: Error) => done(answerOfError(error)),
    );
  }

  close(): void {
    clearInterval(this.#refresh);
    this.#client.disconnect();
  }
}

const ioredisOptions = {
  maxRetriesPerRequest: 0,
  autoResendUnfulfilledCommands: false,
  enableOfflineQueue: false,
  connectTimeout: connectTimeoutMs,
} as const;

/** Returns an ioredis client with one connection to one node. */
function plainClient(node: number, port: number): Client {
  const options = { ...ioredisOptions, host: loopback, port, retryStrategy: () => redialMs };
  return new IoredisClient(`ioredis n${node + 1}`, node, new Redis(options));
}

/** Returns an ioredis cluster client, which chooses the node by the key. */
function clusterClient(ports: readonly number[]): Client {
  const cluster = new Cluster(
    ports.map((port) => ({ host: loopback, port })),
    {
      redisOptions: ioredisOptions,
      // Without the queue, a command for a node that has just joined, and is not connected yet, fails with "Connection is
      // closed." That looks like a lost connection, although nothing was sent. With the queue, the command waits and is
      // sent once.
      enableOfflineQueue: true,
      clusterRetryStrategy: () => redialMs,
      // Otherwise, after a lost connection, it would resend a command that may have been applied.
      retryDelayOnFailover: 0,
      retryDelayOnTryAgain: 50,
      slotsRefreshTimeout: connectTimeoutMs,
    },
  );
  return new IoredisClient('ioredis cluster', undefined, cluster);
}

/** A raw RESP connection with pipelining. */
export class SocketClient implements Client {
  readonly name: string;
  readonly node: number;
  readonly #port: number;
  #socket: Socket | undefined = undefined;
  #isUp = false;
  #isClosed = false;
  #waiting: ((answer: Answer) => void)[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined = undefined;

  constructor(node: number, port: number) {
    this.name = `socket n${node + 1}`;
    this.node = node;
    this.#port = port;
    this.#dial();
  }

  isUp(): boolean {
    return this.#isUp;
  }

  send(words: readonly string[], done: (answer: Answer) => void): void {
    if (!this.#isUp || this.#socket === undefined) {
      done({ outcome: 'fail', code: 'not-sent', value: null });
      return;
    }
    this.#waiting.push(done);
    const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
    this.#socket.write(`*${words.length}\r\n${parts.join('')}`);
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#socket?.destroy();
  }

  #dial(): void {
    const socket = connect({ host: loopback, port: this.#port, noDelay: true });
    const parser = new ReplyParser();
    this.#socket = socket;
    socket.on('connect', () => {
      this.#isUp = true;
    });
    socket.on('error', () => {});
    socket.on('data', (chunk: Buffer) => {
      parser.push(chunk);
      for (let reply = parser.next(); reply !== undefined; reply = parser.next()) {
        this.#waiting.shift()?.(answerOfReply(reply));
      }
    });
    socket.on('close', () => {
      this.#isUp = false;
      const lost = this.#waiting;
      this.#waiting = [];
      for (const done of lost) done({ outcome: 'unknown', code: 'connection-lost', value: null });
      if (!this.#isClosed) this.#timer = setTimeout(() => this.#dial(), redialMs);
    });
  }
}

function answerOfReply(reply: RespValue): Answer {
  if (reply instanceof ErrorReply) {
    return { outcome: reply.code === 'UNKNOWN' ? 'unknown' : 'fail', code: reply.code, value: null };
  }
  let value: Answer['value'] = null;
  if (typeof reply === 'number') value = reply;
  else if (typeof reply === 'bigint') value = Number(reply);
  else if (reply instanceof Uint8Array) value = utf8Text(reply);
  else if (reply instanceof SimpleString) value = reply.text;
  return { outcome: 'ok', code: '', value };
}

/** Returns an ioredis client for each node, followed by a `SocketClient` for each node. */
export function nodeClients(ports: readonly number[]): Client[] {
  return [
    ...ports.map((port, node) => plainClient(node, port)),
    ...ports.map((port, node) => new SocketClient(node, port)),
  ];
}

/** Returns `nodeClients`, followed by a cluster client. */
export function openClients(ports: readonly number[]): Client[] {
  return [...nodeClients(ports), clusterClient(ports)];
}
