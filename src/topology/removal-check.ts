/**
 * Refuses a removal or replacement that could lose an acknowledged write.
 *
 * A write is acknowledged by a majority of its replica set. If the members that are declared gone form such a majority,
 * they may be the only holders of a write. They may also be merely cut off, and go on acknowledging writes that no
 * remaining member will ever see. No node can tell that from a crash, so only `--force` removes them.
 */

import type { Table } from '../ring/table.ts';
import { invalidRequest } from './checks.ts';
import type { Topology } from './topology.ts';

/** What the requesting node knows about the cluster beyond its topology. */
export interface RemovalContext {
  /** The members that have lost data and are still rebuilding. They may lack writes that they acknowledged. */
  readonly rebuilding: readonly string[];
  /** True if a policy in force is not linearizable. With sites, the replicas of a single site then acknowledge writes. */
  readonly hasSiteQuorums: boolean;
}

/**
 * Checks the epoch `after`, which declares the members `names` of `before` gone.
 *
 * Members that are already gone count too, for as long as a table lists them. Both tables of a change count, since a
 * member that is cut off may be an epoch behind, and a rollback returns to the old table.
 *
 * @throws CodedError `invalid`, naming the members and the remedy
 */
export function checkRemoval(
  before: Topology,
  after: Topology,
  names: readonly string[],
  { rebuilding, hasSiteQuorums }: RemovalContext,
): void {
  const isRemoved = (id: string): boolean => before.has(id) && !after.has(id);
  for (const table of tablesInUse(after, hasSiteQuorums)) {
    for (let partition = 0; partition < table.partitionCount; partition++) {
      const replicas = table.preferenceListOfPartition(partition);
      const missing = replicas.filter((id) => !after.has(id) || rebuilding.includes(id)).sort();
      if (2 * missing.length <= replicas.length || !missing.some(isRemoved)) continue;
      const described = missing.map((id) => {
        if (isRemoved(id)) return id;
        return after.has(id) ? `${id} (which has lost data and is rebuilding)` : `${id} (already removed)`;
      });
      throw invalidRequest(describeRefusal(described, replicas.length, names));
    }
  }
}

/** Returns the tables whose replica sets may acknowledge writes. A witness site runs no requests of its own. */
function tablesInUse({ read, other }: Topology, hasSiteQuorums: boolean): Table[] {
  const tables = other === undefined ? [read] : [read, other];
  if (!hasSiteQuorums) return tables;
  const ofSites = tables.flatMap((table) =>
    table.sites.flatMap(({ name, role }) => (role === 'full' ? (table.ofSite(name) ?? []) : [])),
  );
  return [...tables, ...ofSites];
}

function describeRefusal(missing: readonly string[], replicaCount: number, names: readonly string[]): string {
  const share =
    replicaCount === 1
      ? 'is the only replica'
      : `are ${missing.length} of the ${replicaCount} replicas, and so a write quorum,`;
  const [they, are] = names.length === 1 ? ['it', 'is'] : ['they', 'are'];
  return (
    `this could lose acknowledged writes, because ${missing.join(', ')} ${share} of some keys: restart or reconnect ` +
    `${names.join(', ')}; only if ${they} ${are} permanently lost, run "dure node remove ${names.join(' ')} --force"`
  );
}
