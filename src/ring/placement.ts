/**
 * Replica placement, as a pure function of the previous table and the new members. Every node computes the
 * same table without coordination.
 *
 * There are four steps: compute each node's share (`shares.ts`), keep what is still valid of the old table,
 * assign vacant and surplus places (`assignment.ts`), and choose each partition's primary. Replicas stay
 * where they can, so a join or decommission moves little more than that node's own share.
 * docs/internals/ring.md explains why preference lists are stored instead of derived from a ring walk.
 *
 * Each site is placed by itself, as a cluster of its own would be.
 *
 * Ties are broken by Murmur3 of the member id, seeded with the partition, so each node shares partitions with
 * many others. Second positions in the lists are not balanced.
 */

import { byteString, utf8Bytes } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import { Assignment, NO_MEMBER } from './assignment.ts';
import { fairShares, zoneBounds } from './shares.ts';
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
  /** A site whose members are as in the previous table keeps its lists, unless it is this one. */
  readonly changedSite?: string | undefined;
}

/** The inputs that are the same for every partition. */
interface Layout {
  readonly members: readonly RingMember[];
  readonly ids: readonly string[];
  readonly partitionCount: number;
  readonly replicaCount: number;
  readonly placeCount: number;
  readonly zoneOf: readonly number[];
  readonly zoneLow: readonly number[];
  readonly zoneHigh: readonly number[];
}

/**
 * Computes the table of the next epoch (1 if there is no previous table).
 *
 * @param members in any order
 * @throws CodedError `invalid` for invalid members or options, or a partition count other than the cluster's
 */
export function place(
  previous: Table | undefined,
  members: readonly RingMember[],
  options: PlacementOptions = {},
): Table {
  if (members.some(({ site }) => site !== undefined)) return placeSites(previous, members, options);
  const layout = layoutOf(previous, members, options);
  const shares = replicaShares(layout);
  const replicas = replicaAssignment(layout, shares, (partition, member) => primaries.has(partition, member));
  const primaries = primaryAssignment(layout, primaryShares(layout, shares), replicas);
  if (previous) keep(layout, previous, replicas, primaries, shares);
  replicas.markBaseline();
  primaries.markBaseline();
  const order = visitingOrder(layout, replicas);
  // At bootstrap there is no data and moves are free, so shares are met exactly.
  const isInitial = previous === undefined;
  settleReplicas(layout, order, replicas, primaries, isInitial);
  // With several zones, measurements showed that these exchanges help one decommission and harm another.
  if (isInitial && layout.zoneLow.length === 1) replicas.evenOut();
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const primary = primaries.placesOf(partition)[0]!;
    if (primary !== NO_MEMBER && !replicas.has(partition, primary)) primaries.remove(partition, primary);
  }
  primaries.fill();
  const lacking = primaries.lacking(isInitial);
  primaries.shift(order, lacking);
  primaries.reroute(lacking);
  return new Table({
    epoch: previous ? previous.epoch + 1 : 1,
    partitionCount: layout.partitionCount,
    replicaCount: layout.replicaCount,
    members: layout.members,
    lists: listsOf(layout, replicas, primaries),
  });
}

function placeSites(
  previous: Table | undefined,
  unsorted: readonly RingMember[],
  options: PlacementOptions,
): Table {
  const { members, partitionCount, replicaCount } = layoutOf(previous, unsorted, options);
  const known = options.sites ?? previous?.sites ?? [];
  const names = new Set(members.flatMap(({ site }) => site ?? []));
  const added = [...names].filter((name) => !known.some((site) => site.name === name));
  const sites = inRoleOrder([
    ...known.filter(({ name }) => names.has(name)),
    ...added.map((name): Site => ({ name, role: 'new' })),
  ]);
  const tables = sites
    .filter(({ role }) => role !== 'new')
    .map((site) => {
      const own = members.flatMap(({ site: name, ...member }) => (name === site.name ? [member] : []));
      const shape = { partitionCount, replicaCount: replicaCountOf(site, replicaCount) };
      const before = previous?.ofSite(site.name);
      const isSame = before?.replicaCount === shape.replicaCount && haveSamePlaces(before.members, own);
      return isSame && site.name !== options.changedSite ? before : place(before, own, shape);
    });
  const indexOfId = new Map(members.map(({ id }, index) => [id, index]));
  const lists: number[] = [];
  for (let partition = 0; partition < partitionCount; partition++)
    for (const table of tables)
      for (const id of table.preferenceListOfPartition(partition)) lists.push(indexOfId.get(id)!);
  const epoch = previous ? previous.epoch + 1 : 1;
  return new Table({ epoch, partitionCount, replicaCount, members, sites, lists: Uint16Array.from(lists) });
}

function haveSamePlaces(a: readonly RingMember[], b: readonly RingMember[]): boolean {
  const isSame = ({ id, weight, zone }: RingMember, at: number): boolean =>
    id === b[at]!.id && weight === b[at]!.weight && zone === b[at]!.zone;
  return a.length === b.length && a.every(isSame);
}

