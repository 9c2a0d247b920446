/**
 * The initial table of releases 0.1.0 to 0.3.0. Their clusters derive it from the configuration at each start, so any
 * change of its result would lose their data. `test/unit/migrate/old-placement.test.ts` pins it.
 *
 * It places every partition by itself, and so has up to one replica set for each. Each member gets its share, rounded
 * down (`low`) or up (`high`): first greedily, and then along the cheapest chains of moves, as in a minimum-cost flow.
 * Those releases had one member on each machine.
 */

import { assert } from '../base/assert.ts';
import { byteString, utf8Bytes } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Domains } from '../ring/domains.ts';
import type { List } from '../ring/replica-sets.ts';

/** A vacant place, or no member. */
const none = -1;
/** Costs in a chain: of ending at a member that needs nothing, of displacing a primary, and of each link. */
const costUnneeded = 64;
const costPrimary = 8;
const costLink = 1;
const eveningPassesMax = 64;
const gapMin = 1e-6;

export function oldPlacement(domains: Domains): List[] {
  const { partitionCount, members } = domains;
  const ids = members.map(({ id }) => byteString(utf8Bytes(id)));
  const partitions = Array.from({ length: partitionCount }, (_, partition) => partition);
  const all = [...members.keys()];
  const replicas: Places = new Places(partitionCount, domains.listLength, {
    shares: domains.replicaShares,
    candidates: () => all,
    mayMove: (list, from, to) =>
      from === none ? domains.admits(list, to) : maySwap(domains, list, from, to),
    isPrimary: (partition, member) => primaries.has(partition, member),
    tie: (partition, member) => murmur3(ids[member]!, partition),
  });
  const primaries: Places = new Places(partitionCount, 1, {
    shares: domains.primaryShares,
    candidates: (partition) => replicas.lists[partition]!,
    mayMove: () => true,
    isPrimary: () => false,
    tie: (partition, member) => murmur3(ids[member]!, partition + partitionCount),
  });
  const seed = ids.reduce((hash, id, member) => (replicas.needs(member) ? murmur3(id, hash) : hash), 0);
  const keys = partitions.map((partition) => murmur3(String(partition), seed));
  const order = partitions.toSorted((a, b) => keys[a]! - keys[b]!);

  placePrimaries(all, replicas, primaries);
  replicas.fill();
  for (const partition of order) handOverPrimary(partition, replicas, primaries);
  replicas.balance(order);
  if (domains.zoneLow.length === 1) replicas.evenOut();
  for (const [partition, [primary]] of primaries.lists.entries())
    if (primary !== none && !replicas.has(partition, primary!)) primaries.move(partition, primary!, none);
  primaries.fill();
  primaries.balance(order);
  return replicas.lists.map((list, partition) => {
    const primary = primaries.lists[partition]![0]!;
    return list.with(list.indexOf(primary), list[0]!).with(0, primary);
  });
}

/** Unlike `Domains.admits`, this does not count on a vacancy to make up for a zone's loss. */
function maySwap({ zoneOf, zoneLow, zoneHigh }: Domains, list: List, from: number, to: number): boolean {
  const loses = zoneOf[from]!;
  const gains = zoneOf[to]!;
  const countIn = (zone: number): number => list.filter((member) => zoneOf[member] === zone).length;
  return loses === gains || (countIn(loses) > zoneLow[loses]! && countIn(gains) < zoneHigh[gains]!);
}

/** Gives each partition its first replica, which is also its primary. */
function placePrimaries(all: List, replicas: Places, primaries: Places): void {
  let unneeded = primaries.low.reduce((rest, low) => rest - low, primaries.lists.length);
  for (const partition of primaries.lists.keys()) {
    let best = none;
    for (const member of all) {
      if (!(unneeded > 0 ? primaries.hasRoom(member) : primaries.needs(member))) continue;
      if (!replicas.hasRoom(member)) continue;
      if (best !== none && replicas.needs(best) && !replicas.needs(member)) continue;
      if (best === none || primaries.isBehind(partition, member, best)) best = member;
    }
    if (best === none) continue;
    if (!primaries.needs(best)) unneeded--;
    replicas.move(partition, none, best);
    primaries.move(partition, none, best);
  }
}

/** If the primary and a replica can both be spared, moves both roles to a member that needs both. */
function handOverPrimary(partition: number, replicas: Places, primaries: Places): void {
  const primary = primaries.lists[partition]![0]!;
  if (!primaries.spares(primary)) return;
  const donors = replicas.lists[partition]!.filter((member) => replicas.spares(member));
  for (const donor of donors.sort((a, b) => (replicas.isBehind(partition, a, b) ? 1 : -1))) {
    const to = replicas.best(partition, donor, (member) => primaries.needs(member) && replicas.needs(member));
    if (to === none) continue;
    replicas.move(partition, donor, to);
    primaries.move(partition, primary, to);
    return;
  }
}

