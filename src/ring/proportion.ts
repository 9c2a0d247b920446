/**
 * Corrects the result of the search for few replica sets (`replica-sets.ts`), so that every member has its share of replicas and
 * of primaries. That search gives each set one leader, and balances both counts through the sizes of the sets. With unequal weights
 * no sizes satisfy both: of four members with the weights 1, 1, 1 and 0.5, the first three must share 57 % of the partitions.
 *
 * So the replicas are fitted first, with further sets if necessary. The primaries are then fitted by reordering lists, which moves
 * no data and adds no set. A table that is within the tolerance stays as it is.
 */

import type { Domains } from './domains.ts';
import { type List, nameOf, type ReplicaSet } from './replica-sets.ts';

/** A count may differ from its share by this fraction, and by one partition. */
const tolerance = 0.05;
/** Bounds the time in a large cluster. */
const stepsMax = 2 ** 22;

export function isWithinTolerance(count: number, share: number): boolean {
  return Math.abs(count - share) <= tolerance * share + 1;
}

/** Some partitions of a set go to the set that has `members`, which differ from its own by one. */
interface Move {
  readonly from: ReplicaSet;
  readonly members: List;
  readonly size: number;
  readonly gain: number;
}

/** Returns sets in which each member's replicas are within the tolerance, as far as `setCountMax` distinct sets allow. */
export function fitReplicas(
  domains: Domains,
  given: readonly ReplicaSet[],
  setCountMax: number,
): ReplicaSet[] {
  const { replicaShares: shares, listLength } = domains;
  const sets = given.map((set) => ({ ...set }));
  const counts = shares.map(() => 0);
  const count = (members: List, size: number): void => {
    for (const member of members) counts[member]! += size;
  };
  for (const { members, size } of sets) count(members, size);
  for (let steps = 0; steps < stepsMax; steps += sets.length * listLength * shares.length) {
    if (shares.every((share, member) => isWithinTolerance(counts[member]!, share))) break;
    const byName = new Map(sets.filter(({ size }) => size > 0).map((set) => [nameOf(set.members), set]));
    const move = bestMove(domains, sets, counts, byName, byName.size < setCountMax);
    if (move === undefined) break;
    const { from, members, size } = move;
    const to = byName.get(nameOf(members));
    if (to === undefined) sets.push({ members, size });
    else to.size += size;
    from.size -= size;
    count(from.members, -size);
    count(members, size);
  }
  return sets.filter(({ size }) => size > 0);
}

/** Returns the move that lowers the imbalance most: the sum over all members of (partitions − share)² / share. */
function bestMove(
  domains: Domains,
  sets: readonly ReplicaSet[],
  counts: readonly number[],
  byName: ReadonlyMap<string, ReplicaSet>,
  mayAddSet: boolean,
): Move | undefined {
  const inverses = domains.replicaShares.map((share) => 1 / Math.max(share, 1e-6));
  const fullness = counts.map((count, member) => count * inverses[member]!);
  let best: Move | undefined;
  for (const from of sets) {
    for (const [at, giver] of from.members.entries()) {
      for (let taker = 0; taker < counts.length; taker++) {
        const slope = fullness[giver]! - fullness[taker]!;
        const curvature = inverses[giver]! + inverses[taker]!;
        const size = Math.min(from.size, Math.round(slope / curvature));
        const gain = size * (2 * slope - size * curvature);
        if (size <= 0 || gain <= (best?.gain ?? 1e-9)) continue;
        if (!domains.admits(from.members.toSpliced(at, 1), taker)) continue;
        const members = from.members.with(at, taker);
        if (mayAddSet || byName.has(nameOf(members))) best = { from, members, size, gain };
      }
    }
  }
  return best;
}

/** Returns the lists reordered, so that each member whose primaries are not within the tolerance gets its share. */
export function fitPrimaries({ primaryShares: shares }: Domains, given: readonly List[]): List[] {
  const lists = [...given];
  const counts = shares.map(() => 0);
  const held = shares.map((): number[] => []);
  for (const [partition, list] of lists.entries()) {
    counts[list[0]!]!++;
    for (const member of list) held[member]!.push(partition);
  }
  const promote = (partition: number, member: number): void => {
    const list = lists[partition]!;
    counts[list[0]!]!--;
    counts[member]!++;
    lists[partition] = [member, ...list.filter((other) => other !== member)];
  };
  for (const [member, share] of shares.entries()) {
    if (isWithinTolerance(counts[member]!, share)) continue;
    const sign = Math.sign(counts[member]! - share);
    while (sign * (counts[member]! - share) > 0.5) {
      const chain = shortestChain(
        lists,
        held,
        member,
        sign,
        (end) => sign * (shares[end]! - counts[end]!) > 0,
      );
      if (chain === undefined) break;
      for (const { partition, primary } of chain) promote(partition, primary);
    }
  }
  return lists;
}

interface Promotion {
  readonly partition: number;
  readonly primary: number;
}

/**
 * Returns the fewest promotions by which `start` has one primary less, or with a sign of -1 one more, at the expense of a member
 * for which `isEnd` holds. All members in between keep their counts. This is an augmenting path, as in a bipartite matching.
 *
 * @param held the partitions of each member
 */
function shortestChain(
  lists: readonly List[],
  held: readonly (readonly number[])[],
  start: number,
  sign: number,
  isEnd: (member: number) => boolean,
): readonly Promotion[] | undefined {
  const chains = new Map<number, readonly Promotion[]>([[start, []]]);
  for (const [member, chain] of chains) {
    for (const partition of held[member]!) {
      const list = lists[partition]!;
      if (sign > 0 && list[0] !== member) continue;
      for (const next of sign > 0 ? list : [list[0]!]) {
        if (chains.has(next)) continue;
        chains.set(next, [...chain, { partition, primary: sign > 0 ? next : member }]);
        if (isEnd(next)) return chains.get(next);
      }
    }
  }
  return undefined;
}
