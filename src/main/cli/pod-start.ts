/**
 * `dure autoscale pod-start`: prepares a Kubernetes pod's volume before its node starts.
 *
 * A volume outlives its pods. If its last node was decommissioned, all of its data has been transferred, and
 * the cluster would reject a node that starts from it. The volume is therefore emptied, and the node joins as
 * a new one. The volume of a node that was removed, or did not finish decommissioning, may hold the only copy
 * of some data and is left untouched.
 */

import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { SecureRandom } from '../../adapters/random.ts';
import { DiskStorage, storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { promised } from '../../http/promised.ts';
import { type DataDirectory, databasePathOf, openUnconverted } from '../../migrate/migrate.ts';
import { storedTopology } from '../../node/cluster/topology/topology-storage.ts';
import { LOG_SILENT } from '../../ports/log.ts';
import type { Topology } from '../../topology/topology.ts';
import { departureOf } from '../process/departure.ts';
import { readIdentity, readMembersFile } from '../process/identity-file.ts';
import type { Output } from './output.ts';

export interface PodStartOptions {
  /** The node ID, which is the pod name. */
  readonly id: string;
  readonly dataDir: string;
}

/** Empties the data directory if its node has been decommissioned. Returns true if it did. */
export async function emptyIfLeft({ id, dataDir }: PodStartOptions, out: Output): Promise<boolean> {
  // The database is first renamed to `left`, so that an interrupted deletion is resumed on the next start.
  const left = join(dataDir, 'left');
  if (!existsSync(left)) {
    // The members file settles most cases without opening the database.
    const membersFile = readMembersFile({ dataDir });
    if (membersFile === undefined || membersFile.members.some((member) => member.id === id)) return false;
    const directory = { dataDir, format: readIdentity({ dataDir })?.format };
    const topology = await topologyIn(directory);
    if (topology === undefined || departureOf(topology, id)?.kind !== 'left') return false;
    renameSync(databasePathOf(directory), left);
  }
  // `lost+found` belongs to the file system.
  const others = readdirSync(dataDir).filter((name) => name !== 'left' && name !== 'lost+found');
  for (const name of [...others, 'left']) rmSync(join(dataDir, name), { recursive: true, force: true });
  out.write(`${id} had left the cluster and transferred its data: ${dataDir} was emptied\n`);
  return true;
}

async function topologyIn(directory: DataDirectory): Promise<Topology | undefined> {
  const { dataDir } = directory;
  const database = await openUnconverted(directory);
  if (database !== undefined) {
    try {
      return storedTopology(database).topology;
    } finally {
      await database.close();
    }
  }
  if (!existsSync(storeDirectory(dataDir))) return undefined;
  const storage = new DiskStorage(dataDir, {
    random: new SecureRandom(),
    log: LOG_SILENT,
    durability: 'always',
  });
  try {
    return storedTopology(storage).topology;
  } finally {
    await promised((done) => storage.close(done));
  }
}