interface Rules {
  readonly shares: readonly number[];
  readonly candidates: (partition: number) => List;
  /** Returns true if `to` may take the place of `from` in a list, which is given without its vacancies. */
  readonly mayMove: (list: List, from: number, to: number) => boolean;
  readonly isPrimary: (partition: number, member: number) => boolean;
  /** The greater value wins. */
  readonly tie: (partition: number, member: number) => number;
}

/** The last move of the cheapest known chain to a member. */
interface Link {
  readonly cost: number;
  readonly partition: number;
  readonly from: number;
}

/** The holders of one role, replica or primary, in all partitions. */
class Places {
  readonly lists: readonly number[][];
  readonly low: readonly number[];
  readonly #high: readonly number[];
  readonly #counts: number[];
  readonly #rules: Rules;

  constructor(partitionCount: number, listLength: number, rules: Rules) {
    this.lists = Array.from({ length: partitionCount }, () => new Array<number>(listLength).fill(none));
    this.low = rules.shares.map(Math.floor);
    this.#high = rules.shares.map(Math.ceil);
    this.#counts = rules.shares.map(() => 0);
    this.#rules = rules;
  }

  has(partition: number, member: number): boolean {
    return this.lists[partition]!.includes(member);
  }

  needs(member: number): boolean {
    return this.#counts[member]! < this.low[member]!;
  }

  spares(member: number): boolean {
    return member !== none && this.#counts[member]! > this.low[member]!;
  }

  hasRoom(member: number): boolean {
    return this.#counts[member]! < this.#high[member]!;
  }

