/**
 * The difference between two tables: the work that a topology change requires of each node.
 *
 * A node that gains a partition must copy its rows from an old replica. A node that loses one may drop its
 * rows once the new replicas are verified to have them. Changing the primary among existing replicas moves no
 * data.
 */

import { CodedError } from '../base/errors.ts';
import type { Table } from './table.ts';

/** The changes for one node, with partitions in ascending order. */
export interface NodeDifference {
  readonly id: string;
  /** Partitions of which it becomes a replica. */
  readonly gained: readonly number[];
  /** Partitions of which it is no longer a replica. */
  readonly lost: readonly number[];
  readonly primariesGained: readonly number[];
  readonly primariesLost: readonly number[];
}

export interface TableDifference {
  /** The affected nodes, sorted by id. */
  readonly nodes: readonly NodeDifference[];
  /** Partitions whose replica set or order changed, ascending. */
  readonly partitionsChanged: readonly number[];
  readonly membersJoined: readonly string[];
  readonly membersLeft: readonly string[];
  /** Number of partition replicas that must be copied to a new node. */
  readonly replicasMoved: number;
  /** Number of partition replicas that their nodes no longer hold. */
  readonly replicasDropped: number;
  /** Number of partitions whose primary changed. */
  readonly primariesMoved: number;
}

interface Draft {
  readonly id: string;
  readonly gained: number[];
  readonly lost: number[];
  readonly primariesGained: number[];
  readonly primariesLost: number[];
}

/**
 * Compares two tables of the same cluster.
 *
 * @throws CodedError `invalid` if their partition counts differ
 */
export function difference(before: Table, after: Table): TableDifference {
  if (before.partitionCount !== after.partitionCount) {
    throw new CodedError('invalid', 'none', 'ring table: tables of two clusters cannot be compared');
  }
  const drafts = new Map<string, Draft>();
  const draft = (id: string): Draft => {
    let known = drafts.get(id);
    if (!known) {
      known = { id, gained: [], lost: [], primariesGained: [], primariesLost: [] };
      drafts.set(id, known);
    }
    return known;
  };
  const partitionsChanged: number[] = [];
  let replicasMoved = 0;
  let replicasDropped = 0;
  let primariesMoved = 0;
  for (let partition = 0; partition < after.partitionCount; partition++) {
    const old = before.preferenceListOfPartition(partition);
    const now = after.preferenceListOfPartition(partition);
    if (old.length === now.length && old.every((id, place) => id === now[place])) continue;
    partitionsChanged.push(partition);
    for (const id of now) {
      if (old.includes(id)) continue;
      draft(id).gained.push(partition);
      replicasMoved++;
    }
    for (const id of old) {
      if (now.includes(id)) continue;
      draft(id).lost.push(partition);
      replicasDropped++;
    }
    if (old[0] !== now[0]) {
      draft(now[0]!).primariesGained.push(partition);
      draft(old[0]!).primariesLost.push(partition);
      primariesMoved++;
    }
  }
  return {
    nodes: [...drafts.values()].sort((a, b) => (a.id < b.id ? -1 : 1)),
    partitionsChanged,
    membersJoined: after.members.map((member) => member.id).filter((id) => !before.has(id)),
    membersLeft: before.members.map((member) => member.id).filter((id) => !after.has(id)),
    replicasMoved,
    replicasDropped,
    primariesMoved,
  };
}
