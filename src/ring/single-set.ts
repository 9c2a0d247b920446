/**
 * The first table of a site that has no more members than replicas. Every member then holds every partition, and only the order of
 * each list is left to decide. Nodes derive this table from the configuration at each start, and must agree on it, so its result
 * must never change. `test/unit/migrate/old-placement.test.ts` pins it.
 */

import { byteString, utf8Bytes } from '../base/bytes.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { Domains } from './domains.ts';
import type { List } from './replica-sets.ts';

export function singleSetLists({ members, partitionCount, primaryShares: shares }: Domains): List[] {
  const ids = members.map(({ id }) => byteString(utf8Bytes(id)));
  const all = [...members.keys()];
  const byHash = (seed: number, a: number, b: number): number =>
    murmur3(ids[b]!, seed) - murmur3(ids[a]!, seed);

  // Each partition's primary is the member that is furthest below its share, which ends up rounded down or up.
  const counts = all.map(() => 0);
  const isShort = (member: number): number => Number(counts[member]! < Math.floor(shares[member]!));
  const primaries = Array.from({ length: partitionCount }, (_, partition) => {
    const primary = all
      .filter((member) => counts[member]! < Math.ceil(shares[member]!))
      .reduce((best, member) => {
        const lead = counts[member]! * shares[best]! - counts[best]! * shares[member]!;
        return (isShort(best) - isShort(member) || lead || byHash(partition + partitionCount, member, best)) <
          0
          ? member
          : best;
      });
    counts[primary]!++;
    return primary;
  });

  // The other members follow, beginning with the one that is the primary of the fewest later partitions.
  return primaries.map((primary, partition) => {
    counts[primary]!--;
    const others = all.filter((member) => member !== primary);
    return [primary, ...others.sort((a, b) => counts[a]! - counts[b]! || byHash(partition, a, b))];
  });
}
