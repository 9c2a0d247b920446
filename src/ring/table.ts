/**
 * The immutable placement table of one topology epoch.
 *
 * Each partition (1024 by default) has a preference list of replicas, of which the first is its primary. A
 * request maps its slot to a partition by a shift, and the partition to its list by an array read, without
 * allocating.
 *
 * With sites, a preference list is the concatenation of the sites' own lists.
 *
 * Members are sorted by id, so that nodes in the same epoch hold identical tables. `placement.ts` computes
 * tables.
 */

import { byteString, utf8Bytes } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import { machineOf, onePerMachine } from './machines.ts';
import { checkSiteName, listLengthsOf, replicaCountOf, type Site } from './sites.ts';
import { SLOT_COUNT } from './slots.ts';

export const PARTITION_COUNT_DEFAULT = 1024;
export const REPLICA_COUNT_DEFAULT = 3;
/** Limits that keep a table received from a peer from using unbounded memory. */
export const MEMBER_COUNT_MAX = 1024;
export const REPLICA_COUNT_MAX = 15;
export const WEIGHT_MAX = 1_000_000;
const ID_LENGTH_MAX = 256;

/** The properties of a node that affect placement. */
export interface RingMember {
  /** The node id, unique in the table. */
  readonly id: string;
  /** Its relative share: above 0, up to `WEIGHT_MAX`. */
  readonly weight: number;
  /** Its failure domain: a rack, host or availability zone. */
  readonly zone: string;
  /** Its data center. Absent in a cluster without sites. */
  readonly site?: string;
}

/** How many partitions a member has. */
export interface Shares {
  /** Partitions of which it is the primary. */
  readonly primaries: number;
  /** Partitions of which it is a replica, including as primary. */
  readonly replicas: number;
}

const noShares: Shares = Object.freeze({ primaries: 0, replicas: 0 });

/** A table's data. `lists` holds `listLengthOf` member indexes per partition. */
export interface TableContent {
  readonly epoch: number;
  readonly partitionCount: number;
  readonly replicaCount: number;
  readonly members: readonly RingMember[];
  readonly sites?: readonly Site[];
  readonly lists: Uint16Array;
}

export function listLengthOf({
  sites = [],
  members,
  replicaCount,
}: Pick<TableContent, 'sites' | 'members' | 'replicaCount'>): number {
  return listLengthsOf(sites, members, replicaCount).reduce((sum, length) => sum + length);
}

/** Returns only the properties that a table keeps. */
function ringMemberOf({ id, weight, zone, site }: RingMember): RingMember {
  return site === undefined ? { id, weight, zone } : { id, weight, zone, site };
}

export class Table {
  /** The topology epoch, from 1. */
  readonly epoch: number;
  /** Sorted by id. A member's index is valid only in this table. */
  readonly members: readonly RingMember[];
  /** A power of two, up to 16,384. */
  readonly partitionCount: number;
  readonly slotsPerPartition: number;
  /** N, the replication factor. */
  readonly replicaCount: number;
  /** The number of replicas a list has: N, or the number of machines if that is less. With sites, the sum of those. */
  readonly listLength: number;
  /** The longest part of a list that lies in one site. R and W refer to it. */
  readonly siteListLength: number;
  /** In the order of their parts in a list. Empty in a cluster without sites. */
  readonly sites: readonly Site[];
  /** The member index of each partition's primary. */
  readonly owners: Uint16Array;
  readonly #shift: number;
  readonly #lists: Uint16Array;
  readonly #preferenceLists: readonly (readonly string[])[];
  readonly #indexOfId: ReadonlyMap<string, number>;
  readonly #fallbacks: (readonly string[] | undefined)[];
  /** Computed on first use and cached, because monitoring asks several times a second. */
  #shares: readonly Shares[] | undefined;
  #hash: number | undefined;
  readonly #siteTables: Map<string, Table | undefined> = new Map();

  /** @throws CodedError `invalid`, naming the fault, if the content is not a valid table */
  constructor(content: TableContent) {
    checkContent(content);
    this.epoch = content.epoch;
    this.members = Object.freeze(content.members.map(ringMemberOf));
    this.sites = content.sites ?? [];
    this.partitionCount = content.partitionCount;
    this.slotsPerPartition = SLOT_COUNT / content.partitionCount;
    this.replicaCount = content.replicaCount;
    this.listLength = listLengthOf(content);
    this.siteListLength = Math.max(...listLengthsOf(this.sites, this.members, this.replicaCount));
    this.#shift = Math.log2(this.slotsPerPartition);
    this.#lists = content.lists.slice();
    this.#indexOfId = new Map(this.members.map((member, index) => [member.id, index]));
    this.#fallbacks = new Array(this.partitionCount).fill(undefined);
    this.owners = new Uint16Array(this.partitionCount);
    const preferenceLists: (readonly string[])[] = [];
    for (let partition = 0; partition < this.partitionCount; partition++) {
      const indices = this.replicaIndices(partition);
      this.owners[partition] = indices[0]!;
      preferenceLists.push(Object.freeze(Array.from(indices, (index) => this.members[index]!.id)));
    }
    this.#preferenceLists = preferenceLists;
  }