  #isOver(member: number): boolean {
    return this.#counts[member]! > this.#high[member]!;
  }

  move(partition: number, from: number, to: number): void {
    const list = this.lists[partition]!;
    assert(list.includes(from), 'a place moves from its holder');
    list[list.indexOf(from)] = to;
    if (from !== none) this.#counts[from]!--;
    if (to !== none) this.#counts[to]!++;
  }

  #mayMove(partition: number, from: number, to: number): boolean {
    if (this.has(partition, to)) return false;
    const holders = this.lists[partition]!.filter((member) => member !== none);
    return this.#rules.mayMove(holders, from, to);
  }

  /** Returns true if `a` is in need and `b` is not, or else if it is further below its share. */
  isBehind(partition: number, a: number, b: number): boolean {
    if (this.needs(a) !== this.needs(b)) return this.needs(a);
    const { shares, tie } = this.#rules;
    const byShare = this.#counts[b]! * shares[a]! - this.#counts[a]! * shares[b]!;
    return (byShare || tie(partition, a) - tie(partition, b) || b - a) > 0;
  }

  /** Returns the candidate furthest behind that is `wanted` and may take the place of `from`. */
  best(partition: number, from: number, wanted: (member: number) => boolean): number {
    let best = none;
    for (const member of this.#rules.candidates(partition)) {
      if (!wanted(member) || (best !== none && !this.isBehind(partition, member, best))) continue;
      if (this.#mayMove(partition, from, member)) best = member;
    }
    return best;
  }

  /** Fills vacancies with members that have room. One that needs every remaining partition comes first. */
  fill(): void {
    const vacant = [...this.lists.keys()].filter((partition) => this.has(partition, none));
    for (const [at, partition] of vacant.entries()) {
      const isUrgent = (member: number): boolean =>
        this.low[member]! - this.#counts[member]! >= vacant.length - at;
      while (this.has(partition, none)) {
        const urgent = this.best(partition, none, isUrgent);
        const to = urgent === none ? this.best(partition, none, (member) => this.hasRoom(member)) : urgent;
        if (to === none) break;
        this.move(partition, none, to);
      }
    }
  }

  /** Moves places to the members in need, and fills the remaining vacancies: first directly, then by chains. */
  balance(order: readonly number[]): void {
    const all = [...this.low.keys()];
    const lacking = new Set(all.filter((member) => this.needs(member)));
    while (order.filter((partition) => this.#moveDirectly(partition, lacking)).length > 0);
    for (const partition of this.lists.keys()) {
      while (this.has(partition, none)) {
        const takers = this.#rules.candidates(partition).filter((to) => this.#mayMove(partition, none, to));
        if (this.#chain(takers, partition, true)) continue;
        const to = this.best(partition, none, () => true);
        assert(to !== none, 'the zone bounds leave a candidate for each replica');
        this.move(partition, none, to);
      }
    }
    let attempts = this.#counts.reduce(
      (sum, count, member) =>
        sum + 1 + 2 * Math.max(0, count - this.#high[member]!, this.low[member]! - count),
      0,
    );
    const over = (): List => all.filter((member) => this.#isOver(member));
    const sparing = (): List => all.filter((member) => this.spares(member));
    while (attempts-- > 0 && this.#chain(over(), none, true));
    while (attempts-- > 0 && this.#chain(sparing(), none, over().length > 0, lacking));
  }

  #moveDirectly(partition: number, lacking: ReadonlySet<number>): boolean {
    return this.lists[partition]!.some((from) => {
      if (!this.spares(from) || this.#rules.isPrimary(partition, from)) return false;
      const to = this.best(partition, from, (member) => this.needs(member) && lacking.has(member));
      if (to !== none) this.move(partition, from, to);
      return to !== none;
    });
  }

  /**
   * Applies the cheapest chain of moves from one of `starts` to a member in need (Dijkstra). Returns false if there is none.
   *
   * @param vacancy the partition whose vacancy the first member takes, if any
   * @param isForced true if the chain may also end at a member that merely has room
   * @param recipients if given, the need of other members is ignored
   */
  #chain(starts: List, vacancy: number, isForced: boolean, recipients?: ReadonlySet<number>): boolean {
    const links = new Map(
      starts.map((member): [number, Link] => [member, { cost: 0, partition: vacancy, from: none }]),
    );
    const open = new Set(starts);
    const costOf = (member: number): number => links.get(member)?.cost ?? Number.POSITIVE_INFINITY;
    let end = none;
    let endCost = Number.POSITIVE_INFINITY;
    while (open.size > 0) {
      const from = [...open].reduce((a, b) => ((costOf(a) - costOf(b) || a - b) < 0 ? a : b));
      if (costOf(from) >= endCost) break;
      open.delete(from);
      const isNeeded = this.needs(from) && (recipients?.has(from) ?? true);
      const total = costOf(from) + (isNeeded ? 0 : costUnneeded);
      if (total < endCost && (isNeeded || (isForced && this.hasRoom(from)))) {
        end = from;
        endCost = total;
      }
      for (const partition of this.lists.keys()) {
        if (!this.has(partition, from)) continue;
        const cost = costOf(from) + costLink + (this.#rules.isPrimary(partition, from) ? costPrimary : 0);
        for (const to of this.#rules.candidates(partition)) {
          if (cost >= costOf(to) || !this.#mayMove(partition, from, to)) continue;
          links.set(to, { cost, partition, from });
          open.add(to);
        }
      }
    }
    const path: number[] = [];
    for (let to = end; to !== none && links.get(to)!.partition !== none; to = links.get(to)!.from)
      path.unshift(to);
    for (const to of path) {
      const { partition, from } = links.get(to)!;
      // An earlier move of the chain may have made this one invalid.
      if (!this.has(partition, from) || !this.#mayMove(partition, from, to)) break;
      this.move(partition, from, to);
    }
    return end !== none;
  }

  /** Exchanges members between lists of light and of heavy members, which changes no member's count. */
  evenOut(): void {
    const { shares } = this.#rules;
    for (let pass = 0, hasExchanged = true; hasExchanged && pass < eveningPassesMax; pass++) {
      const weights = this.lists.map((list) => list.reduce((sum, member) => sum + shares[member]!, 0));
      const order = [...weights.keys()].sort((a, b) => weights[a]! - weights[b]!);
      hasExchanged = false;
      for (const [at, light] of order.slice(0, order.length >> 1).entries()) {
        const heavy = order.at(-1 - at)!;
        if (this.#exchange(light, heavy, weights[heavy]! - weights[light]!)) hasExchanged = true;
      }
    }
  }

  /** Exchanges the pair of members that best halves the gap. */
  #exchange(light: number, heavy: number, gap: number): boolean {
    const { shares } = this.#rules;
    let bestA = none;
    let bestB = none;
    let bestLeft = gap - gapMin;
    for (const a of this.lists[light]!) {
      for (const b of this.lists[heavy]!) {
        const left = Math.abs(gap - 2 * (shares[b]! - shares[a]!));
        if (left < bestLeft && this.#mayMove(light, a, b) && this.#mayMove(heavy, b, a)) {
          bestA = a;
          bestB = b;
          bestLeft = left;
        }
      }
    }
    if (bestA === none) return false;
    this.move(light, bestA, bestB);
    this.move(heavy, bestB, bestA);
    return true;
  }
}
