/** Sites: the data centers of a cluster. Each has its own replicas of every partition. See docs/internals/sites.md. */

import { CodedError } from '../base/errors.ts';
import { machineCountOf } from './machines.ts';

/** A `full` site has N replicas of each partition, a `witness` one, and a `new` site none. */
export type SiteRole = 'full' | 'witness' | 'new';

/** In the order in which a table lists them. */
export const SITE_ROLES: readonly SiteRole[] = ['full', 'witness', 'new'];

export interface Site {
  readonly name: string;
  readonly role: SiteRole;
}

export const SITE_NAME_PATTERN: RegExp = /^[a-z0-9][a-z0-9_-]{0,31}$/;
export const SITE_NAME_SYNTAX = '1 to 32 of a-z 0-9 _ -, starting with a letter or digit';

/** @throws CodedError `invalid` */
export function checkSiteName(name: string): void {
  if (!SITE_NAME_PATTERN.test(name))
    throw new CodedError(
      'invalid',
      'fail',
      `a site's name is ${SITE_NAME_SYNTAX}, not "${name.slice(0, 64)}"`,
    );
}

/** Returns how many replicas of a partition a site has once it has enough machines. */
export function replicaCountOf({ role }: Site, n: number): number {
  return role === 'full' ? n : role === 'witness' ? 1 : 0;
}

/** Returns the length of each site's part of a preference list. Without sites there is one part. */
export function listLengthsOf(
  sites: readonly Site[],
  members: readonly { readonly id: string; readonly site?: string }[],
  n: number,
): number[] {
  if (sites.length === 0) return [Math.min(n, machineCountOf(members))];
  return sites.map((site) =>
    Math.min(replicaCountOf(site, n), machineCountOf(members.filter((member) => member.site === site.name))),
  );
}

/** Returns the sites sorted by role, and otherwise in the given order. */
export function inRoleOrder(sites: readonly Site[]): Site[] {
  return sites.toSorted((a, b) => SITE_ROLES.indexOf(a.role) - SITE_ROLES.indexOf(b.role));
}
