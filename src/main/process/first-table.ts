/**
 * The table of epoch 1, which is derived from the configuration at each start. A cluster of release 0.3.0 or earlier keeps
 * the table of those releases, and `identity.json` says which one a node uses.
 *
 * A node with an empty directory cannot know, and assumes a new cluster. Nodes with different first tables never connect
 * (`src/wire/handshake.ts`). If it meets a peer with the released table before it has stored a row, it starts again with that.
 */

import { oldPlacement } from '../../migrate/migrate.ts';
import type { Storage } from '../../ports/storage.ts';
import { place } from '../../ring/placement.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import type { Table } from '../../ring/table.ts';
import type { NodeConfig } from '../config/config.ts';
import { readIdentity, writeIdentity } from './identity-file.ts';

/** The node must start again, with the released table. */
export class ReleasedClusterError extends Error {
  constructor() {
    super(
      "this node assumed a new cluster, but its peers have an earlier release's ring; no data is lost or damaged; " +
        'start it again, and it uses their ring',
    );
  }
}

/** The memory engine keeps no rows across an upgrade, so it has no reason to keep the released table. */
export function hasReleasedTable(config: NodeConfig): boolean {
  const identity = readIdentity(config);
  if (identity?.firstTable !== undefined) return identity.firstTable === 'released';
  return identity !== undefined && identity.engine !== 'memory';
}

export function firstTableOf(
  { members, partitions, replicas, sites }: NodeConfig,
  isReleased: boolean,
): Table {
  const style = isReleased ? oldPlacement : undefined;
  return place(undefined, members, { partitionCount: partitions, replicaCount: replicas, sites, style });
}

/**
 * Records that this node belongs to a cluster with the released table, and calls `restart`. Does nothing if the node already
 * has rows, which that table would look for elsewhere.
 */
export function adoptReleasedTable(
  config: NodeConfig,
  storage: Storage,
  hasDirectory: boolean,
  restart: (reason: unknown) => void,
): void {
  storage.range({ from: '', to: String.fromCharCode(SLOT_COUNT >> 8), limit: 1 }, (error, rows) => {
    if (error !== undefined || rows.length > 0) return;
    try {
      if (hasDirectory) writeIdentity(config, { ...readIdentity(config)!, firstTable: 'released' });
      restart(new ReleasedClusterError());
    } catch (failure) {
      restart(failure);
    }
  });
}