  /** True if several sites hold replicas. */
  get isStretched(): boolean {
    return this.listLength > this.siteListLength;
  }

  /** Returns a site's own table, which has no sites, or undefined if it holds no replicas. Cached. */
  ofSite(name: string): Table | undefined {
    if (!this.#siteTables.has(name)) this.#siteTables.set(name, this.#buildSiteTable(name));
    return this.#siteTables.get(name);
  }

  #buildSiteTable(name: string): Table | undefined {
    const site = this.sites.find((each) => each.name === name);
    if (site === undefined || site.role === 'new') return undefined;
    const own = this.members.filter((member) => member.site === name);
    const indexInSite = this.members.map((member) => own.indexOf(member));
    return new Table({
      epoch: this.epoch,
      partitionCount: this.partitionCount,
      replicaCount: replicaCountOf(site, this.replicaCount),
      members: own.map(({ id, weight, zone }) => ({ id, weight, zone })),
      lists: this.#lists.filter((index) => indexInSite[index]! >= 0).map((index) => indexInSite[index]!),
    });
  }

  /** Returns the partition of a slot (0 to 16,383). A partition is a contiguous range of slots. */
  partitionOfSlot(slot: number): number {
    return slot >>> this.#shift;
  }

  /** The first slot of a partition; it ends before the first slot of the next. */
  firstSlotOf(partition: number): number {
    return partition << this.#shift;
  }

  /** The replicas of a slot, primary first: the same frozen array for every slot of a partition. */
  preferenceList(slot: number): readonly string[] {
    return this.#preferenceLists[slot >>> this.#shift]!;
  }

  /** The replicas of a partition, primary first. */
  preferenceListOfPartition(partition: number): readonly string[] {
    return this.#preferenceLists[partition]!;
  }

  /** The replicas of a partition as member indices, primary first: a view, not to be written. */
  replicaIndices(partition: number): Uint16Array {
    return this.#lists.subarray(partition * this.listLength, (partition + 1) * this.listLength);
  }

  /**
   * Returns a slot's fallback nodes, best first: one member of each machine outside its preference list, in the
   * order of a clockwise ring walk (Dynamo, section 4.6). Members that are the primary of no partition come last.
   * Cached per partition.
   */
  fallbacks(slot: number): readonly string[] {
    const partition = slot >>> this.#shift;
    const known = this.#fallbacks[partition];
    if (known) return known;
    const seen = new Set<number>(this.replicaIndices(partition));
    for (let step = 1; step < this.partitionCount && seen.size < this.members.length; step++) {
      const at = (partition + step) & (this.partitionCount - 1);
      if (this.owners[at] !== this.owners[at - 1]) seen.add(this.owners[at]!);
    }
    for (let index = 0; index < this.members.length; index++) seen.add(index);
    const members = onePerMachine([...seen].map((index) => this.members[index]!));
    const walk = Object.freeze(members.slice(this.listLength).map(({ id }) => id));
    this.#fallbacks[partition] = walk;
    return walk;
  }

  /** The index of a member, or -1 if the id is not in the table. */
  indexOf(id: string): number {
    return this.#indexOfId.get(id) ?? -1;
  }

  has(id: string): boolean {
    return this.#indexOfId.has(id);
  }

  /** Returns true if a node is in a slot's preference list. */
  isReplica(slot: number, id: string): boolean {
    return this.preferenceList(slot).includes(id);
  }

  /** How many partitions each member is the primary of, by member index. */
  primaryCounts(): number[] {
    const counts = new Array<number>(this.members.length).fill(0);
    for (const owner of this.owners) counts[owner] = counts[owner]! + 1;
    return counts;
  }

  /** How many partitions each member holds a replica of, by member index. */
  replicaCounts(): number[] {
    const counts = new Array<number>(this.members.length).fill(0);
    for (const index of this.#lists) counts[index] = counts[index]! + 1;
    return counts;
  }

  /** Returns a node's partition counts; zero for an unknown id. Cached. */
  sharesOf(id: string): Shares {
    this.#shares ??= this.#countShares();
    return this.#shares[this.indexOf(id)] ?? noShares;
  }

  #countShares(): readonly Shares[] {
    const replicas = this.replicaCounts();
    return this.primaryCounts().map((primaries, index) =>
      Object.freeze({ primaries, replicas: replicas[index]! }),
    );
  }

  /** A 32-bit Murmur3 hash of the whole content: equal tables have equal hashes. */
  get hash(): number {
    this.#hash ??= murmur3(byteString(utf8Bytes(this.#text())));
    return this.#hash;
  }

