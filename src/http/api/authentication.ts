/**
 * Authenticates HTTP requests by their `Authorization` header.
 *
 * `Bearer` carries the default user's password, and `Basic` a user name and password. An empty name or a
 * missing header means the default user. If the default user needs no password, an unknown user name is
 * ignored, because proxies forward the credentials that they received themselves. Names and passwords are compared as
 * bytes, which are UTF-8 for those of the configuration and of Redis clients.
 *
 * Passwords are checked through the login throttle. A connection that repeats the credentials it has logged
 * in with bypasses it.
 *
 * A caller that protected mode refuses (`src/users/protected-mode.ts`) has no login, whatever its credentials. Nor has any caller
 * while the node lacks the cluster state, and so knows no users.
 */

import type { Socket } from 'node:net';
import type { FastifyRequest, HookHandlerDoneFunction } from 'fastify';
import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { Requester } from '../../commands/table/command.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { Account, DEFAULT_USER, OWNER } from '../../users/account.ts';
import { isDeniedByProtectedMode, PROTECTED_MODE_ADVICE } from '../../users/protected-mode.ts';
import { notDone, Problem } from './problem.ts';
import { accessOf } from './route-access.ts';
import { type AccessContext, UserNode } from './user-node.ts';

interface Credentials {
  readonly name: ByteString;
  readonly password: Uint8Array;
}

function credentialsOf(authorization: string, users: AccessContext['users']): Credentials | undefined {
  const [, scheme = '', credentials = ''] = /^(\w+) +(.+)$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === 'bearer') {
    return { name: DEFAULT_USER, password: Buffer.from(credentials, 'latin1') };
  }
  if (scheme.toLowerCase() !== 'basic') return undefined;
  const pair = Buffer.from(credentials, 'base64');
  const colon = pair.indexOf(0x3a);
  if (colon < 0) return undefined;
  // `Basic` cannot carry a colon in a name, so clients send it as `%3A`.
  const sent = byteString(pair.subarray(0, colon));
  const name = users.find(sent) === undefined ? sent.replaceAll('%3A', ':') : sent;
  return { name: name === '' ? DEFAULT_USER : name, password: pair.subarray(colon + 1) };
}

/**
 * The account of an unauthenticated request. It has no permissions, so it can only read public data such as
 * the topology.
 */
const anonymous = new Account('');
anonymous.markDeleted();

/** Undefined for missing or wrong credentials; `throttled` if they were not checked. */
type Login = Account | undefined | 'throttled';

export interface AdmissionOptions {
  /** The setting of that name. Defaults to true. */
  readonly protectedMode?: boolean;
  /** Returns true if the caller has presented a peer certificate of the cluster. Protected mode admits it. */
  readonly isFromPeer?: (socket: Socket) => boolean;
}

export class Authenticator {
  readonly #node: NodeApi;
  readonly #access: AccessContext | undefined;
  readonly #admission: AdmissionOptions;
  /** The `Authorization` header of each connection's last successful login. */
  readonly #accepted: WeakMap<Socket, string> = new WeakMap();
  /** The last membership change that was started by a request to this node. */
  lastChange: { readonly id: number; readonly requester: Requester } | undefined = undefined;

  /** @param access if undefined, access control is disabled */
  constructor(node: NodeApi, access: AccessContext | undefined, admission: AdmissionOptions = {}) {
    this.#admission = admission;
    this.#node = node;
    this.#access = access;
  }

  /** The node's size limit for a key and its value, from which routes derive their body limits. */
  get pairBytesMax(): number {
    return this.#node.pairBytesMax;
  }

  /** True if every user needs a password. */
  get requiresPassword(): boolean {
    return this.#access?.users.default.isOpen === false;
  }

