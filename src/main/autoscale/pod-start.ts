/**
 * `dure autoscale pod-start`: what a new pod of Kubernetes does with the volume it finds, before its node starts.
 *
 * A volume outlives the pods that use it. If its last one left the cluster, the node gave away all it held: what is on
 * the disk belongs to nobody, and a node that starts on it is refused. So it is emptied, and the node joins anew. A
 * disk whose node was removed, or was never done with leaving, may hold what nobody else has, and is left alone.
 */

import { existsSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { SecureRandom } from '../../adapters/random.ts';
import { DiskStorage, storeDirectory } from '../../adapters/storage/disk-storage.ts';
import { LevelDbReader, levelDbDirectory } from '../../adapters/storage/leveldb/database.ts';
import { storedTopology } from '../../node/topology/topology-note.ts';
import { LOG_SILENT } from '../../ports/log.ts';
import type { Topology } from '../../topology/topology.ts';
import type { Output } from '../cli/cluster-seeds.ts';
import { departureOf } from '../process/departure.ts';
import { notedMembers } from '../process/identity-file.ts';
import { isOfEarlierRelease } from '../process/open-storage.ts';

export interface PodStartOptions {
  /** The id of the node: the name of the pod. */
  readonly id: string;
  readonly dataDir: string;
}

/** Empties the directory of a node that has left. @returns whether it did */
export async function emptyIfLeft({ id, dataDir }: PodStartOptions, out: Output): Promise<boolean> {
  // Under this name the database is known to be nobody's, should this process be ended half-way.
  const left = join(dataDir, 'left');
  if (!existsSync(left)) {
    // Tells most of them apart without opening the database.
    const noted = notedMembers({ dataDir });
    if (noted === undefined || noted.members.some((member) => member.id === id)) return false;
    const topology = await topologyIn(dataDir);
    if (topology === undefined || departureOf(topology, id)?.kind !== 'left') return false;
    const database = isOfEarlierRelease({ dataDir }) ? levelDbDirectory(dataDir) : storeDirectory(dataDir);
    renameSync(database, left);
  }
  // A volume may bring a folder that belongs to the system.
  const others = readdirSync(dataDir).filter((name) => name !== 'left' && name !== 'lost+found');
  for (const name of [...others, 'left']) rmSync(join(dataDir, name), { recursive: true, force: true });
  out.write(`${id} had left the cluster and transferred its data: ${dataDir} was emptied\n`);
  return true;
}

async function topologyIn(dataDir: string): Promise<Topology | undefined> {
  if (isOfEarlierRelease({ dataDir })) {
    const database = await LevelDbReader.open(dataDir);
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
    await new Promise<void>((done, fail) => {
      storage.close((error) => (error === undefined ? done() : fail(error)));
    });
  }
}
