/** The change feed's part of a node's status. */

import type { NodeApi } from '../../api/api.ts';
import { lastBackupOf } from '../../api/last-backup.ts';
import type { ChangesStatus } from '../../api/status.ts';

/** The archive is late once its age is this share of the time for which records are kept. */
const archiveLateShare = 0.75;

export function changesStatus(node: Pick<NodeApi, 'changes' | 'metadata' | 'wall'>): {
  changes?: ChangesStatus;
} {
  const { status } = node.changes;
  if (status === undefined) return {};
  const { bytes, bytesMax, retentionMs, floor, isCutShort } = status;
  const ageOf = (time: number): number => Math.max(0, Math.round(node.wall() - time));
  // The floor of an idle feed does not rise.
  const spanMs = floor === undefined ? 0 : Math.min(retentionMs, ageOf(floor.time));
  const archivedUntil = lastBackupOf(node)?.archivedUntil;
  const archiveAgeMs = archivedUntil === undefined ? undefined : ageOf(archivedUntil);
  return {
    changes: {
      bytes,
      bytesMax,
      retentionMs,
      spanMs,
      isCutShort,
      uncovered: status.uncovered.length,
      ...(archiveAgeMs !== undefined && { archiveAgeMs }),
      isArchiveLate: (archiveAgeMs ?? 0) > archiveLateShare * (isCutShort ? spanMs : retentionMs),
    },
  };
}
