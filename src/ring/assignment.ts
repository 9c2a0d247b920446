/**
 * Assigns members to the places of partitions, so that each member reaches its fair share with as few moves
 * as possible.
 *
 * Each partition has N places, of which a member holds at most one, and each zone has a minimum and a maximum
 * number of places per partition. A member should hold its share rounded down (`low`) or up (`high`). Below
 * `low` it needs a place, and below `high` it has room for one; above `low` it can spare one, and above
 * `high` it must give one up.
 *
 * A move is either direct or a chain: A gives B its place in one partition, and B gives C its place in
 * another. Chains are the augmenting paths of a minimum-cost flow (Ford and Fulkerson 1962; Dijkstra 1959 for
 * the cheapest one), so every feasible share is reached.
 *
 * `placement.ts` uses this twice: for replicas (N places, open to all members) and for primaries (one place,
 * open to the partition's replicas).
 */

import { assert } from '../base/assert.ts';

/** Marks a vacant place, or "no member". */
export const NO_MEMBER = 0xffff;

/** Costs of a move, of displacing a favoured holder, and of a link in a chain. */
const COST_MOVE = 64;
const COST_DISTURB = 8;
const COST_LINK = 1;
const UNREACHED = 0x7fffffff;

/** `evenOut` stops after this many passes, or when no exchange narrows a gap by `GAP_MIN`. */
const EVENING_PASSES = 64;
const GAP_MIN = 1e-6;

/** Dijkstra's state per member: the cost to reach it, its predecessor, and the partition of that link. */
interface Search {
  readonly cost: Int32Array;
  readonly donor: Uint16Array;
  readonly at: Uint16Array;
  readonly done: Uint8Array;
}

export interface AssignmentOptions {
  readonly memberCount: number;
  readonly partitionCount: number;
  readonly placeCount: number;
  /** The zone of each member, and each zone's bounds per partition. */
  readonly zoneOf: readonly number[];
  readonly zoneLow: readonly number[];
  readonly zoneHigh: readonly number[];
  /** Each member's fair share, in places. The shares add up to the total number of places. */
  readonly shares: readonly number[];
  /** Returns the members that may hold a place of a partition. */
  readonly candidates: (partition: number) => Uint16Array;
  /**
   * Returns true if the member should preferably stay in the partition, although leaving costs no extra move.
   */
  readonly favoured: (partition: number, member: number) => boolean;
  /** Tie-breaker: the greater value wins. */
  readonly tie: (partition: number, member: number) => number;
}

export class Assignment {
  readonly #options: AssignmentOptions;
  readonly #places: Uint16Array;
  readonly #held: Uint8Array;
  readonly #heldBefore: Uint8Array;
  readonly #zoneCounts: Uint8Array;
  readonly #sizes: Uint8Array;
  /** How many places each member holds. */
  readonly counts: number[];
  readonly #low: readonly number[];
  readonly #high: readonly number[];

  constructor(options: AssignmentOptions) {
    const { memberCount, partitionCount, placeCount, zoneLow } = options;
    this.#options = options;
    this.#places = new Uint16Array(partitionCount * placeCount).fill(NO_MEMBER);
    this.#held = new Uint8Array(partitionCount * memberCount);
    this.#heldBefore = new Uint8Array(partitionCount * memberCount);
    this.#zoneCounts = new Uint8Array(partitionCount * zoneLow.length);
    this.#sizes = new Uint8Array(partitionCount);
    this.counts = new Array<number>(memberCount).fill(0);
    this.#low = options.shares.map(Math.floor);
    this.#high = options.shares.map(Math.ceil);
  }

  /** Returns a view of a partition's members, with `NO_MEMBER` for a vacant place. */
  placesOf(partition: number): Uint16Array {
    const { placeCount } = this.#options;
    return this.#places.subarray(partition * placeCount, (partition + 1) * placeCount);
  }

  has(partition: number, member: number): boolean {
    return this.#held[partition * this.#options.memberCount + member] === 1;
  }

