/**
 * Redis connections to the nodes of a Dure cluster, which are discovered over HTTP.
 * `src/http/client/call-tls.ts` decides which connections use TLS, as it does for HTTP calls that carry a password.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { formatAddress } from '../base/address.ts';
import { secureConnection } from '../http/client/call-tls.ts';
import { describeCallError, type Login, probeTls } from '../http/client/http-call.ts';
import { ErrorReply, type RespValue } from '../resp/value.ts';
import { SLOT_COUNT } from '../ring/slots.ts';
import { type ClusterLayout, fetchLayout, type Member } from './cluster-layout.ts';
import { TransferError } from './errors.ts';
import { type Argument, ConnectionError, connectSocket, RespConnection } from './resp-connection.ts';

export interface Cluster extends Disposable {
  readonly name: string;
  /** See `ClusterLayout.id`. */
  readonly id: string | undefined;
  /** The ids of the members, whether live or not. */
  readonly nodes: readonly string[];
  /** The replication factor N. */
  readonly replicas: number;
  /** See `ClusterLayout.hasFeed`. */
  readonly hasFeed: boolean;
  /** The user that the connections are logged in as. */
  readonly user: string;
  /** Closes all connections. Later ones use this login. */
  logInAs(user: string, password: string): void;
  /** Returns false if a node accepts a client that does not log in. */
  needsLogin(): Promise<boolean>;
  /** Opens a private connection. @throws ConnectionError, or TransferError if the login is rejected */
  connect(node: string): Promise<RespConnection>;
  /**
   * Returns the node's shared connection, which must stay in database 0. It is reopened after a failure. If that fails, further
   * calls fail at once for a while.
   */
  connection(node: string): Promise<RespConnection>;
  /** Returns the slot's first replica that is believed live, or else another live node. */
  nodeOfSlot(slot: number): string;
  /** Rereads the members and slots, at most once a second. If no node answers, they stay as they were. */
  refresh(): Promise<void>;
  /**
   * Runs an idempotent command at any node. Connection errors and retryable replies are retried; other error replies are returned.
   *
   * @throws PermissionError on NOPERM, or TransferError if the retries do not succeed
   */
  call(args: readonly Argument[]): Promise<RespValue>;
  /**
   * Like `call`, for a pipeline in one database. All of it is repeated if one reply is retryable.
   * A database other than 0 needs the permission `+select`.
   */
  pipeline(commands: readonly (readonly Argument[])[], database?: number): Promise<RespValue[]>;
  /** Closes all connections, private ones included. */
  close(): void;
}

export class NoSeedAnswers extends TransferError {
  /** One for each seed. */
  readonly problems: readonly string[];

  constructor(problems: readonly string[]) {
    super(`no node answers: ${problems.join('; ')}`);
    this.problems = problems;
  }
}

class LoginRequired extends TransferError {
  constructor() {
    super('the cluster requires a password: pass its configuration with --config, or set DURE_PASSWORD');
  }
}

/** The user lacks a permission. */
export class PermissionError extends TransferError {
  constructor(denial: ErrorReply, user: string) {
    const command = /to run the '(.+)' command/.exec(denial.message)?.[1];
    // The transfer commands use several subcommands of these.
    const needed = command?.replace(/^(dure\.(?:load|snapshot|backup))\|.*/, '$1');
    const rule = needed === undefined ? '~*' : `+${needed}`;
    super(`${denial.message}. To grant it: ACL SETUSER ${user} ${rule}`);
  }
}

const retryableCodes: ReadonlySet<string> = new Set([
  'TRYAGAIN',
  'LOADING',
  'UNKNOWN',
  'MOVED',
  'ASK',
  'BUSY',
]);

/** Returns true if an idempotent command that got this reply may succeed later or at another node. */
export function isRetryable(reply: RespValue): boolean {
  return reply instanceof ErrorReply && retryableCodes.has(reply.code);
}

const connectTimeoutMs = 5000;
const openAttemptsMax = 3;
const callTimeoutMs = 10_000;
const retryForMs = 45_000;
const retryDelayMsMax = 1000;
const refreshIntervalMs = 1000;
/** How long a node is avoided after a failure. */
const downMs = 2000;

/**
 * Finds the cluster and checks the login.
 *
 * @param seeds HTTP addresses, as `host:port`
 * @throws NoSeedAnswers, or another TransferError
 */
export async function openCluster(seeds: readonly string[], login: Login | undefined): Promise<Cluster> {
  for (let attempt = 1; ; attempt++) {
    const startedAt = performance.now();
    try {
      const layout = await fetchLayout(seeds, login);
      if ('problems' in layout) throw new NoSeedAnswers(layout.problems);
      const cluster = new ClusterConnections(seeds, login, layout);
      await cluster.checkLogin();
      return cluster;
    } catch (error) {
      // Only a timeout is retried: busy nodes may answer the next attempt.
      if (attempt === openAttemptsMax || performance.now() - startedAt < connectTimeoutMs * 0.9) throw error;
    }
  }
}