/** Balances the replicas, moving primaries with them where one move serves both. */
function settleReplicas(
  layout: Layout,
  order: Uint16Array,
  replicas: Assignment,
  primaries: Assignment,
  isInitial: boolean,
): void {
  fillWithPrimary(layout, replicas, primaries);
  replicas.fill();
  for (const primaryGives of [primaries.over, primaries.spares]) {
    for (const replicaGives of [replicas.over, replicas.spares]) {
      handOverPrimaries(order, replicas, primaries, primaryGives, replicaGives);
    }
  }
  const lacking = replicas.lacking(isInitial);
  replicas.shift(order, lacking);
  replicas.reroute(lacking);
}

/** Returns the fair shares of a table's members in partitions, by member index. */
export function fairSharesOf(table: Table): {
  readonly replicas: readonly number[];
  readonly primaries: readonly number[];
} {
  if (table.sites.length > 0) return fairSharesInSites(table);
  const layout = layoutOf(table, table.members, {});
  const replicas = replicaShares(layout);
  return { replicas, primaries: primaryShares(layout, replicas) };
}

/** Only the first site has primaries of the whole lists. */
function fairSharesInSites(table: Table): ReturnType<typeof fairSharesOf> {
  const [replicas, primaries] = [table.members.map(() => 0), table.members.map(() => 0)];
  for (const [position, { name }] of table.sites.entries()) {
    const own = table.ofSite(name);
    if (own === undefined) continue;
    const fair = fairSharesOf(own);
    for (const [at, { id }] of own.members.entries()) {
      replicas[table.indexOf(id)] = fair.replicas[at]!;
      if (position === 0) primaries[table.indexOf(id)] = fair.primaries[at]!;
    }
  }
  return { replicas, primaries };
}

function layoutOf(
  previous: Table | undefined,
  unsorted: readonly RingMember[],
  options: PlacementOptions,
): Layout {
  const partitionCount = options.partitionCount ?? previous?.partitionCount ?? PARTITION_COUNT_DEFAULT;
  const replicaCount = options.replicaCount ?? previous?.replicaCount ?? REPLICA_COUNT_DEFAULT;
  checkShape(partitionCount, replicaCount);
  if (previous && previous.partitionCount !== partitionCount) {
    throw new CodedError(
      'invalid',
      'none',
      `ring table: the cluster has ${previous.partitionCount} partitions, which cannot change to ${partitionCount}`,
    );
  }
  const members = sortedMembers(unsorted);
  const zones = [...new Set(members.map((member) => member.zone))].sort();
  const zoneOf = members.map((member) => zones.indexOf(member.zone));
  const placeCount = Math.min(replicaCount, members.length);
  const sizes = zones.map((_, zone) => zoneOf.filter((of) => of === zone).length);
  const { low, high } = zoneBounds(sizes, placeCount);
  const ids = members.map((member) => byteString(utf8Bytes(member.id)));
  return { members, ids, partitionCount, replicaCount, placeCount, zoneOf, zoneLow: low, zoneHigh: high };
}

function replicaShares(layout: Layout): number[] {
  const { members, partitionCount } = layout;
  return fairShares({
    weights: members.map((member) => member.weight),
    caps: members.map(() => partitionCount),
    zoneOf: layout.zoneOf,
    zoneLow: layout.zoneLow.map((low) => low * partitionCount),
    zoneHigh: layout.zoneHigh.map((high) => high * partitionCount),
    total: layout.placeCount * partitionCount,
  });
}

/** A primary is one of the replicas, so a member's share of replicas caps its share of primaries. */
function primaryShares(layout: Layout, caps: readonly number[]): number[] {
  const { members, partitionCount } = layout;
  return fairShares({
    weights: members.map((member) => member.weight),
    caps,
    zoneOf: members.map(() => 0),
    zoneLow: [partitionCount],
    zoneHigh: [partitionCount],
    total: partitionCount,
  });
}

function replicaAssignment(
  layout: Layout,
  shares: readonly number[],
  favoured: (partition: number, member: number) => boolean,
): Assignment {
  const allMembers = Uint16Array.from(layout.members.keys());
  return new Assignment({
    memberCount: layout.members.length,
    partitionCount: layout.partitionCount,
    placeCount: layout.placeCount,
    shares,
    zoneOf: layout.zoneOf,
    zoneLow: layout.zoneLow,
    zoneHigh: layout.zoneHigh,
    candidates: () => allMembers,
    favoured,
    tie: (partition, member) => murmur3(layout.ids[member]!, partition),
  });
}

function primaryAssignment(layout: Layout, shares: readonly number[], replicas: Assignment): Assignment {
  return new Assignment({
    memberCount: layout.members.length,
    partitionCount: layout.partitionCount,
    placeCount: 1,
    shares,
    zoneOf: layout.members.map(() => 0),
    zoneLow: [1],
    zoneHigh: [1],
    candidates: (partition) => replicas.placesOf(partition),
    favoured: () => false,
    tie: (partition, member) => murmur3(layout.ids[member]!, partition + layout.partitionCount),
  });
}

