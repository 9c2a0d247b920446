/**
 * Assigns the partitions to the replica sets of one site, so that little data moves and the sites stay aligned.
 *
 * A request that spans sites uses a group made of one set of each site. Unaligned sets would give as many such groups as the
 * product of their numbers. So the partitions with the same sets in the other sites form a *class*, and each step gives a set
 * as much of a class as possible. Every step exhausts a class or a set, so there are fewer groups than classes and sets together.
 */

import type { List, ReplicaSet } from './replica-sets.ts';

/** Partitions that are still to be given away. */
type Pool = number[];

/**
 * Returns the list of each partition.
 *
 * @param classes all partitions, by class
 * @param previous the previous list of each partition; empty for an initial table
 */
export function assign(
  sets: readonly ReplicaSet[],
  classes: readonly Pool[],
  previous: readonly List[],
): List[] {
  const lists: List[] = [];
  const room = sets.map(({ size }) => size);
  const quotas = classes.map((): ReplicaSet[] => []);
  const left = classes.map(({ length }) => length);
  for (const [from, to] of byOverlap(classes, sets, previous)) {
    const size = Math.min(left[from]!, room[to]!);
    if (size > 0) quotas[from]!.push({ members: sets[to]!.members, size });
    left[from]! -= size;
    room[to]! -= size;
  }
  for (const [at, own] of quotas.entries()) {
    const pools = [...Map.groupBy(classes[at]!, (partition) => previous[partition]?.join()).values()];
    for (const [from, to] of byOverlap(pools, own, previous)) {
      const quota = own[to]!;
      for (; quota.size > 0 && pools[from]!.length > 0; quota.size--)
        lists[pools[from]!.shift()!] = quota.members;
    }
  }
  return lists;
}

/**
 * Returns all pairs of a pool and a set, as indexes. Those come first in which the set's members already hold most of the
 * pool's replicas, and among them those that keep their leader.
 */
function* byOverlap(
  pools: readonly Pool[],
  sets: readonly ReplicaSet[],
  previous: readonly List[],
): Generator<readonly [number, number]> {
  const overlaps = pools.flatMap((pool) => {
    const held = Map.groupBy(
      pool.flatMap((partition) => previous[partition] ?? []),
      (member) => member,
    );
    const led = Map.groupBy(pool, (partition) => previous[partition]?.[0]);
    return sets.map(({ members }) => {
      const replicas = members.reduce((sum, member) => sum + (held.get(member)?.length ?? 0), 0);
      return (replicas + (led.get(members[0])?.length ?? 0) / 2) / pool.length;
    });
  });
  for (const pair of [...overlaps.keys()].sort((a, b) => overlaps[b]! - overlaps[a]!))
    yield [Math.floor(pair / sets.length), pair % sets.length];
}
