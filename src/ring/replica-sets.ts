/**
 * Chooses the replica sets of one site, and the number of partitions of each. Every set has a log, and only requests of
 * one log are batched, so there are about as few sets as allow every member to lead one.
 *
 * This is a local search that starts from the previous table. It lowers the *imbalance*: the sum over all members of
 * (partitions − share)² / share. A step moves data, so it is taken only for a clear gain. Gains are given for each
 * partition moved: one that goes from a member 10 % above its share to a member at its share gains 0.2.
 *
 * It uses only basic floating-point operations in a fixed order, so every machine gets the same result.
 */

import { assert } from '../base/assert.ts';
import type { Domains } from './domains.ts';

/** Member indexes, the leader first. In a list of the previous table, -1 stands for a member that has left. */
export type List = readonly number[];

export interface ReplicaSet {
  members: List;
  /** Its number of partitions. */
  size: number;
}

const setsPerMemberMax = 4;
/** The least gains for which a set replaces a member, and for which a single partition moves. */
const setGainMin = 0.15;
const partitionGainMin = 0.04;
/** Each pass over the sets requires this fraction of the previous pass's gain, so that the best steps come first. */
const gainFirst = 4;
const gainDecay = 0.75;
/** The cost of a set with the same members as another. The two would share a log, and so a leader. */
const duplicateCost = 1;
/** The weight of the imbalance of primaries, relative to that of replicas. */
const primaryWeight = 0.3;
/** Bounds the time of `resize` in a large cluster. */
const stepsMax = 2 ** 23;

/** Returns a key that is equal for lists with the same members. */
export function nameOf(list: List): string {
  return list.toSorted((a, b) => a - b).join();
}

/** Returns the number of sets that each member leads: more for heavy ones, so that sets have similar sizes. */
export function setCountsOf({ primaryShares }: Domains): number[] {
  const light = primaryShares.toSorted((a, b) => a - b)[primaryShares.length >> 2]!;
  return primaryShares.map((share) =>
    Math.min(setsPerMemberMax, Math.max(1, Math.round(share / light) || 1)),
  );
}

/** Returns about one set for each member. Members keep the followers of the largest sets that they led. */
export function fewSets(domains: Domains, previous: readonly List[]): ReplicaSet[] {
  const sets = inheritedSets(domains, previous);
  const search = new Search(domains, sets, true);
  search.fill();
  search.replaceMembers(1, setGainMin);
  search.resize();
  return sets.filter(({ size }) => size > 0);
}

/** Returns a list for each partition, with any number of sets, and moves hardly more data than balance requires. */
export function nearestLists(domains: Domains, previous: readonly List[]): List[] {
  const sets = previous.map((list) => ({ members: domains.survivorsOf(list), size: 1 }));
  const search = new Search(domains, sets, false);
  search.fill();
  search.replaceMembers(0, partitionGainMin / 4);
  search.chooseLeaders();
  return sets.map(({ members }) => members);
}

/** Returns the sets, possibly with vacancies. Those of each leader divide its share of primaries. */
function inheritedSets(domains: Domains, previous: readonly List[]): ReplicaSet[] {
  const byLeader = Map.groupBy(previous, ([leader]) => leader);
  const totals = roundedShares(domains, (leader) => byLeader.get(leader)?.length ?? 0);
  return setCountsOf(domains).flatMap((count, leader) => {
    const led = [...Map.groupBy(byLeader.get(leader) ?? [], nameOf).values()];
    led.sort((a, b) => b.length - a.length);
    return Array.from({ length: Math.min(count, totals[leader]!) }, (_, at) => ({
      members: domains.survivorsOf(led[at]?.[0] ?? [leader]),
      size: Math.ceil((totals[leader]! - at) / count),
    }));
  });
}

/** Rounds the shares of primaries to whole partitions. Members that have more already are the first to round up. */
function roundedShares(
  { primaryShares, partitionCount }: Domains,
  countOf: (member: number) => number,
): number[] {
  const totals = primaryShares.map(Math.floor);
  const claims = totals.map(
    (total, member) => primaryShares[member]! - total + Number(countOf(member) > total),
  );
  const remaining = totals.reduce((rest, total) => rest - total, partitionCount);
  for (const member of [...totals.keys()].sort((a, b) => claims[b]! - claims[a]!).slice(0, remaining))
    totals[member]!++;
  return totals;
}

/** One kind of count, replicas or primaries, of all members. */
class Load {
  readonly #shares: readonly number[];
  readonly #surplus: number[];

  constructor(shares: readonly number[]) {
    this.#shares = shares.map((share) => Math.max(share, 1e-6));
    this.#surplus = shares.map((share) => -share);
  }

