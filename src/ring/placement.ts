/**
 * Replica placement, as a pure function of the previous table and the new members. Every node computes the
 * same table without coordination. See docs/internals/ring.md.
 *
 * Each site is placed in three steps: its failure domains give each member's share (`domains.ts`), the members form few
 * replica sets (`replica-sets.ts`), and the partitions are assigned to those (`assignment.ts`). In every table but the first,
 * `proportion.ts` corrects the counts that are too far from their shares.
 */

import { CodedError } from '../base/errors.ts';
import { assign } from './assignment.ts';
import { Domains } from './domains.ts';
import { fitPrimaries, fitReplicas, isWithinTolerance } from './proportion.ts';
import { fewSets, type List, nameOf, nearestLists, setCountsOf } from './replica-sets.ts';
import { singleSetLists } from './single-set.ts';
import { inRoleOrder, replicaCountOf, type Site } from './sites.ts';
import {
  checkShape,
  PARTITION_COUNT_DEFAULT,
  REPLICA_COUNT_DEFAULT,
  type RingMember,
  sortedMembers,
  Table,
} from './table.ts';

export interface PlacementOptions {
  /** A power of two up to 16,384, fixed at bootstrap. Defaults to the previous table's, or 1024. */
  readonly partitionCount?: number;
  /** N, from 1 to 15. Defaults to the previous table's, or 3. */
  readonly replicaCount?: number;
  /** Defaults to the previous table's. Sites without members are dropped, and those that only members name are `new`. */
  readonly sites?: readonly Site[];
  /** Defaults to the one after the previous table's, or 1. */
  readonly epoch?: number;
  /** Maps members of the previous table to the new members that inherit their replicas. */
  readonly successors?: ReadonlyMap<string, string>;
  /**
   * `compact` asks for few replica sets, however much data that moves. A function replaces the placement of each site. By default a
   * new site is compact, and a *scattered* one, which has many replica sets, stays scattered.
   */
  readonly style?: 'compact' | ((domains: Domains) => List[]) | undefined;
}

/** One site's part of the next table. Lists hold indexes into `domains.members`. */
interface Part {
  readonly domains: Domains;
  readonly before: Table | undefined;
  /** The lists of `before`. */
  readonly previous: readonly List[];
  lists: readonly List[] | undefined;
}

/**
 * Computes the next table. A site whose members have not changed keeps its lists.
 *
 * @param unsorted the members, in any order
 * @throws CodedError `invalid` for invalid members or options, or a partition count other than the cluster's
 */
export function place(
  previous: Table | undefined,
  unsorted: readonly RingMember[],
  options: PlacementOptions = {},
): Table {
  const {
    partitionCount = previous?.partitionCount ?? PARTITION_COUNT_DEFAULT,
    replicaCount = previous?.replicaCount ?? REPLICA_COUNT_DEFAULT,
    epoch = (previous?.epoch ?? 0) + 1,
  } = options;
  checkShape(partitionCount, replicaCount);
  if (previous && previous.partitionCount !== partitionCount) {
    throw new CodedError(
      'invalid',
      'none',
      `ring table: the cluster has ${previous.partitionCount} partitions, which cannot change to ${partitionCount}`,
    );
  }
  const members = sortedMembers(unsorted);
  const sites = sitesOf(members, options.sites ?? previous?.sites ?? []);
  const holding = sites.length === 0 ? [undefined] : sites.filter(({ role }) => role !== 'new');
  const parts = holding.map((site) => {
    const own = members.filter((member) => member.site === site?.name);
    const n = site ? replicaCountOf(site, replicaCount) : replicaCount;
    return partOf(
      new Domains(own, partitionCount, n),
      site ? previous?.ofSite(site.name) : previous,
      options,
    );
  });
  const partitions = Array.from({ length: partitionCount }, (_, partition) => partition);
  for (const part of parts) {
    const classOf = (partition: number): string =>
      parts.map(({ lists }) => nameOf(lists?.[partition] ?? [])).join(' ');
    part.lists ??= listsOf(
      part,
      [...Map.groupBy(partitions, classOf).values()],
      options,
      previous === undefined,
    );
  }
  const indexOf = new Map(members.map((member, index) => [member, index]));
  const lists = partitions.flatMap((partition) =>
    parts.flatMap(({ domains, lists }) => lists![partition]!.map((at) => indexOf.get(domains.members[at]!)!)),
  );
  return new Table({ epoch, partitionCount, replicaCount, members, sites, lists: Uint16Array.from(lists) });
}

