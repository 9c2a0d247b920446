/**
 * Reception: who sends a request, by its header `Authorization`.
 *
 * `Bearer` has the password of the default user, `Basic` a name and a password; without a name, or without the header, it is
 * the default user. Where that one needs no password a name that nobody has counts for nothing: proxies send those that they
 * were given themselves.
 *
 * Passwords are checked through the login throttle. A connection that repeats the credentials it has logged in with bypasses it.
 */

import type { Socket } from 'node:net';
import type { FastifyRequest } from 'fastify';
import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { Asker } from '../../commands/core/command.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { Account, DEFAULT_USER, OWNER } from '../../users/account.ts';
import { Problem } from './problem.ts';
import { type Commands, UserNode } from './user-node.ts';

interface Credentials {
  readonly name: ByteString;
  readonly password: Uint8Array;
}

function credentialsOf(authorization: string): Credentials | undefined {
  const [, scheme = '', credentials = ''] = /^(\w+) +(.+)$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === 'bearer') {
    return { name: DEFAULT_USER, password: Buffer.from(credentials, 'latin1') };
  }
  if (scheme.toLowerCase() !== 'basic') return undefined;
  const pair = Buffer.from(credentials, 'base64');
  const colon = pair.indexOf(0x3a);
  if (colon < 0) return undefined;
  const name = byteString(pair.subarray(0, colon));
  return { name: name === '' ? DEFAULT_USER : name, password: pair.subarray(colon + 1) };
}

/** Who has shown nothing: they may see who the members are. */
const stranger = new Account('');
stranger.end();

/** Undefined for missing or wrong credentials; `throttled` if they were not checked. */
type Login = Account | undefined | 'throttled';

export class Reception {
  readonly #node: NodeApi;
  readonly #commands: Commands | undefined;
  readonly #nodes: WeakMap<FastifyRequest, UserNode> = new WeakMap();
  /** The `Authorization` header with which each connection logged in last. */
  readonly #accepted: WeakMap<Socket, string> = new WeakMap();
  /** The last change of members that was begun by a request to this node. */
  lastChange: { readonly id: number; readonly asker: Asker } | undefined = undefined;

  /** @param commands left out where everybody may do everything */
  constructor(node: NodeApi, commands: Commands | undefined) {
    this.#node = node;
    this.#commands = commands;
  }

  /** Of the node: bodies of requests are limited by it. */
  get pairBytesMax(): number {
    return this.#node.pairBytesMax;
  }

  /** Nobody gets in without a password. */
  get isGuarded(): boolean {
    return this.#commands?.users.default.isOpen === false;
  }

  /** Lets a request in, which may take seconds after failed logins from its address. @throws Problem `unauthorized`, `overloaded` */
  async admit(request: FastifyRequest): Promise<UserNode> {
    const account = await this.#accountOf(request, 'submit');
    if (account === 'throttled') {
      const words =
        'too many failed logins from this address; the password was not checked and nothing was done';
      throw new Problem('overloaded', words, 'fail');
    }
    if (account === undefined) {
      const words =
        'send the password of the cluster as Authorization: Bearer, or that of a user as Basic; nothing was done';
      throw new Problem('unauthorized', words, 'none', { 'www-authenticate': 'Bearer realm="dure"' });
    }
    const node = this.#nodeOf(request, account);
    this.#nodes.set(request, node);
    return node;
  }

  /** For a route that needs no login: whether the caller is an administrator. It never waits, since callers take delay for a fault. */
  async isAdministrator(request: FastifyRequest): Promise<boolean> {
    const account = await this.#accountOf(request, 'tryNow');
    return account instanceof Account && this.#nodeOf(request, account).isAdministrator;
  }

  /** Whether the request has credentials, and they are wrong or could not be checked. */
  async isRefused(request: FastifyRequest): Promise<boolean> {
    if (request.headers.authorization === undefined) return false;
    return !((await this.#accountOf(request, 'submit')) instanceof Account);
  }

  /** The node as the user of a request may use it. */
  of(request: FastifyRequest): UserNode {
    return this.#nodes.get(request) ?? this.#nodeOf(request, stranger);
  }

  #nodeOf({ socket }: FastifyRequest, account: Account): UserNode {
    const address = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    return new UserNode(this.#node, { account, address }, this.#commands);
  }

  /** @param how whether the attempt may wait for the throttle */
  #accountOf({ headers, socket }: FastifyRequest, how: 'submit' | 'tryNow'): Login | Promise<Login> {
    if (this.#commands === undefined) return OWNER;
    const { users } = this.#commands;
    const { authorization = '' } = headers;
    const credentials = credentialsOf(authorization);
    const isNamed = credentials !== undefined && users.find(credentials.name) !== undefined;
    if (!isNamed && users.default.isOpen) return users.default;
    if (credentials === undefined) return undefined;
    if (this.#accepted.get(socket) === authorization)
      return this.#authenticate(socket, authorization, credentials);
    return new Promise((resolve) => {
      const isTaken = users.throttle[how]({
        host: socket.remoteAddress ?? '',
        digest: () => users.digestOf([bytesOf(credentials.name), credentials.password]),
        check: (failed) => {
          const login = socket.destroyed
            ? 'throttled'
            : this.#authenticate(socket, authorization, credentials);
          if (login === undefined) failed();
          resolve(login);
        },
      });
      if (!isTaken) resolve('throttled');
    });
  }

  #authenticate(socket: Socket, authorization: string, { name, password }: Credentials): Account | undefined {
    const { users, scripts } = this.#commands!;
    const account = users.authenticate(name, password);
    if (account !== undefined) {
      this.#accepted.set(socket, authorization);
      return account;
    }
    if (this.#accepted.get(socket) === authorization) this.#accepted.delete(socket);
    const client = `addr=${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    const denial = { reason: 'auth', object: 'AUTH', context: 'toplevel' } as const;
    scripts.denials.note({ ...denial, user: name, client }, this.#node.wall());
    return undefined;
  }
}