class ClusterConnections implements Cluster {
  readonly #seeds: readonly string[];
  #login: Exclude<Login, string>;
  #layout: ClusterLayout;
  #refreshing: Promise<void> | undefined;
  #refreshedAt = performance.now();
  readonly #open = new Set<RespConnection>();
  /** By database and node. */
  readonly #shared = new Map<string, { opening: Promise<RespConnection>; opened?: RespConnection }>();
  /** The nodes that failed recently, each with the timer that removes it. */
  readonly #down = new Map<string, { error: ConnectionError; timer: NodeJS.Timeout }>();
  /** The node that answered the last `call`. */
  #preferred = '';
  #isClosed = false;

  constructor(seeds: readonly string[], login: Login | undefined, layout: ClusterLayout) {
    this.#seeds = seeds;
    this.#login = typeof login === 'object' ? login : { password: login };
    this.#layout = layout;
  }

  get name(): string {
    return this.#layout.name;
  }

  get id(): string | undefined {
    return this.#layout.id;
  }

  get nodes(): readonly string[] {
    return [...this.#layout.members.keys()];
  }

  get replicas(): number {
    return this.#layout.replicas;
  }

  get hasFeed(): boolean {
    return this.#layout.hasFeed;
  }

  get user(): string {
    return this.#login.user ?? 'default';
  }

  logInAs(user: string, password: string): void {
    this.#login = { ...this.#login, user, password };
    for (const connection of this.#open) connection.close();
  }

  async needsLogin(): Promise<boolean> {
    const { user, password, tls = {} } = this.#login;
    if (user === undefined && password === undefined) return false;
    try {
      await this.#atAnyNode(async (node) =>
        (await connectMember(this.#layout.members.get(node)!, { tls })).close(),
      );
      return false;
    } catch (error) {
      if (error instanceof LoginRequired) return true;
      throw error;
    }
  }

  /** @throws TransferError unless a node accepts a connection and the login */
  checkLogin(): Promise<void> {
    return this.#atAnyNode((node) => this.connection(node));
  }

  /** Tries the nodes in turn, until one can be reached. */
  async #atAnyNode(connect: (node: string) => Promise<unknown>): Promise<void> {
    let problems = '';
    for (const node of this.#candidates()) {
      try {
        await connect(node);
        this.#preferred = node;
        return;
      } catch (error) {
        if (!(error instanceof ConnectionError)) throw error;
        problems += `\n  ${error.message}`;
      }
    }
    throw new TransferError(`no node of cluster ${this.name} answers at its Redis port:${problems}`);
  }

  async connect(node: string): Promise<RespConnection> {
    const member = this.#layout.members.get(node);
    if (member === undefined) throw new ConnectionError(`${node} is not a member of the cluster`, false);
    try {
      const connection = await connectMember(member, this.#login);
      for (const each of this.#open) if (!each.isOpen) this.#open.delete(each);
      this.#open.add(connection);
      if (this.#isClosed) connection.close();
      return connection;
    } catch (error) {
      if (error instanceof ConnectionError) this.#markDown(node, error);
      throw error;
    }
  }

  connection(node: string, database = 0): Promise<RespConnection> {
    const name = `${database} ${node}`;
    const known = this.#shared.get(name);
    if (known !== undefined && known.opened?.isOpen !== false) return known.opening;
    const down = this.#down.get(node);
    if (down !== undefined) return Promise.reject(new ConnectionError(down.error.message, false));
    const opening = this.#connectTo(node, database);
    this.#shared.set(name, { opening });
    opening.then(
      (opened) => this.#shared.set(name, { opening, opened }),
      () => this.#shared.delete(name),
    );
    return opening;
  }

  async #connectTo(node: string, database: number): Promise<RespConnection> {
    const connection = await this.connect(node);
    if (database === 0) return connection;
    const reply = await connection.call(['SELECT', database], callTimeoutMs);
    if (!(reply instanceof ErrorReply)) return connection;
    connection.close();
    if (reply.code === 'NOPERM') throw new PermissionError(reply, this.user);
    if (isRetryable(reply)) throw new ConnectionError(`${connection.address}: ${reply.text}`, false);
    throw new TransferError(`cannot select database ${database}: ${reply.text}`);
  }

  #markDown(node: string, error: ConnectionError): void {
    clearTimeout(this.#down.get(node)?.timer);
    this.#down.set(node, { error, timer: setTimeout(() => this.#down.delete(node), downMs).unref() });
  }

  #isLive(node: string): boolean {
    return this.#layout.members.get(node)?.isLive === true && !this.#down.has(node);
  }

  /** Returns all members, those believed live first. */
  #candidates(): string[] {
    const rank = (node: string): number => (this.#isLive(node) ? 0 : 2) + (node === this.#preferred ? 0 : 1);
    return this.nodes.toSorted((a, b) => rank(a) - rank(b));
  }

  nodeOfSlot(slot: number): string {
    const { partitions } = this.#layout;
    for (const node of partitions[Math.floor((slot * partitions.length) / SLOT_COUNT)] ?? []) {
      if (this.#isLive(node)) return node;
    }
    // Any node can coordinate a request.
    const live = this.nodes.filter((node) => this.#isLive(node));
    const nodes = live.length > 0 ? live : this.nodes;
    return nodes[slot % nodes.length] ?? '';
  }

  refresh(): Promise<void> {
    if (!this.#isClosed && performance.now() - this.#refreshedAt >= refreshIntervalMs) {
      this.#refreshing ??= this.#readLayout().finally(() => {
        this.#refreshing = undefined;
        this.#refreshedAt = performance.now();
      });
    }
    return this.#refreshing ?? Promise.resolve();
  }

  async #readLayout(): Promise<void> {
    const known = this.#candidates().map((node) => this.#layout.members.get(node)!.httpAddress);
    // Two nodes are enough unless both have failed.
    for (const addresses of [known.slice(0, 2), [...new Set([...known.slice(2), ...this.#seeds])]]) {
      const layout = await fetchLayout(addresses, this.#login, this.#layout);
      if ('problems' in layout) continue;
      this.#layout = layout;
      return;
    }
  }

  async call(args: readonly Argument[]): Promise<RespValue> {
    return (await this.pipeline([args]))[0] as RespValue;
  }

  async pipeline(commands: readonly (readonly Argument[])[], database = 0): Promise<RespValue[]> {
    const deadline = performance.now() + retryForMs;
    const tried = new Set<string>();
    for (let delayMs = 20; ; delayMs = Math.min(2 * delayMs, retryDelayMsMax)) {
      const candidates = this.#candidates();
      if (candidates.every((node) => tried.has(node) || !this.#isLive(node))) tried.clear();
      const node = candidates.find((each) => !tried.has(each)) ?? '';
      tried.add(node);
      const result = await this.#attempt(node, commands, database);
      if (typeof result !== 'string') return result;
      if (this.#isClosed || performance.now() > deadline) {
        throw new TransferError(
          `${commands[0]?.[0]} kept failing for ${retryForMs / 1000} s (${result}). Check the cluster with "dure status"`,
        );
      }
      await Promise.all([sleep(delayMs), this.refresh()]);
    }
  }

  /** Returns the replies, or a description of a retryable failure. */
  async #attempt(
    node: string,
    commands: readonly (readonly Argument[])[],
    database: number,
  ): Promise<RespValue[] | string> {
    try {
      const replies = await (await this.connection(node, database)).pipeline(commands, callTimeoutMs);
      for (const reply of replies) {
        if (!(reply instanceof ErrorReply)) continue;
        if (reply.code === 'NOPERM') throw new PermissionError(reply, this.user);
        if (isRetryable(reply)) return `${node}: ${reply.text}`;
      }
      this.#preferred = node;
      return replies;
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      if (error.wasSent) this.#markDown(node, error);
      return error.message;
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#open) connection.close();
    this.#open.clear();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** @throws ConnectionError, or TransferError if the login is missing or rejected */
async function connectMember(
  { host, respPort: port, httpAddress }: Member,
  { user, password, tls = {} }: Exclude<Login, string>,
): Promise<RespConnection> {
  const address = formatAddress(host, port);
  const signal = AbortSignal.timeout(connectTimeoutMs);
  const probe = () => probeTls(httpAddress, signal);
  // The data counts as a secret even without a password: a node that requires TLS serves none in plain text.
  const secure = await secureConnection({ address, tls, hasSecret: true, probe, signal }).catch((error) => {
    const problem = describeCallError(signal.aborted ? signal.reason : error, connectTimeoutMs);
    throw new ConnectionError(`${address}: ${problem}`, false);
  });
  const socket = secure ?? (await connectSocket({ host, port }, connectTimeoutMs));
  const connection = await RespConnection.logIn(socket, { host, port, user, password }, connectTimeoutMs);
  if (password !== undefined) return connection;
  const reply = await connection.call(['PING'], connectTimeoutMs).catch((error: Error) => {
    throw new ConnectionError(error.message, false);
  });
  if (!(reply instanceof ErrorReply) || (reply.code !== 'NOAUTH' && reply.code !== 'DENIED'))
    return connection;
  connection.close();
  // DENIED is the refusal of protected mode, and has the remedy.
  throw reply.code === 'NOAUTH' ? new LoginRequired() : new TransferError(`${address}: ${reply.text}`);
}