  /** Returns the change of the imbalance for each partition, if a member gained that many. */
  costOf(member: number, partitions: number): number {
    return (2 * this.#surplus[member]! + partitions) / this.#shares[member]!;
  }

  /** Returns the change of the imbalance. */
  add(member: number, partitions: number): number {
    const cost = partitions * this.costOf(member, partitions);
    this.#surplus[member]! += partitions;
    return cost;
  }
}

/** Changes the given sets in place. */
class Search {
  readonly #domains: Domains;
  readonly #sets: readonly ReplicaSet[];
  readonly #replicas: Load;
  /** The number of sets of each name; undefined if duplicates cost nothing. */
  readonly #names: Map<string, number> | undefined;

  constructor(domains: Domains, sets: readonly ReplicaSet[], avoidsDuplicates: boolean) {
    this.#domains = domains;
    this.#sets = sets;
    this.#replicas = new Load(domains.replicaShares);
    this.#names = avoidsDuplicates ? new Map() : undefined;
    for (const set of sets) this.#count(set, 1);
  }

  /** Fills the vacancies, those of large sets first. */
  fill(): void {
    for (const set of this.#sets.toSorted((a, b) => b.size - a.size)) {
      this.#count(set, -1);
      while (set.members.length < this.#domains.listLength) {
        const member = this.#cheapest(set.members, set.size, Number.POSITIVE_INFINITY);
        assert(member !== undefined, 'the failure domains leave a candidate for each replica');
        set.members = [...set.members, member];
      }
      this.#count(set, 1);
    }
  }

  /** Replaces members from position `from` on, where that gains more than `gainMin`. */
  replaceMembers(from: number, gainMin: number): void {
    for (let gain = gainFirst; gain > gainMin; gain *= gainDecay) {
      for (const set of this.#sets) {
        this.#count(set, -1);
        for (let at = from; at < set.members.length; at++) {
          const others = set.members.toSpliced(at, 1);
          const cost = this.#costOf(others, set.members[at]!, set.size);
          const member = this.#cheapest(others, set.size, cost - gain);
          if (member !== undefined) set.members = set.members.with(at, member);
        }
        this.#count(set, 1);
      }
    }
  }

  /** Moves single partitions between sets while that gains enough. */
  resize(): void {
    const sets = this.#sets;
    const primaries = this.#primaries();
    const grow = (set: ReplicaSet, by: number): number => {
      set.size += by;
      let cost = primaryWeight * primaries.add(set.members[0]!, by);
      for (const member of set.members) cost += this.#replicas.add(member, by);
      return cost;
    };
    const stepsPerPass = sets.length * sets.length * this.#domains.listLength;
    for (
      let steps = stepsPerPass, mayHaveMoved = true;
      mayHaveMoved && steps <= stepsMax;
      steps += stepsPerPass
    ) {
      mayHaveMoved = false;
      for (const from of sets) {
        for (const to of sets) {
          if (from.size === 0) break;
          if (grow(from, -1) + grow(to, 1) < -partitionGainMin) {
            mayHaveMoved = true;
            continue;
          }
          grow(to, -1);
          grow(from, 1);
        }
      }
    }
  }

  /** Lets another member lead a set where that evens out the primaries. No data moves. */
  chooseLeaders(): void {
    const primaries = this.#primaries();
    for (let gain = gainFirst; gain > partitionGainMin / 4; gain *= gainDecay) {
      for (const set of this.#sets) {
        const { members, size } = set;
        const costOf = (member: number): number =>
          primaries.costOf(member, size) - (member === members[0] ? gain : 0);
        primaries.add(members[0]!, -size);
        const leader = members.reduce((best, member) => (costOf(member) < costOf(best) ? member : best));
        primaries.add(leader, size);
        set.members = [leader, ...members.filter((member) => member !== leader)];
      }
    }
  }

  #primaries(): Load {
    const primaries = new Load(this.#domains.primaryShares);
    for (const { members, size } of this.#sets) primaries.add(members[0]!, size);
    return primaries;
  }

  /** Adds a set to the counts, or with a sign of -1 takes it out. */
  #count({ members, size }: ReplicaSet, sign: number): void {
    for (const member of members) this.#replicas.add(member, sign * size);
    if (this.#names === undefined) return;
    const name = nameOf(members);
    this.#names.set(name, (this.#names.get(name) ?? 0) + sign);
  }

  /** Returns the cost of adding a member to a set that is not counted. */
  #costOf(others: List, member: number, size: number): number {
    const isLast = others.length + 1 === this.#domains.listLength;
    const duplicates = isLast ? (this.#names?.get(nameOf([...others, member])) ?? 0) : 0;
    return this.#replicas.costOf(member, size) + duplicates * duplicateCost;
  }

  /** Returns the member that may join `others` at the lowest cost, if that is below `costMax`. */
  #cheapest(others: List, size: number, costMax: number): number | undefined {
    let best: number | undefined;
    let bestCost = costMax;
    for (let member = 0; member < this.#domains.members.length; member++) {
      if (this.#replicas.costOf(member, size) >= bestCost || !this.#domains.admits(others, member)) continue;
      const cost = this.#costOf(others, member, size);
      if (cost < bestCost) {
        best = member;
        bestCost = cost;
      }
    }
    return best;
  }
}