  vacancies(partition: number): number {
    return this.#options.placeCount - this.#sizes[partition]!;
  }

  /** Returns true if the member holds more than its share rounded up. */
  over(member: number): boolean {
    return this.counts[member]! > this.#high[member]!;
  }

  /** Returns true if the member holds more than its share rounded down. */
  spares(member: number): boolean {
    return this.counts[member]! > this.#low[member]!;
  }

  /** Returns true if the member holds less than its share rounded down. */
  needs(member: number): boolean {
    return this.counts[member]! < this.#low[member]!;
  }

  /** Returns true if the member holds less than its share rounded up. */
  hasRoom(member: number): boolean {
    return this.counts[member]! < this.#high[member]!;
  }

  /** Records the current assignment as the baseline: keeping a place is free, and anything else is a move. */
  markBaseline(): void {
    this.#heldBefore.set(this.#held);
  }

  /** Assigns a vacant place of a partition to a member. */
  add(partition: number, member: number): void {
    const place = this.placesOf(partition).indexOf(NO_MEMBER);
    assert(
      place >= 0 && !this.has(partition, member),
      'a member is added to a vacant position, at most once per partition',
    );
    this.#set(partition, place, member);
  }

  /** Vacates a member's place in a partition. */
  remove(partition: number, member: number): void {
    const place = this.placesOf(partition).indexOf(member);
    assert(place >= 0, 'a removed member is a replica of the partition');
    this.#clear(partition, place);
  }

  /** Transfers a place in a partition from one member to another. */
  swap(partition: number, from: number, to: number): void {
    const place = this.placesOf(partition).indexOf(from);
    assert(place >= 0 && !this.has(partition, to), 'a replica moves from a holder to a non-holder');
    this.#clear(partition, place);
    this.#set(partition, place, to);
  }

  /** Returns true if the zone bounds allow the member to take a vacant place of the partition. */
  mayAdd(partition: number, member: number): boolean {
    if (this.has(partition, member)) return false;
    const { zoneOf, zoneLow, zoneHigh } = this.#options;
    const base = partition * zoneLow.length;
    const zone = zoneOf[member]!;
    const count = this.#zoneCounts[base + zone]!;
    if (count >= zoneHigh[zone]!) return false;
    if (count < zoneLow[zone]!) return true;
    let owed = 0;
    for (let other = 0; other < zoneLow.length; other++) {
      owed += Math.max(0, zoneLow[other]! - this.#zoneCounts[base + other]!);
    }
    return this.vacancies(partition) > owed;
  }

  /** Returns true if `from`, a member of the partition, may transfer its place to `to`. */
  maySwap(partition: number, from: number, to: number): boolean {
    if (this.has(partition, to)) return false;
    const { zoneOf, zoneLow, zoneHigh } = this.#options;
    const zoneFrom = zoneOf[from]!;
    const zoneTo = zoneOf[to]!;
    if (zoneFrom === zoneTo) return true;
    const base = partition * zoneLow.length;
    return (
      this.#zoneCounts[base + zoneFrom]! > zoneLow[zoneFrom]! &&
      this.#zoneCounts[base + zoneTo]! < zoneHigh[zoneTo]!
    );
  }

  /**
   * Returns true if `a` has priority over `b`: a member in need comes first, then the one further below its
   * share.
   */
  behind(partition: number, a: number, b: number): boolean {
    if (this.needs(a) !== this.needs(b)) return this.needs(a);
    const { shares, tie } = this.#options;
    const byPart = this.counts[b]! * shares[a]! - this.counts[a]! * shares[b]!;
    if (byPart !== 0) return byPart > 0;
    const byTie = tie(partition, a) - tie(partition, b);
    return byTie !== 0 ? byTie > 0 : a < b;
  }

  /**
   * Fills vacancies with the members furthest below their share. A member that needs every remaining
   * partition to reach its share comes first.
   */
  fill(): void {
    let left = 0;
    for (let partition = 0; partition < this.#options.partitionCount; partition++) {
      if (this.vacancies(partition) > 0) left++;
    }
    for (let partition = 0; partition < this.#options.partitionCount; partition++) {
      if (this.vacancies(partition) === 0) continue;
      while (this.vacancies(partition) > 0) {
        const member = this.#neediest(partition, left);
        if (member === NO_MEMBER) break;
        this.add(partition, member);
      }
      left--;
    }
  }

  #neediest(partition: number, partitionsLeft: number): number {
    let best = NO_MEMBER;
    let bestMust = false;
    for (const member of this.#options.candidates(partition)) {
      if (!this.hasRoom(member) || !this.mayAdd(partition, member)) continue;
      const must = this.#low[member]! - this.counts[member]! >= partitionsLeft;
      if (best !== NO_MEMBER && (bestMust === must ? !this.behind(partition, member, best) : bestMust))
        continue;
      best = member;
      bestMust = must;
    }
    return best;
  }