  /** Checks that the node serves the caller at all, before its credentials matter. @throws Problem `unavailable`, `protected-mode` */
  #admit(request: FastifyRequest): void {
    const refusal = this.#refusalOf(request);
    if (refusal !== undefined) throw refusal;
  }

  #refusalOf({ socket }: FastifyRequest): Problem | undefined {
    const { hasState, waitsFor } = this.#node.cluster;
    if (!hasState) {
      const waiting = waitsFor.length === 0 ? '' : `, and waits for ${waitsFor.join(', ')}`;
      return notDone('unavailable', `this node has yet to get the cluster's users and policies${waiting}`);
    }
    const { protectedMode = true, isFromPeer } = this.#admission;
    if (this.#access === undefined || !protectedMode || isFromPeer?.(socket) === true) return undefined;
    if (!isDeniedByProtectedMode(this.#access.users.default, socket.remoteAddress)) return undefined;
    return notDone('protected-mode', PROTECTED_MODE_ADVICE);
  }

  /**
   * Authenticates a request. This may take seconds after failed logins from the same address.
   * @throws Problem `unauthorized`, `overloaded`, or that of `#admit`
   */
  #authenticate(request: FastifyRequest): UserNode | Promise<UserNode> {
    this.#admit(request);
    const login = this.#accountOf(request, 'submit');
    if (!(login instanceof Promise)) return this.#logIn(request, login);
    return login.then((account) => {
      // The default user may have lost its password while the login waited.
      this.#admit(request);
      return this.#logIn(request, account);
    });
  }

  /**
   * The `onRequest` hook that enforces the declaration of every route. It is synchronous, unless the login waits for the throttle.
   * @throws Problem
   */
  enforce(request: FastifyRequest, done: HookHandlerDoneFunction): void {
    const { login, commands, isServed } = accessOf(request);
    if (isServed?.() === false) throw notDone('no-such-page', 'there is no such page; see /openapi.json');
    if (login === 'admission') this.#admit(request);
    const user = login === 'required' ? this.#authenticate(request) : undefined;
    if (user instanceof Promise) user.then((node) => node.admit(commands)).then(() => done(), done);
    else {
      user?.admit(commands);
      done();
    }
  }

  #logIn(request: FastifyRequest, account: Login): UserNode {
    if (account === 'throttled') {
      const detail =
        'too many failed logins from this address; the password was not checked and nothing was done';
      throw new Problem('overloaded', detail, 'fail');
    }
    if (account === undefined) {
      const detail =
        'send the password of the cluster as Authorization: Bearer, or that of a user as Basic; nothing was done';
      throw new Problem('unauthorized', detail, 'none', { 'www-authenticate': 'Bearer realm="dure"' });
    }
    request.userNode = this.#nodeOf(request, account);
    return request.userNode;
  }

  /**
   * Returns the caller's view of the node, for a route that needs no login. Without a valid login, the caller has no permissions.
   * Never waits for the throttle, because callers treat a delay as a node failure.
   */
  async identify(request: FastifyRequest): Promise<UserNode> {
    const login =
      this.#refusalOf(request) === undefined ? await this.#accountOf(request, 'tryNow') : undefined;
    return this.#nodeOf(request, login instanceof Account ? login : anonymous);
  }

  /** Returns true if the request has credentials that are wrong or could not be checked. */
  async hasBadCredentials(request: FastifyRequest): Promise<boolean> {
    if (request.headers.authorization === undefined) return false;
    return !((await this.#accountOf(request, 'submit')) instanceof Account);
  }

  /** Returns the node restricted to the permissions of the request's user. */
  nodeFor(request: FastifyRequest): UserNode {
    return request.userNode ?? this.#nodeOf(request, anonymous);
  }

  #nodeOf({ socket }: FastifyRequest, account: Account): UserNode {
    const address = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    return new UserNode(this.#node, { account, address }, this.#access);
  }

  /** @param mode `submit` may wait for the throttle; `tryNow` does not */
  #accountOf({ headers, socket }: FastifyRequest, mode: 'submit' | 'tryNow'): Login | Promise<Login> {
    if (this.#access === undefined) return OWNER;
    const { users } = this.#access;
    const { authorization = '' } = headers;
    const credentials = authorization === '' ? undefined : credentialsOf(authorization, users);
    const isKnownUser = credentials !== undefined && users.find(credentials.name) !== undefined;
    if (!isKnownUser && users.default.isOpen) return users.default;
    if (credentials === undefined) return undefined;
    if (this.#accepted.get(socket) === authorization)
      return this.#checkPassword(socket, authorization, credentials);
    return new Promise((resolve) => {
      const isAccepted = users.throttle[mode]({
        host: socket.remoteAddress ?? '',
        digest: () => users.digestOf([bytesOf(credentials.name), credentials.password]),
        check: (failed) => {
          const login = socket.destroyed
            ? 'throttled'
            : this.#checkPassword(socket, authorization, credentials);
          if (login === undefined) failed();
          resolve(login);
        },
      });
      if (!isAccepted) resolve('throttled');
    });
  }

  #checkPassword(
    socket: Socket,
    authorization: string,
    { name, password }: Credentials,
  ): Account | undefined {
    const { users, scripts } = this.#access!;
    const account = users.authenticate(name, password);
    if (account !== undefined) {
      this.#accepted.set(socket, authorization);
      return account;
    }
    if (this.#accepted.get(socket) === authorization) this.#accepted.delete(socket);
    const client = `addr=${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    const denial = { reason: 'auth', object: 'AUTH', context: 'toplevel', database: 0 } as const;
    scripts.denials.record({ ...denial, user: name, client }, this.#node.wall());
    return undefined;
  }
}
