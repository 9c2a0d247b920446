/**
 * A pipelined RESP2 connection to Dure or Redis, for `dure backup`, `restore`, `import` and `export`.
 *
 * A timeout limits silence, not duration: it runs only for the oldest unanswered request, and restarts whenever bytes
 * arrive. So a long reply or a deep pipeline does not time out, and a frozen server does.
 */

import { once } from 'node:events';
import { connect, isIP, type Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { formatAddress } from '../base/address.ts';
import { ByteWriter } from '../base/bytes.ts';
import { describeCallError } from '../http/client/http-call.ts';
import { writeArrayHeader, writeBulk, writeBulkText } from '../resp/encoder.ts';
import { REPLY_LIMITS_DEFAULT, ReplyParser } from '../resp/reply-parser.ts';
import { ErrorReply, type RespValue } from '../resp/value.ts';
import { TransferError } from './errors.ts';

/** A string is sent as UTF-8, so convert a `ByteString` with `bytesOf`. */
export type Argument = string | number | Uint8Array;

export interface Endpoint {
  host: string;
  port: number;
  user?: string | undefined;
  password?: string | undefined;
  tls?: ConnectionOptions | undefined;
}

/** The connection was refused, was closed or timed out. The message begins with the server's address. */
export class ConnectionError extends Error {
  override readonly name = 'ConnectionError';
  /** False if the server cannot have received the command. */
  readonly wasSent: boolean;

  constructor(message: string, wasSent: boolean) {
    super(message);
    this.wasSent = wasSent;
  }
}

const connectTimeoutMsDefault = 10_000;
const replyTimeoutMsDefault = 30_000;
const timerMsMax = 2 ** 31 - 1;
const keepAliveMs = 15_000;
/** The reply to DUMP is one bulk string, which may exceed the 512 MiB limit of a Redis string. */
const replyBytesMax = 2 ** 31;
/** Upper bound on the encoding of an array header, or of a bulk string without its contents. */
const framingBytes = 16;

/** Opens a TCP or TLS connection without logging in. @throws ConnectionError */
export async function connectSocket(
  { host, port, tls }: Endpoint,
  timeoutMs: number = connectTimeoutMsDefault,
): Promise<Socket> {
  const signal = AbortSignal.timeout(timeoutMs);
  let socket: Socket | undefined;
  try {
    const name = isIP(host) === 0 ? { servername: host } : {};
    socket =
      tls === undefined
        ? connect({ host, port })
        : (await import('node:tls')).connect({ host, port, ...name, ...tls });
    // An error may arrive before the caller listens for it; the caller then sees the socket close.
    socket.on('error', () => {});
    await once(socket, tls === undefined ? 'connect' : 'secureConnect', { signal });
    return socket.setNoDelay(true).setKeepAlive(true, keepAliveMs);
  } catch (error) {
    socket?.destroy();
    const problem = describeCallError(signal.aborted ? signal.reason : error, timeoutMs);
    throw new ConnectionError(`${formatAddress(host, port)}: ${problem.trim()}`, false);
  }
}

/** The commands of one `pipeline` call. */
interface Request {
  readonly count: number;
  readonly timeoutMs: number;
  readonly replies: RespValue[];
  resolve(replies: RespValue[]): void;
  reject(error: ConnectionError): void;
}

/** An error reply resolves as an `ErrorReply`. A lost connection or a timeout rejects every unanswered call. */
export class RespConnection {
  /** `host:port`, for messages. */
  readonly address: string;

  readonly #socket: Socket;
  readonly #parser = new ReplyParser({ ...REPLY_LIMITS_DEFAULT, bulkBytesMax: replyBytesMax, replyBytesMax });
  readonly #pending: Request[] = [];
  /** Why the connection is closed; undefined while it is open. */
  #problem: string | undefined;
  #timer: NodeJS.Timeout | undefined;
  #activeAt = 0;

  /** Connects and logs in. @throws ConnectionError, or TransferError if the login is rejected */
  static async open(
    endpoint: Endpoint,
    timeoutMs: number = connectTimeoutMsDefault,
  ): Promise<RespConnection> {
    return await RespConnection.logIn(await connectSocket(endpoint, timeoutMs), endpoint, timeoutMs);
  }

  /** Runs one command on a connection of its own. It throws as `open` does. */
  static async callOnce(
    endpoint: Endpoint,
    args: readonly Argument[],
    timeoutMs?: number,
  ): Promise<RespValue> {
    const connection = await RespConnection.open(endpoint, timeoutMs);
    return await connection.call(args, timeoutMs).finally(() => connection.close());
  }

  /** Like `open`, for a socket that is already connected. */
  static async logIn(socket: Socket, endpoint: Endpoint, timeoutMs: number): Promise<RespConnection> {
    const { host, port, user = '', password } = endpoint;
    const connection = new RespConnection(socket, formatAddress(host, port));
    if (user === '' && password === undefined) return connection;
    const credentials = user === '' ? [password ?? ''] : [user, password ?? ''];
    const reply = await connection.call(['AUTH', ...credentials], timeoutMs).catch((error: Error) => {
      throw new ConnectionError(error.message, false);
    });
    if (!(reply instanceof ErrorReply)) return connection;
    // A server without a password rejects AUTH, but serves the connection.
    if (/without any password configured|no password is set/.test(reply.message)) return connection;
    connection.close();
    // The reply to an unknown command quotes its arguments.
    const reason = reply.message.startsWith('unknown command') ? 'it has no AUTH command' : reply.text;
    if (reply.code === 'TRYAGAIN' || reply.message.startsWith('max number of clients')) {
      throw new ConnectionError(`${connection.address}: ${reason}`, false);
    }
    throw new TransferError(
      `${connection.address} rejected the login of user "${user || 'default'}": ${reason}`,
    );
  }

  private constructor(socket: Socket, address: string) {
    this.address = address;
    this.#socket = socket.setNoDelay(true).setKeepAlive(true, keepAliveMs);
    socket.on('data', (chunk: Buffer) => this.#receive(chunk));
    socket.on('error', (error) => this.#fail(describeCallError(error).trim()));
    socket.on('close', () => this.#fail('the connection was closed'));
    if (socket.destroyed) this.#fail('the connection was closed');
  }

  get isOpen(): boolean {
    return this.#problem === undefined;
  }

  async call(args: readonly Argument[], timeoutMs?: number): Promise<RespValue> {
    return (await this.pipeline([args], timeoutMs))[0] as RespValue;
  }

  /** Sends the commands in one write, before it returns. The arguments are copied, so their memory may be reused. */
  pipeline(
    commands: readonly (readonly Argument[])[],
    timeoutMs: number = replyTimeoutMsDefault,
  ): Promise<RespValue[]> {
    if (!this.isOpen) return Promise.reject(new ConnectionError(`${this.address}: ${this.#problem}`, false));
    if (commands.length === 0) return Promise.resolve([]);
    const bytes = encodeCommands(commands);
    return new Promise((resolve, reject) => {
      const request: Request = { count: commands.length, timeoutMs, replies: [], resolve, reject };
      if (this.#pending.push(request) === 1) this.#restartTimer();
      this.#socket.write(bytes, () => {
        if (this.#pending[0] === request) this.#activeAt = performance.now();
      });
    });
  }

  close(): void {
    this.#fail('the connection was closed');
  }

  #receive(chunk: Uint8Array): void {
    const oldest = this.#pending[0];
    this.#activeAt = performance.now();
    this.#parser.push(chunk);
    try {
      for (let reply = this.#parser.next(); reply !== undefined; reply = this.#parser.next()) {
        this.#deliver(reply);
      }
    } catch (error) {
      this.#fail(`the reply is not valid RESP (${(error as Error).message})`);
    }
    if (this.#pending[0] !== oldest) this.#restartTimer();
  }

  #deliver(reply: RespValue): void {
    const request = this.#pending[0];
    if (request === undefined) {
      // A server that refuses a connection sends the reason before it closes it.
      this.#fail(reply instanceof ErrorReply ? reply.text : 'it sent a reply without a command');
    } else if (request.replies.push(reply) === request.count) {
      this.#pending.shift();
      request.resolve(request.replies);
    }
  }

  #restartTimer(): void {
    this.#activeAt = performance.now();
    this.#checkTimeout();
  }

  #checkTimeout(): void {
    clearTimeout(this.#timer);
    const request = this.#pending[0];
    if (request === undefined) return;
    const leftMs = this.#activeAt + request.timeoutMs - performance.now();
    if (leftMs <= 0) {
      this.#fail(`no answer within ${request.timeoutMs / 1000} s`);
      return;
    }
    // If this process was stalled, a reply may be waiting: `setImmediate` lets the socket be read first.
    this.#timer = setTimeout(() => setImmediate(() => this.#checkTimeout()), Math.min(leftMs, timerMsMax));
  }

  #fail(problem: string): void {
    if (!this.isOpen) return;
    this.#problem = problem;
    clearTimeout(this.#timer);
    this.#socket.destroy();
    for (const { reject } of this.#pending.splice(0)) {
      reject(new ConnectionError(`${this.address}: ${problem}`, true));
    }
  }
}

/** Encodes commands into one buffer, which is sized in advance so that each argument is copied once. */
export function encodeCommands(commands: readonly (readonly Argument[])[]): Uint8Array {
  let capacity = 0;
  for (const args of commands) {
    capacity += framingBytes;
    for (const arg of args) capacity += framingBytes + (typeof arg === 'number' ? 24 : arg.length);
  }
  const writer = new ByteWriter(capacity);
  for (const args of commands) {
    writeArrayHeader(writer, args.length);
    for (const arg of args) {
      if (typeof arg === 'object') writeBulk(writer, arg);
      else writeBulkText(writer, String(arg));
    }
  }
  return writer.view();
}
