/**
 * Measures how balanced a table is, and how much a change moves compared with the minimum.
 *
 * Each node is compared with its own weighted fair share (`src/ring/shares.ts`), so 1.00 is exact for any weight.
 * Partitions are indivisible: a node with a share of 10.24 may hold 11, which is 1.07 and still within one
 * partition of its share.
 */

import { Domains } from '../../src/ring/domains.ts';
import type { Table } from '../../src/ring/table.ts';

/** The balance of one kind of count: primaries or replicas. */
export interface Evenness {
  /** The maximum of count / fair share, over nodes with a share of at least one partition. */
  readonly ratioMax: number;
  /** The maximum of count - fair share, in partitions. */
  readonly surplusMax: number;
  /** The maximum of fair share - count, in partitions. */
  readonly deficitMax: number;
}

export interface Balance {
  readonly primaries: Evenness;
  readonly replicas: Evenness;
}

/** What a change moves, and the minimum for any equally balanced table. */
export interface Movement {
  readonly replicasMoved: number;
  readonly replicasMovedMin: number;
  readonly primariesMoved: number;
  readonly primariesMovedMin: number;
}

/** Returns the fair shares of a table's members in partitions, by member index. Only the first site has primaries. */
export function fairSharesOf(table: Table): {
  readonly replicas: readonly number[];
  readonly primaries: readonly number[];
} {
  const [replicas, primaries] = [table.members.map(() => 0), table.members.map(() => 0)];
  const parts =
    table.sites.length === 0 ? [table] : table.sites.flatMap(({ name }) => table.ofSite(name) ?? []);
  for (const [position, part] of parts.entries()) {
    const { replicaShares, primaryShares } = new Domains(
      part.members,
      part.partitionCount,
      part.replicaCount,
    );
    for (const [at, { id }] of part.members.entries()) {
      replicas[table.indexOf(id)] = replicaShares[at]!;
      if (position === 0) primaries[table.indexOf(id)] = primaryShares[at]!;
    }
  }
  return { replicas, primaries };
}

export function balanceOf(table: Table): Balance {
  const fair = fairSharesOf(table);
  return {
    primaries: evenness(table.primaryCounts(), fair.primaries),
    replicas: evenness(table.replicaCounts(), fair.replicas),
  };
}

function evenness(counts: readonly number[], shares: readonly number[]): Evenness {
  let ratioMax = 0;
  let surplusMax = 0;
  let deficitMax = 0;
  counts.forEach((count, member) => {
    const share = shares[member]!;
    if (share >= 1) ratioMax = Math.max(ratioMax, count / share);
    surplusMax = Math.max(surplusMax, count - share);
    deficitMax = Math.max(deficitMax, share - count);
  });
  return { ratioMax, surplusMax, deficitMax };
}

/** Returns the movement between two tables, in partitions. */
export function movementOf(before: Table, after: Table): Movement {
  let replicasMoved = 0;
  let primariesMoved = 0;
  for (let partition = 0; partition < after.partitionCount; partition++) {
    const old = before.preferenceListOfPartition(partition);
    const now = after.preferenceListOfPartition(partition);
    replicasMoved += now.filter((id) => !old.includes(id)).length;
    if (old[0] !== now[0]) primariesMoved++;
  }
  const fair = fairSharesOf(after);
  return {
    replicasMoved,
    replicasMovedMin: movedMin(before, after, before.replicaCounts(), fair.replicas, after.listLength),
    primariesMoved,
    primariesMovedMin: movedMin(before, after, before.primaryCounts(), fair.primaries, 1),
  };
}

/**
 * Returns a lower bound on the moves: the total deficit against the new shares (rounded down), or the number
 * of places that no remaining member held, whichever is greater.
 */
function movedMin(
  before: Table,
  after: Table,
  countsBefore: readonly number[],
  shares: readonly number[],
  placeCount: number,
): number {
  let lacking = 0;
  let staying = 0;
  after.members.forEach((member, index) => {
    const old = before.indexOf(member.id);
    const held = old < 0 ? 0 : countsBefore[old]!;
    staying += held;
    lacking += Math.max(0, Math.floor(shares[index]!) - held);
  });
  return Math.max(lacking, placeCount * after.partitionCount - staying);
}

/** Returns the partitions of which a node is a replica, ascending. */
export function partitionsOf(table: Table, id: string): number[] {
  const all = Array.from({ length: table.partitionCount }, (_, partition) => partition);
  return all.filter((partition) => table.preferenceListOfPartition(partition).includes(id));
}
