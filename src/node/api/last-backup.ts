/** The records of the last good backup and of the last shrunk one, in the cluster state. */

import { ByteReader, type ByteString, ByteWriter } from '../../base/bytes.ts';
import type { NodeApi, PolicyDone } from './api.ts';

const entryNames = { good: 'backup', shrunk: 'backup-shrunk' } as const;
/** A shrunk backup is no longer reported once another location has a good one that is this much newer: its own is no longer in use. */
const abandonedMs = 8 * 24 * 3_600_000;

export type BackupKind = keyof typeof entryNames;

export interface BackupRecord {
  /** When its snapshot was taken, in Unix milliseconds. */
  readonly time: number;
  /** The directory or S3 URL. */
  readonly location: ByteString;
  readonly id: ByteString;
  /** Of the good backup: until when the change feed is archived, in Unix milliseconds. Absent if it never was. */
  readonly archivedUntil?: number;
}

/** How far the time of a backup may be ahead of a node's clock. */
export const BACKUP_AHEAD_MS_MAX = 60_000;

function encode({ time, location, id, archivedUntil }: BackupRecord): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u48(time);
  writer.text(location);
  writer.text(id);
  // Releases up to 0.6.0 ignore it.
  if (archivedUntil !== undefined) writer.u48(archivedUntil);
  return writer.take();
}

function decode(bytes: Uint8Array): BackupRecord {
  const reader = new ByteReader(bytes);
  const record = { time: reader.u48(), location: reader.text(), id: reader.text() };
  return reader.remaining === 0 ? record : { ...record, archivedUntil: reader.u48() };
}

/** Ignores a record from the future, which a wrong clock wrote: it would hide that backups have stopped. */
function recordIn(metadata: NodeApi['metadata'], kind: BackupKind, now: number): BackupRecord | undefined {
  const entry = metadata.get(entryNames[kind]);
  const record = entry && decode(entry);
  if (record === undefined || record.time > now + BACKUP_AHEAD_MS_MAX) return undefined;
  const { archivedUntil = 0, ...rest } = record;
  return archivedUntil > now + BACKUP_AHEAD_MS_MAX ? rest : record;
}

export function lastBackupOf(node: Pick<NodeApi, 'metadata' | 'wall'>): BackupRecord | undefined {
  return recordIn(node.metadata, 'good', node.wall());
}

/** Returns the last shrunk backup, unless a good one has followed it in its location. */
export function shrunkBackupOf(node: Pick<NodeApi, 'metadata' | 'wall'>): BackupRecord | undefined {
  const shrunk = recordIn(node.metadata, 'shrunk', node.wall());
  return shrunk && (lastBackupOf(node)?.time ?? 0) - shrunk.time < abandonedMs ? shrunk : undefined;
}

/**
 * Records a backup on all nodes, unless a later one is recorded. A good backup ends the report of a shrunk one only in the same location,
 * because the first backup in another location is good whatever it holds.
 */
export function recordBackup(
  node: Pick<NodeApi, 'changeMetadata' | 'wall'>,
  kind: BackupKind,
  record: BackupRecord,
  done: PolicyDone,
): void {
  node.changeMetadata((entries) => {
    const changes = new Map<ByteString, Uint8Array | undefined>();
    const recorded = (each: BackupKind): BackupRecord | undefined => recordIn(entries, each, node.wall());
    const [good, shrunk] = [recorded('good'), recorded('shrunk')];
    if (good?.location === record.location && good.time > record.time) return changes;
    const earlier = recorded(kind);
    if ((earlier?.time ?? 0) <= record.time) changes.set(entryNames[kind], encode({ ...earlier, ...record }));
    if (kind === 'good' && shrunk?.location === record.location && shrunk.time <= record.time)
      changes.set(entryNames.shrunk, undefined);
    return changes;
  }, done);
}

/** Records the end of the change feed's archive on all nodes, unless a later one is recorded, or no good backup. */
export function recordArchive(
  node: Pick<NodeApi, 'changeMetadata' | 'wall'>,
  archivedUntil: number,
  done: PolicyDone,
): void {
  node.changeMetadata((entries) => {
    const good = recordIn(entries, 'good', node.wall());
    if (good === undefined || (good.archivedUntil ?? 0) >= archivedUntil) return new Map();
    return new Map([[entryNames.good, encode({ ...good, archivedUntil })]]);
  }, done);
}
