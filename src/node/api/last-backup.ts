/**
 * The record of the last good backup, in the cluster metadata.
 *
 * It is a multi-value entry (`src/policy/multi-value-register.ts`), and readers take the version with the
 * latest backup. With a last-write-wins entry, a node that had missed a record could replace it with an older
 * one.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../base/bytes.ts';
import { versionsOf } from '../../policy/multi-value-register.ts';
import type { NodeApi, PolicyDone } from './api.ts';

const entryName: ByteString = '+backup';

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

/** Ignores records from the future, which a wrong clock wrote: they would hide that backups have stopped. */
function latestOf(records: readonly BackupRecord[], now: number): BackupRecord | undefined {
  const past = records.filter(({ time }) => time <= now + BACKUP_AHEAD_MS_MAX);
  return past.sort((a, b) => a.time - b.time).at(-1);
}

export function lastBackupOf(node: Pick<NodeApi, 'metadata' | 'wall'>): BackupRecord | undefined {
  return latestOf(versionsOf(node.metadata.get(entryName)).map(decode), node.wall());
}

/** Records a backup on all nodes, unless a later one is recorded. */
export function recordBackup(
  node: Pick<NodeApi, 'updateMetadataVersions' | 'wall'>,
  record: BackupRecord,
  done: PolicyDone,
): void {
  const change = (versions: readonly Uint8Array[]): Uint8Array =>
    encode(latestOf([...versions.map(decode), record], node.wall()) ?? record);
  node.updateMetadataVersions(new Map([[entryName, change]]), done);
}