/** Keeps the previous table's replicas that are still members and within the zone bounds. */
function keep(
  layout: Layout,
  previous: Table,
  replicas: Assignment,
  primaries: Assignment,
  shares: readonly number[],
): void {
  const indexOfId = new Map(layout.members.map((member, index) => [member.id, index]));
  const now = previous.members.map((member) => indexOfId.get(member.id) ?? NO_MEMBER);
  const heldBefore = new Array<number>(layout.members.length).fill(0);
  previous.replicaCounts().forEach((count, old) => {
    if (now[old] !== NO_MEMBER) heldBefore[now[old]!] = count;
  });
  // If not all can stay (a zone has too many, or N is smaller), the most overloaded go first.
  const surplus = (member: number): number => heldBefore[member]! / Math.max(shares[member]!, 1e-9);
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const stay = Array.from(previous.replicaIndices(partition), (old) => now[old]!).filter(
      (m) => m !== NO_MEMBER,
    );
    const primary = now[previous.owners[partition]!]!;
    const ranked = stay.toSorted(
      (a, b) =>
        Number(b === primary) - Number(a === primary) ||
        surplus(a) - surplus(b) ||
        murmur3(layout.ids[b]!, partition) - murmur3(layout.ids[a]!, partition),
    );
    const kept = new Set<number>();
    for (const member of ranked) {
      if (replicas.vacancies(partition) === 0 || !replicas.mayAdd(partition, member)) continue;
      replicas.add(partition, member);
      kept.add(member);
    }
    // Restore the old order after adding by rank, so that a list changes only where it must.
    for (const member of kept) replicas.remove(partition, member);
    for (const member of stay) {
      if (kept.has(member)) replicas.add(partition, member);
      else heldBefore[member]!--;
    }
    if (primary !== NO_MEMBER && kept.has(primary)) primaries.add(partition, primary);
  }
}

/**
 * Returns the partitions in a pseudo-random order seeded by the members in need, so that nodes that join one
 * after another do not end up in the same partitions.
 */
function visitingOrder(layout: Layout, replicas: Assignment): Uint16Array {
  let seed = 0;
  layout.ids.forEach((id, member) => {
    if (replicas.needs(member)) seed = murmur3(id, seed);
  });
  const keys = Array.from({ length: layout.partitionCount }, (_, partition) =>
    murmur3(String(partition), seed),
  );
  return Uint16Array.from([...keys.keys()].sort((a, b) => keys[a]! - keys[b]! || a - b));
}

/** Where a partition lacks both a primary and a replica, assigns both to one node, which saves a move. */
function fillWithPrimary(layout: Layout, replicas: Assignment, primaries: Assignment): void {
  let unneeded = primaries.unneeded();
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (primaries.vacancies(partition) === 0 || replicas.vacancies(partition) === 0) continue;
    let best = NO_MEMBER;
    for (let member = 0; member < layout.members.length; member++) {
      if (!(unneeded > 0 ? primaries.hasRoom(member) : primaries.needs(member))) continue;
      if (!replicas.hasRoom(member)) continue;
      if (!replicas.mayAdd(partition, member)) continue;
      if (best !== NO_MEMBER && replicas.needs(best) && !replicas.needs(member)) continue;
      if (best === NO_MEMBER || primaries.behind(partition, member, best)) best = member;
    }
    if (best === NO_MEMBER) continue;
    if (!primaries.needs(best)) unneeded--;
    replicas.add(partition, best);
    primaries.add(partition, best);
  }
}

/**
 * Where both the primary and a replica are over their shares, moves both roles to one node that needs both.
 */
function handOverPrimaries(
  order: Uint16Array,
  replicas: Assignment,
  primaries: Assignment,
  primaryGives: (member: number) => boolean,
  replicaGives: (member: number) => boolean,
): void {
  const inNeed = (member: number): boolean => primaries.needs(member) && replicas.needs(member);
  for (const partition of order) {
    const primary = primaries.placesOf(partition)[0]!;
    if (primary === NO_MEMBER || !primaryGives.call(primaries, primary)) continue;
    const donors = Array.from(replicas.placesOf(partition)).filter((member) =>
      replicaGives.call(replicas, member),
    );
    donors.sort((a, b) => (replicas.behind(partition, a, b) ? 1 : -1));
    for (const donor of donors) {
      const recipient = replicas.bestRecipient(partition, donor, inNeed);
      if (recipient === NO_MEMBER) continue;
      replicas.swap(partition, donor, recipient);
      primaries.swap(partition, primary, recipient);
      break;
    }
  }
}

/** Builds the preference lists, swapping each primary into the first position. */
function listsOf(layout: Layout, replicas: Assignment, primaries: Assignment): Uint16Array {
  const lists = new Uint16Array(layout.partitionCount * layout.placeCount);
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const list = replicas.placesOf(partition).slice();
    const primary = primaries.placesOf(partition)[0]!;
    const place = list.indexOf(primary);
    list[place] = list[0]!;
    list[0] = primary;
    lists.set(list, partition * layout.placeCount);
  }
  return lists;
}