  /** Returns true if two tables are identical, including their epoch. */
  equals(other: Table): boolean {
    if (this === other) return true;
    return this.hash === other.hash && this.#text() === other.#text();
  }

  #text(): string {
    return JSON.stringify([
      this.epoch,
      this.partitionCount,
      this.replicaCount,
      this.members,
      [...this.#lists],
      ...this.sites,
    ]);
  }
}

/**
 * Checks that a partition count and a replica count can be used.
 *
 * @throws CodedError `invalid`.
 */
export function checkShape(partitionCount: number, replicaCount: number): void {
  if (!Number.isInteger(Math.log2(partitionCount)) || partitionCount < 1 || partitionCount > SLOT_COUNT) {
    throw invalid(`partitionCount ${partitionCount} is not a power of two up to ${SLOT_COUNT}`);
  }
  if (!Number.isInteger(replicaCount) || replicaCount < 1 || replicaCount > REPLICA_COUNT_MAX) {
    throw invalid(`replicaCount ${replicaCount} is not an integer from 1 to ${REPLICA_COUNT_MAX}`);
  }
}

/**
 * Checks members and returns them sorted by id (by UTF-16 code unit), the order of every table.
 *
 * @throws CodedError `invalid`: no members, too many, a duplicate id, or a weight out of range.
 */
export function sortedMembers(members: readonly RingMember[]): RingMember[] {
  if (members.length < 1 || members.length > MEMBER_COUNT_MAX) {
    throw invalid(`a table has 1 to ${MEMBER_COUNT_MAX} members, not ${members.length}`);
  }
  for (const member of members) checkMember(member);
  const sorted = members.toSorted((a, b) => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0));
  for (let index = 1; index < sorted.length; index++) {
    if (sorted[index]!.id === sorted[index - 1]!.id) throw invalid(`duplicate member ${sorted[index]!.id}`);
  }
  return sorted;
}

function checkMember({ id, weight, zone }: RingMember): void {
  if (id.length < 1 || id.length > ID_LENGTH_MAX) {
    throw invalid(`a member id has 1 to ${ID_LENGTH_MAX} chars, not ${id.length}`);
  }
  if (!(weight > 0 && weight <= WEIGHT_MAX)) {
    throw invalid(`weight of ${id} is not above 0 and up to ${WEIGHT_MAX}`);
  }
  if (zone.length > ID_LENGTH_MAX) throw invalid(`zone of ${id} has more than ${ID_LENGTH_MAX} chars`);
}

function checkContent(content: TableContent): void {
  const { epoch, partitionCount, replicaCount, members, lists } = content;
  if (!Number.isSafeInteger(epoch) || epoch < 1) throw invalid('epoch is not a positive integer');
  checkShape(partitionCount, replicaCount);
  const sorted = sortedMembers(members);
  if (sorted.some((member, index) => member !== members[index]))
    throw invalid('members are not sorted by id');
  const siteOfPlace = checkSites(content);
  const listLength = listLengthOf(content);
  const machines = members.map(({ id }) => machineOf(id));
  if (lists.length !== partitionCount * listLength) throw invalid('lists has the wrong length');
  for (let partition = 0; partition < partitionCount; partition++) {
    const list = lists.subarray(partition * listLength, (partition + 1) * listLength);
    for (let place = 0; place < listLength; place++) {
      if (list[place]! >= members.length) throw invalid(`list of partition ${partition} names no member`);
      if (members[list[place]!]!.site !== siteOfPlace[place])
        throw invalid(`list of partition ${partition} names a member of the wrong site`);
      for (let earlier = 0; earlier < place; earlier++)
        if (machines[list[earlier]!] === machines[list[place]!])
          throw invalid(`list of partition ${partition} names a member twice, or two of one machine`);
    }
  }
}

/** Returns the site of each place in a list; empty without sites. */
function checkSites({ sites = [], members, replicaCount }: TableContent): readonly string[] {
  const names = sites.map(({ name }) => name);
  for (const name of names) checkSiteName(name);
  const stray = members.find(({ site }) => (site === undefined ? names.length > 0 : !names.includes(site)));
  if (stray !== undefined) throw invalid(`${stray.id} is in none of the sites`);
  if (new Set(members.flatMap(({ site }) => site ?? [])).size !== names.length)
    throw invalid('a site is listed twice, or has no members');
  const lengths = listLengthsOf(sites, members, replicaCount);
  const places = names.flatMap((name, at) => new Array<string>(lengths[at]!).fill(name));
  if (names.length > 0 && places.length === 0) throw invalid('no site holds replicas');
  checkListLength(places.length);
  return places;
}

/** @throws CodedError `invalid` */
export function checkListLength(length: number): void {
  if (length > REPLICA_COUNT_MAX)
    throw invalid(`all sites together may have ${REPLICA_COUNT_MAX} replicas of a key, not ${length}`);
}

function invalid(fault: string): CodedError {
  return new CodedError('invalid', 'none', `ring table: ${fault}`);
}
