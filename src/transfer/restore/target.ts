/** Finds out how a cluster relates to a backup, and keeps a restore from mixing the data of two clusters by mistake. */

import type { Backup } from '../backup/repository.ts';
import type { Cluster } from '../cluster.ts';
import { describeCluster } from '../cluster-identity.ts';
import { TransferError } from '../errors.ts';
import { findExistingKeys, occupiedDatabases } from './existing-keys.ts';
import type { RestoreOptions } from './options.ts';

/** `same` is the cluster that was backed up. Any other, or one that cannot be told for lack of an id, is `empty` or `occupied`. */
export type TargetKind = 'same' | 'empty' | 'occupied';

/** @throws TransferError if the cluster is another one and has keys, unless the options allow that */
export async function checkTarget(
  cluster: Cluster,
  backup: Backup,
  options: RestoreOptions,
): Promise<TargetKind> {
  const { clusterId } = backup;
  if (clusterId !== undefined && clusterId === cluster.id) return 'same';
  if ((await occupiedDatabases(cluster, undefined)).size === 0) return 'empty';
  const isOther = clusterId !== undefined || backup.cluster !== cluster.name;
  if (!isOther || options.allowsOtherCluster || (await isPartlyRestored(cluster, backup, options)))
    return 'occupied';
  throw new TransferError(
    `this is a backup of cluster ${describeCluster(backup.cluster, clusterId)}, but the target is cluster ` +
      `${describeCluster(cluster.name, cluster.id)}, which already has keys. Check --node or --config, then use one of:\n` +
      '  --allow-other-cluster  to restore into that cluster\n' +
      `  --resume --backup ${backup.id}  if a restore of this backup was interrupted`,
  );
}

async function isPartlyRestored(
  cluster: Cluster,
  backup: Backup,
  { isResumed, selection }: RestoreOptions,
): Promise<boolean> {
  if (!isResumed || selection === undefined) return false;
  return (await findExistingKeys(cluster, backup, selection, () => {})).length > 0;
}
