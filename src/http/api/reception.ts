/**
 * Reception: who sends a request, by its header `Authorization`.
 *
 * `Bearer` has the password of the default user, `Basic` a name and a password; without a name, or without the header, it is
 * the default user. Where that one needs no password a name that nobody has counts for nothing: proxies send those that they
 * were given themselves.
 */

import type { FastifyRequest } from 'fastify';
import { type ByteString, byteString } from '../../base/bytes.ts';
import type { Asker } from '../../commands/command.ts';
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

export class Reception {
  readonly #node: NodeApi;
  readonly #commands: Commands | undefined;
  readonly #nodes: WeakMap<FastifyRequest, UserNode> = new WeakMap();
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

  /** Lets a request in. @throws Problem `unauthorized` */
  admit(request: FastifyRequest): UserNode {
    const node = this.#nodeOf(request, this.#accountOf(request));
    this.#nodes.set(request, node);
    return node;
  }

  /** The node as the user of a request may use it. */
  of(request: FastifyRequest): UserNode {
    return this.#nodes.get(request) ?? this.#nodeOf(request, stranger);
  }

  #nodeOf({ socket }: FastifyRequest, account: Account): UserNode {
    const address = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    return new UserNode(this.#node, { account, address }, this.#commands);
  }

  #accountOf({ headers, socket }: FastifyRequest): Account {
    if (this.#commands === undefined) return OWNER;
    const { users, scripts } = this.#commands;
    const credentials = credentialsOf(headers.authorization ?? '');
    const isNamed = credentials !== undefined && users.find(credentials.name) !== undefined;
    if (!isNamed && users.default.isOpen) return users.default;
    const account = credentials && users.authenticate(credentials.name, credentials.password);
    if (account !== undefined) return account;
    if (credentials !== undefined) {
      const client = `addr=${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
      const denial = { reason: 'auth', object: 'AUTH', context: 'toplevel' } as const;
      scripts.denials.note({ ...denial, user: credentials.name, client }, this.#node.wall());
    }
    const words =
      'send the password of the cluster as Authorization: Bearer, or that of a user as Basic; nothing was done';
    throw new Problem('unauthorized', words, 'none', { 'www-authenticate': 'Bearer realm="dure"' });
  }
}
