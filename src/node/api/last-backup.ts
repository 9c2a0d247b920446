/** The record of the last good backup, in the cluster state. */

import { ByteReader, type ByteString, ByteWriter } from '../../base/bytes.ts';
import type { NodeApi, PolicyDone } from './api.ts';

const entryName: ByteString = 'backup';

export interface BackupRecord {
  /** When its snapshot was taken, in Unix milliseconds. */
  readonly time: number;
  /** The directory or S3 URL. */
  readonly location: ByteString;
  readonly id: ByteString;
}

/** How far the time of a backup may be ahead of a node's clock. */
export const BACKUP_AHEAD_MS_MAX = 60_000;

function encode({ time, location, id }: BackupRecord): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u48(time);
  writer.text(location);
  writer.text(id);
  return writer.take();
}

function decode(bytes: Uint8Array): BackupRecord {
  const reader = new ByteReader(bytes);
  return { time: reader.u48(), location: reader.text(), id: reader.text() };
}

/** Ignores a record from the future, which a wrong clock wrote: it would hide that backups have stopped. */
function recordIn(metadata: NodeApi['metadata'], now: number): BackupRecord | undefined {
  const entry = metadata.get(entryName);
  const record = entry && decode(entry);
  return record !== undefined && record.time <= now + BACKUP_AHEAD_MS_MAX ? record : undefined;
}

export function lastBackupOf(node: Pick<NodeApi, 'metadata' | 'wall'>): BackupRecord | undefined {
  return recordIn(node.metadata, node.wall());
}

/** Records a backup on all nodes, unless a later one is recorded. */
export function recordBackup(
  node: Pick<NodeApi, 'changeMetadata' | 'wall'>,
  record: BackupRecord,
  done: PolicyDone,
): void {
  node.changeMetadata((entries) => {
    const isLatest = (recordIn(entries, node.wall())?.time ?? 0) <= record.time;
    return new Map(isLatest ? [[entryName, encode(record)]] : []);
  }, done);
}
