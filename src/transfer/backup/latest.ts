/**
 * Chooses the backup that a restore loads if none is named.
 *
 * A location can hold the backups of several clusters of one name, as after a disaster. The newest may then be of another cluster, or
 * be the first, empty one of the cluster that waits to be restored.
 */

import { plural } from '../../base/format.ts';
import { describeCluster } from '../cluster-identity.ts';
import { TransferError } from '../errors.ts';
import { type BackupSummary, listBackups } from './catalog.ts';
import { describeLosses } from './shrinkage.ts';
import type { ObjectStore } from './store.ts';

/**
 * Returns the ID of the target's own latest backup or, if it has none, of the latest of the only cluster. A damaged manifest that
 * may be that backup is returned too, so that opening it fails.
 *
 * @param ids newest first, at least one
 * @throws TransferError if there are several such clusters, or that backup has shrunk, or has no keys while another has some
 */
export async function latestBackupId(
  store: ObjectStore,
  ids: readonly string[],
  targetId: string | undefined,
): Promise<string> {
  const { backups: seen, unreadable } = await listBackups(store, ids);
  const isOwn = ({ clusterId }: BackupSummary): boolean => clusterId !== undefined && clusterId === targetId;
  const chosen = seen.find(isOwn) ?? seen[0];
  if (chosen === undefined) return ids[0]!;
  const damaged = unreadable[0]?.id;
  if (damaged !== undefined && damaged > chosen.id) return damaged;
  if (chosen.losses.length > 0) {
    const good = seen.filter(
      ({ id, losses, problems }) => id < chosen.id && losses.length + problems.length === 0,
    );
    const lastGood = good.find(({ clusterId }) => clusterId === chosen.clusterId) ?? good[0];
    throw choiceError(
      `the latest backup in ${store.location} has shrunk sharply: ${describeLosses(chosen.losses)}`,
      lastGood === undefined ? [chosen] : [lastGood, chosen],
    );
  }
  const withKeys = seen.find(({ keys }) => keys > 0);
  if (chosen.keys === 0 && withKeys !== undefined)
    throw choiceError(`the latest backup in ${store.location} has no keys, but another has`, [
      chosen,
      withKeys,
    ]);
  // Backups without an id that precede those with one are normally of the same cluster, before its upgrade.
  const latestOfEach = seen
    .filter(({ clusterId }, at) => seen.findIndex((each) => each.clusterId === clusterId) === at)
    .filter((each) => each === chosen || each.clusterId !== undefined);
  if (isOwn(chosen) || latestOfEach.length === 1) return chosen.id;
  throw choiceError(`${store.location} holds backups of several clusters`, latestOfEach);
}

function choiceError(fault: string, candidates: readonly BackupSummary[]): TransferError {
  const lines = candidates.map(
    ({ id, cluster, clusterId, keys, losses }) =>
      `\n  --backup ${id}  for ${plural(keys, 'key')} of cluster ${describeCluster(cluster, clusterId)}${losses.length > 0 ? ', shrunk' : ''}`,
  );
  return new TransferError(`${fault}. Nothing was written. Name the backup, such as:${lines.join('')}`);
}
