/**
 * Each route declares who may call it, and `Authenticator.enforce` checks that before the body is read. No handler checks a permission. A
 * route without a declaration cannot be registered.
 *
 * The keys, channels and databases of a request are known only once it is parsed. `UserNode` therefore authorizes each operation on
 * them, and removes from its result what the user may not see.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { assert } from '../../base/assert.ts';

/** The name and arguments of a Redis command, as whose equivalent a request is authorized. */
export type EquivalentCommand = readonly string[];

export interface RouteAccess {
  /**
   * - `none`: anyone may call the route.
   * - `admission`: it needs no login, but is refused in protected mode, and while the node knows no users.
   * - `required`: it needs a user, who may run all of `commands`.
   */
  readonly login: 'none' | 'admission' | 'required';
  readonly commands: readonly EquivalentCommand[];
  /** While this returns false, the route does not exist for any caller. */
  readonly isServed?: () => boolean;
}

declare module 'fastify' {
  interface FastifyContextConfig {
    readonly access?: RouteAccess;
  }
}

/** The options of a route that declare its access. */
export interface Declared {
  readonly config: { readonly access: RouteAccess };
}

export function needing(...commands: readonly EquivalentCommand[]): Declared {
  return { config: { access: { login: 'required', commands } } };
}

export function servedWhile(isServed: () => boolean, { config }: Declared): Declared {
  return { config: { access: { ...config.access, isServed } } };
}

export const PUBLIC: Declared = { config: { access: { login: 'none', commands: [] } } };

/** The page needs no login, but this node fetches its data as a peer or over loopback, which protected mode admits. */
export const PAGE: Declared = { config: { access: { login: 'admission', commands: [] } } };

/** The route needs a user, and what each of its operations on `UserNode` needs. */
export const PER_OPERATION: Declared = needing();

/** Redis has no exact equivalent of cluster management, so it is authorized as this administrator command. */
export const MEMBERSHIP: Declared = needing(['cluster', 'meet', 'address', 'port']);

/** A user who may list the policies counts as an administrator. */
export const LIST_POLICIES: EquivalentCommand = ['dure.policy', 'list'];

export interface Route {
  readonly method: string;
  /** The pattern, such as `/v1/nodes/:id/drain`. */
  readonly url: string;
  readonly access: RouteAccess;
}

/** Returns the table of the routes, which fills as they are registered. */
export function collectRoutes(app: FastifyInstance): readonly Route[] {
  const routes: Route[] = [];
  app.addHook('onRoute', ({ method, url, config }) => {
    const access = config?.access;
    assert(access !== undefined, `the route ${url} declares its access`);
    for (const each of [method].flat()) routes.push({ method: each, url, access });
  });
  return routes;
}

/** Without a login, the API does not even say which of its paths exist. */
export function accessOf(request: FastifyRequest): RouteAccess {
  const { route, url } = request;
  return route.config.access ?? (/^\/v1([/?]|$)/.test(url) ? PER_OPERATION : PUBLIC).config.access;
}
