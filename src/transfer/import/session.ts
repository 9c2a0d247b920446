/**
 * Sends idempotent commands to one server, Redis or Dure, and retries them after lost connections and retryable replies.
 * Each database has its own connection, so that a command can never run in the wrong one after a failed SELECT.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { TransferError } from '../errors.ts';
import { listOf, textOf } from '../replies.ts';
import { type Argument, ConnectionError, type RespConnection } from '../resp-connection.ts';

export type Request = readonly Argument[];

/** The COUNT of a SCAN. */
const scanKeys = 1000;
const retryForMs = 60_000;
/** DUMP of a large collection takes seconds. */
const replyTimeoutMs = 120_000;
const retryableCodes: readonly string[] = [
  'TRYAGAIN',
  'UNKNOWN',
  'LOADING',
  'BUSY',
  'CLUSTERDOWN',
  'MASTERDOWN',
];

export function isRedirect({ code }: ErrorReply): boolean {
  return code === 'MOVED' || code === 'ASK';
}

/** An error reply that retrying does not cure. */
export class CommandRefused extends TransferError {
  readonly reply: ErrorReply;

  constructor(server: string, request: Request, reply: ErrorReply) {
    const hint = isRedirect(reply)
      ? '. Its slots are moving; wait until the resharding or failover is over'
      : '';
    super(`${server} refused ${request[0]}: ${reply.text}${hint}`);
    this.reply = reply;
  }
}

export class Session {
  /** Names the server in messages. */
  name: string;
  readonly #open: (attempt: number) => Promise<RespConnection>;
  readonly #reconnectCodes: readonly string[];
  readonly #connections: Map<number, Promise<RespConnection>> = new Map();
  #isClosed = false;

  /** @param reconnectCodes error codes that are retried on a new connection */
  constructor(
    name: string,
    open: (attempt: number) => Promise<RespConnection>,
    reconnectCodes: readonly string[] = [],
  ) {
    this.name = name;
    this.#open = open;
    this.#reconnectCodes = reconnectCodes;
  }

  /**
   * Returns the replies, among them errors that are not retryable.
   * @param unanswered makes it throw this error instead of repeating requests that the server may still execute
   */
  async attempt(database: number, requests: readonly Request[], unanswered?: Error): Promise<RespValue[]> {
    if (requests.length === 0) return [];
    const isTransaction = requests[0]![0] === 'MULTI';
    const replies: RespValue[] = new Array(requests.length);
    let pending = requests.map((_, at) => at);
    let deadline = 0;
    for (let attempt = 0; ; attempt++) {
      if (this.#isClosed) throw new TransferError(`the connection to ${this.name} was closed`);
      const before = pending.length;
      const connection = this.#connections.getOrInsertComputed(database, () =>
        this.#select(database, attempt),
      );
      let problem = '';
      let open: RespConnection | undefined;
      try {
        open = await connection;
        const sent = pending.map((at) => requests[at]!);
        const received = await open.pipeline(sent, replyTimeoutMs);
        const failed = pending.filter((at, index) => {
          const reply = received[index]!;
          replies[at] = reply;
          if (!(reply instanceof ErrorReply && this.#isRetryable(reply))) return false;
          if (this.#reconnectCodes.includes(reply.code)) this.#drop(database, connection);
          problem = reply.text;
          return true;
        });
        if (failed.length === 0) return replies;
        if (!isTransaction) pending = failed;
      } catch (error) {
        this.#drop(database, connection);
        const isRetryable = error instanceof CommandRefused && this.#isRetryable(error.reply);
        if (!(error instanceof ConnectionError || isRetryable)) throw error;
        if (unanswered && open && error instanceof ConnectionError && error.wasSent) throw unanswered;
        problem = error.message;
      }
      if (attempt === 0 || pending.length < before) deadline = performance.now() + retryForMs;
      if (performance.now() > deadline)
        throw new TransferError(`${this.name} failed for a minute: ${problem}`);
      await delay(Math.min(50 * 2 ** attempt, 2000));
    }
  }

  /** @throws CommandRefused for the first error reply */
  async run(database: number, requests: readonly Request[]): Promise<RespValue[]> {
    const replies = await this.attempt(database, requests);
    const at = replies.findIndex((reply) => reply instanceof ErrorReply);
    if (at >= 0) throw new CommandRefused(this.name, requests[at]!, replies[at] as ErrorReply);
    return replies;
  }

  /** @throws CommandRefused */
  async call(database: number, request: Request): Promise<RespValue> {
    return (await this.run(database, [request]))[0]!;
  }

  /** Yields the keys of a database in pages. A key may occur more than once. */
  async *scan(database: number): AsyncGenerator<ByteString[]> {
    let cursor = '0';
    do {
      const [next, keys] = listOf(await this.call(database, ['SCAN', cursor, 'COUNT', scanKeys]));
      cursor = textOf(next);
      yield listOf(keys).map(textOf);
    } while (cursor !== '0');
  }

  /** Closes the connection to a database until it is needed again. */
  release(database: number): void {
    const connection = this.#connections.get(database);
    if (connection !== undefined) this.#drop(database, connection);
  }

  /** Closes all connections. Requests in flight are repeated on new ones. */
  reconnect(): void {
    for (const [database, connection] of this.#connections) this.#drop(database, connection);
  }

  close(): void {
    this.#isClosed = true;
    this.reconnect();
  }

  #isRetryable({ code }: ErrorReply): boolean {
    return retryableCodes.includes(code) || this.#reconnectCodes.includes(code);
  }

  async #select(database: number, attempt: number): Promise<RespConnection> {
    const connection = await this.#open(attempt);
    const reply = database === 0 ? null : await connection.call(['SELECT', database]);
    if (!(reply instanceof ErrorReply)) return connection;
    connection.close();
    throw new CommandRefused(this.name, ['SELECT'], reply);
  }

  #drop(database: number, connection: Promise<RespConnection>): void {
    if (this.#connections.get(database) === connection) this.#connections.delete(database);
    connection.then(
      (open) => open.close(),
      () => {},
    );
  }
}

/** The source or Dure, as a set of servers. */
export interface Side {
  sessionOf(database: number, key: ByteString): Session;
}

/** Calls `ask` once for each server with its share of the keys, and returns the results in the order of `keys`. */
export async function askByServer<T>(
  side: Side,
  database: number,
  keys: readonly ByteString[],
  ask: (session: Session, keys: readonly ByteString[]) => Promise<readonly T[]>,
): Promise<T[]> {
  const results: T[] = new Array(keys.length);
  const bySession = Map.groupBy([...keys.keys()], (at) => side.sessionOf(database, keys[at]!));
  await Promise.all(
    [...bySession].map(async ([session, indexes]) => {
      const answers = await ask(
        session,
        indexes.map((at) => keys[at]!),
      );
      for (const [index, at] of indexes.entries()) results[at] = answers[index]!;
    }),
  );
  return results;
}

/** Returns for each key 1 if it exists, and otherwise 0. */
export function existenceOf(side: Side, database: number, keys: readonly ByteString[]): Promise<RespValue[]> {
  return askByServer(side, database, keys, (session, own) =>
    session.run(
      database,
      own.map((key) => ['EXISTS', bytesOf(key)]),
    ),
  );
}