  /**
   * Returns the highest-priority candidate that satisfies `fit` and may take the place of `from`, or
   * `NO_MEMBER`.
   */
  bestRecipient(partition: number, from: number, fit: (member: number) => boolean): number {
    let best = NO_MEMBER;
    for (const member of this.#options.candidates(partition)) {
      if (!fit(member) || !this.maySwap(partition, from, member)) continue;
      if (best === NO_MEMBER || this.behind(partition, member, best)) best = member;
    }
    return best;
  }

  /**
   * Returns the members for which places are taken even from members within their share: those two or more
   * below their share rounded down, or with no place at all. A deficit of one is tolerated, since fixing it
   * costs an extra move. In an initial table (`isInitial`) moves are free, so no deficit is tolerated.
   */
  lacking(isInitial: boolean): Set<number> {
    const found = new Set<number>();
    this.counts.forEach((count, member) => {
      const lack = this.#low[member]! - count;
      if (lack >= 2 || (lack === 1 && (isInitial || count === 0))) found.add(member);
    });
    return found;
  }

  /** Returns the number of vacancies that no member needs, which `fill` may give to any member with room. */
  unneeded(): number {
    let sum = 0;
    for (let partition = 0; partition < this.#options.partitionCount; partition++)
      sum += this.vacancies(partition);
    this.counts.forEach((count, member) => {
      sum -= Math.max(0, this.#low[member]! - count);
    });
    return sum;
  }

  /**
   * Makes direct moves in the given partition order, skipping favoured holders: from overloaded members to
   * those in need, then from those that can spare a place to `lacking`, then from overloaded members to any
   * with room.
   */
  shift(order: Uint16Array, lacking: ReadonlySet<number>): void {
    const over = (member: number): boolean => this.over(member);
    const spares = (member: number): boolean => this.spares(member);
    this.#shiftFrom(order, over, (member) => this.needs(member));
    this.#shiftFrom(order, spares, (member) => this.needs(member) && lacking.has(member));
    this.#shiftFrom(order, over, (member) => this.hasRoom(member));
  }

  #shiftFrom(
    order: Uint16Array,
    gives: (member: number) => boolean,
    takes: (member: number) => boolean,
  ): void {
    for (let moved = true; moved; ) {
      moved = false;
      for (const partition of order) {
        for (const member of this.placesOf(partition).slice()) {
          if (member === NO_MEMBER || !gives(member) || this.#options.favoured(partition, member)) continue;
          const recipient = this.bestRecipient(partition, member, takes);
          if (recipient === NO_MEMBER) continue;
          this.swap(partition, member, recipient);
          moved = true;
          break;
        }
      }
    }
  }

  /**
   * Evens out the weights of the lists (the sum of their members' shares) by exchanges between a light and a
   * heavy list, which change no member's count. Otherwise some partitions would have only light nodes, and
   * decommissioning a heavy node would move more data than it held. Used only for an initial table, because
   * an exchange moves data.
   */
  evenOut(): void {
    const { partitionCount, shares } = this.#options;
    const weightOf = (partition: number): number =>
      this.placesOf(partition).reduce((sum, member) => sum + shares[member]!, 0);
    for (let pass = 0; pass < EVENING_PASSES; pass++) {
      const weights = Array.from({ length: partitionCount }, (_, partition) => weightOf(partition));
      const order = [...weights.keys()].sort((a, b) => weights[a]! - weights[b]! || a - b);
      let exchanged = false;
      for (let light = 0, heavy = partitionCount - 1; light < heavy; light++, heavy--) {
        const gap = weights[order[heavy]!]! - weights[order[light]!]!;
        if (this.#exchange(order[light]!, order[heavy]!, gap)) exchanged = true;
      }
      if (!exchanged) return;
    }
  }

  /** Exchanges the pair of members that best halves the gap between a light and a heavy partition. */
  #exchange(light: number, heavy: number, gap: number): boolean {
    const { shares } = this.#options;
    let [bestA, bestB, bestLeft] = [NO_MEMBER, NO_MEMBER, gap - GAP_MIN];
    for (const a of this.placesOf(light)) {
      for (const b of this.placesOf(heavy)) {
        const left = Math.abs(gap - 2 * (shares[b]! - shares[a]!));
        if (left >= bestLeft || !this.maySwap(light, a, b) || !this.maySwap(heavy, b, a)) continue;
        [bestA, bestB, bestLeft] = [a, b, left];
      }
    }
    if (bestA === NO_MEMBER) return false;
    this.swap(light, bestA, bestB);
    this.swap(heavy, bestB, bestA);
    return true;
  }

  /**
   * Resolves the rest with chains: from each vacancy, then from overloaded members, then to `lacking`. A
   * share that zones or lists make infeasible stays unmet, but no place is left vacant.
   */
  reroute(lacking: ReadonlySet<number>): void {
    const { partitionCount, memberCount } = this.#options;
    const allMembers = new Set(this.counts.keys());
    for (let partition = 0; partition < partitionCount; partition++) {
      while (this.vacancies(partition) > 0) {
        if (!this.#chain(partition, () => false, allMembers)) this.#forceFill(partition);
      }
    }
    let attempts = memberCount;
    for (let member = 0; member < memberCount; member++) {
      attempts += 2 * Math.max(0, this.counts[member]! - this.#high[member]!);
      attempts += 2 * Math.max(0, this.#low[member]! - this.counts[member]!);
    }
    while (attempts-- > 0 && this.#chain(NO_MEMBER, (member) => this.over(member), allMembers));
    while (attempts-- > 0 && this.#chain(NO_MEMBER, (member) => this.spares(member), lacking));
  }

  /** Fills a vacancy with the least loaded eligible member, even if that has no room. */
  #forceFill(partition: number): void {
    let best = NO_MEMBER;
    for (const member of this.#options.candidates(partition)) {
      if (!this.mayAdd(partition, member)) continue;
      if (best === NO_MEMBER || this.behind(partition, member, best)) best = member;
    }
    assert(best !== NO_MEMBER, 'the zone bounds leave a candidate for each replica');
    this.add(partition, best);
  }

  /**
   * Finds and applies the cheapest chain from a vacancy, or from any giver, to a member in need. If the
   * source is a vacancy or an overloaded member, the chain may also end at a member with room, at the cost of
   * one more move. Returns false if there is no chain.
   */
  #chain(vacancy: number, gives: (member: number) => boolean, recipients: ReadonlySet<number>): boolean {
    const { memberCount } = this.#options;
    const search: Search = {
      cost: new Int32Array(memberCount).fill(UNREACHED),
      donor: new Uint16Array(memberCount).fill(NO_MEMBER),
      at: new Uint16Array(memberCount).fill(NO_MEMBER),
      done: new Uint8Array(memberCount),
    };
    let must = vacancy !== NO_MEMBER;
    if (vacancy === NO_MEMBER) {
      for (let member = 0; member < memberCount; member++) {
        if (!gives(member)) continue;
        search.cost[member] = 0;
        must ||= this.over(member);
      }
    } else {
      for (const member of this.#options.candidates(vacancy)) {
        if (!this.mayAdd(vacancy, member)) continue;
        search.cost[member] = COST_LINK + (this.#isNew(vacancy, member) ? COST_MOVE : 0);
        search.at[member] = vacancy;
      }
    }
    let end = NO_MEMBER;
    let endCost = UNREACHED;
    for (;;) {
      const nearest = nearestOf(search);
      if (nearest === NO_MEMBER || search.cost[nearest]! >= endCost) break;
      const needs = recipients.has(nearest) && this.needs(nearest);
      const extra = needs ? 0 : must && this.hasRoom(nearest) ? COST_MOVE : UNREACHED;
      if (extra < UNREACHED && search.cost[nearest]! + extra < endCost) {
        end = nearest;
        endCost = search.cost[nearest]! + extra;
      }
      search.done[nearest] = 1;
      this.#relax(nearest, search);
    }
    if (end === NO_MEMBER) return false;
    this.#apply(end, search);
    return true;
  }

  #relax(from: number, search: Search): void {
    const { partitionCount, candidates, favoured } = this.#options;
    const { cost, donor, at, done } = search;
    const least = cost[from]! + COST_LINK;
    for (let partition = 0; partition < partitionCount; partition++) {
      if (!this.has(partition, from)) continue;
      const leave =
        least +
        (favoured(partition, from) ? COST_DISTURB : 0) -
        (this.#isNew(partition, from) ? COST_MOVE : 0);
      for (const to of candidates(partition)) {
        if (to === NO_MEMBER || done[to]! || cost[to]! <= least) continue;
        // A place that has already moved may move again for free, but never at a negative cost.
        const sum = Math.max(least, leave + (this.#isNew(partition, to) ? COST_MOVE : 0));
        if (sum >= cost[to]! || !this.maySwap(partition, from, to)) continue;
        cost[to] = sum;
        donor[to] = from;
        at[to] = partition;
      }
    }
  }

  /** Applies a chain's moves in order, and stops at one that an earlier move has made invalid. */
  #apply(end: number, search: Search): void {
    const { donor, at } = search;
    const links: number[] = [];
    for (let member = end; member !== NO_MEMBER && at[member] !== NO_MEMBER; member = donor[member]!) {
      links.push(member);
    }
    for (const to of links.reverse()) {
      const partition = at[to]!;
      const from = donor[to]!;
      if (from === NO_MEMBER) this.add(partition, to);
      else if (this.has(partition, from) && this.maySwap(partition, from, to)) this.swap(partition, from, to);
      else return;
    }
  }

  #isNew(partition: number, member: number): boolean {
    return this.#heldBefore[partition * this.#options.memberCount + member] === 0;
  }

  #set(partition: number, place: number, member: number): void {
    const { memberCount, placeCount, zoneOf, zoneLow } = this.#options;
    this.#places[partition * placeCount + place] = member;
    this.#held[partition * memberCount + member] = 1;
    this.#zoneCounts[partition * zoneLow.length + zoneOf[member]!]!++;
    this.#sizes[partition]!++;
    this.counts[member]!++;
  }

  #clear(partition: number, place: number): void {
    const { memberCount, placeCount, zoneOf, zoneLow } = this.#options;
    const member = this.#places[partition * placeCount + place]!;
    this.#places[partition * placeCount + place] = NO_MEMBER;
    this.#held[partition * memberCount + member] = 0;
    this.#zoneCounts[partition * zoneLow.length + zoneOf[member]!]!--;
    this.#sizes[partition]!--;
    this.counts[member]!--;
  }
}

/** Returns the cheapest reachable member that has not been visited, or `NO_MEMBER`. */
function nearestOf({ cost, done }: Search): number {
  let nearest = NO_MEMBER;
  let least = UNREACHED;
  for (let member = 0; member < cost.length; member++) {
    if (done[member] || cost[member]! >= least) continue;
    nearest = member;
    least = cost[member]!;
  }
  return nearest;
}