function sitesOf(members: readonly RingMember[], known: readonly Site[]): Site[] {
  const names = new Set(members.flatMap(({ site }) => site ?? []));
  const added = [...names].filter((name) => !known.some((site) => site.name === name));
  return inRoleOrder([
    ...known.filter(({ name }) => names.has(name)),
    ...added.map((name): Site => ({ name, role: 'new' })),
  ]);
}

/** Returns a site's part, which already has its lists if they stay as they are. */
function partOf(domains: Domains, before: Table | undefined, { successors, style }: PlacementOptions): Part {
  if (before === undefined) return { domains, before, previous: [], lists: undefined };
  const { members, partitionCount, listLength } = domains;
  const indexOf = new Map(members.map(({ id }, index) => [id, index]));
  const now = before.members.map(({ id }) => indexOf.get(successors?.get(id) ?? id) ?? -1);
  const previous = Array.from({ length: partitionCount }, (_, partition) =>
    Array.from(before.replicaIndices(partition), (index) => now[index]!),
  );
  const stays =
    style === undefined &&
    now.length === members.length &&
    before.listLength === listLength &&
    before.members.every(({ weight }, index) => members[now[index]!]?.weight === weight) &&
    previous.every((list) => domains.survivorsOf(list).length === listLength);
  return { domains, before, previous, lists: stays ? previous : undefined };
}

/** @param isFirst every node derives the cluster's first table from its configuration, so that must be the same in all releases */
function listsOf(
  { domains, before, previous }: Part,
  classes: number[][],
  { style }: PlacementOptions,
  isFirst: boolean,
): List[] {
  if (typeof style === 'function') return style(domains);
  if (before === undefined && domains.members.length === domains.listLength) return singleSetLists(domains);
  if (style === undefined && before !== undefined && !isCompact(before))
    return fitPrimaries(domains, nearestLists(domains, previous));
  const sets = fewSets(domains, previous);
  if (isFirst) return assign(sets, classes, previous);
  return fitPrimaries(domains, assign(fitReplicas(domains, sets, setCountMaxOf(domains)), classes, previous));
}

/** Members that differ may need further sets to get their shares. */
function setCountMaxOf(domains: Domains): number {
  const led = setCountsOf(domains).reduce((sum, count) => sum + count);
  return domains.isUniform ? led : led + domains.members.length;
}

function sitePartsOf(table: Table): readonly Table[] {
  return table.sites.length === 0 ? [table] : table.sites.flatMap(({ name }) => table.ofSite(name) ?? []);
}

function domainsOf({ members, partitionCount, replicaCount }: Table): Domains {
  return new Domains(members, partitionCount, replicaCount);
}

/** Returns true if every member has about its share of the replicas and of the primaries of its site. */
export function isProportional(table: Table): boolean {
  return sitePartsOf(table).every((part) => {
    const { replicaShares, primaryShares } = domainsOf(part);
    return (
      part.replicaCounts().every((count, at) => isWithinTolerance(count, replicaShares[at]!)) &&
      part.primaryCounts().every((count, at) => isWithinTolerance(count, primaryShares[at]!))
    );
  });
}

/** Returns true if a table has no more replica sets than its members need, in each site and over all sites. */
export function isCompact(table: Table): boolean {
  const parts = sitePartsOf(table);
  const limits = parts.map((part) => setCountMaxOf(domainsOf(part)));
  return (
    parts.every((part, at) => setCountOf(part) <= limits[at]!) &&
    setCountOf(table) <= limits.reduce((sum, limit) => sum + limit)
  );
}

/** Returns the number of distinct replica sets. With sites, a set has the replicas of all sites. */
export function setCountOf(table: Table): number {
  const names = Array.from(table.owners.keys(), (partition) => nameOf([...table.replicaIndices(partition)]));
  return new Set(names).size;
}
