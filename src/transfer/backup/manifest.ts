/**
 * The manifest of a backup: a JSON file that names every data file the backup needs, and the records it uses in
 * each. A backup exists if and only if its manifest does.
 */

import { hash } from 'node:crypto';
import { z } from 'zod';
import { assert } from '../../base/assert.ts';
import type { NodeFill } from '../../node/api/snapshot.ts';
import type { SnapshotChanges } from '../../node/api/snapshot-changes.ts';
import { TransferError } from '../errors.ts';
import { type ClusterMetadata, clusterMetadataSchema } from '../metadata.ts';
import { fingerprintsName, MANIFESTS, manifestName, recordsName, STEM_PATTERN, writerOf } from './layout.ts';
import { type Assessment, type Measured, UNITS } from './shrinkage.ts';
import { concatenated, DamagedObject, type ObjectStore, pathOf } from './store.ts';

export const FINGERPRINT_BYTES = 16;
/** The most records in a data file. */
export const FILE_RECORDS_MAX = 65_536;

const format = 1;
const manifestBytesMax = 256 * 1024 * 1024;

/** An immutable pair of objects: compressed records, and their fingerprints. */
export interface DataFile {
  readonly stem: string;
  /** The size and checksum of the compressed records. */
  readonly bytes: number;
  readonly sha256: string;
  readonly fingerprintsSha256: string;
  readonly records: number;
  /** The uncompressed size of the records. */
  readonly recordBytes: number;
  /** The positions (`SnapshotKey.position`) of the first and last record, in base64. */
  readonly first: string;
  readonly last: string;
}

/** A data file as one backup uses it. */
export interface FileUse extends DataFile {
  /** The uncompressed size of the records that belong to the backup. */
  readonly usedBytes: number;
  /** Those records (`bitmap.ts`). Omitted if all belong to it. */
  readonly used?: string | undefined;
}

/** Where the change feed continues a backup. */
export interface BackupChanges extends SnapshotChanges {
  readonly generation: number;
  /** The earliest time to which the backup and the feed can be restored, in Unix milliseconds. */
  readonly time: number;
}

export interface Manifest {
  readonly id: string;
  /** The instant of the snapshot, in Unix milliseconds. */
  readonly time: number;
  readonly cluster: string;
  /** Absent if the cluster had no id, as those of release 0.5.0 and earlier. */
  readonly clusterId?: string | undefined;
  /** The version of Dure that wrote it. */
  readonly version: string;
  /** The number of keys in each database that has any. */
  readonly databases: Readonly<Record<string, number>>;
  /** The uncompressed size of each. Releases up to 0.5.0 neither write nor read it, nor `assessment`. */
  readonly databaseBytes?: Readonly<Record<string, number>> | undefined;
  /** Whether it had shrunk sharply when it was made. */
  readonly assessment?: Assessment | undefined;
  /** How full the fullest node was. Releases up to 0.4.0 neither write nor read it. */
  readonly fill?: NodeFill | undefined;
  /** Absent if the feed was off, or cannot continue the snapshot. Releases up to 0.6.0 neither write nor read it. */
  readonly changes?: BackupChanges | undefined;
  readonly metadata: ClusterMetadata;
  /** Warnings about metadata that could not be read. */
  readonly omissions: readonly string[];
  readonly files: readonly FileUse[];
}

const count = z.int().nonnegative();
const perDatabase = z.record(z.string(), count);
const position = z.object({ time: count, sequence: count });
const envelopeSchema = z.object({ format: z.int(), sha256: z.string(), backup: z.unknown() });
const manifestSchema = z.object({
  id: z.string(),
  time: count,
  cluster: z.string(),
  clusterId: z.string().optional(),
  version: z.string(),
  databases: perDatabase,
  databaseBytes: perDatabase.optional(),
  assessment: z
    .object({
      peaks: z.object({ keys: perDatabase, bytes: perDatabase }),
      losses: z.array(
        z.object({ database: count, unit: z.enum(UNITS), amount: count, peak: count, needed: count }),
      ),
    })
    .optional(),
  fill: z.object({ bytesMax: count, usedBytes: count }).optional(),
  changes: z
    .object({ generation: count, time: count, after: position, included: z.array(position) })
    .optional(),
  metadata: clusterMetadataSchema,
  omissions: z.array(z.string()),
  files: z.array(
    z.object({
      stem: z.string().regex(STEM_PATTERN),
      bytes: count,
      sha256: z.string(),
      fingerprintsSha256: z.string(),
      records: count.max(FILE_RECORDS_MAX),
      recordBytes: count,
      first: z.string(),
      last: z.string(),
      usedBytes: count,
      used: z.string().optional(),
    }),
  ),
});

/** An object that a manifest refers to. */
export interface ExpectedObject {
  readonly name: string;
  readonly bytes: number;
  readonly sha256: string;
}

export function recordsObject({ stem, bytes, sha256 }: DataFile): ExpectedObject {
  return { name: recordsName(stem), bytes, sha256 };
}

export function fingerprintsObject({ stem, records, fingerprintsSha256 }: DataFile): ExpectedObject {
  return { name: fingerprintsName(stem), bytes: records * FINGERPRINT_BYTES, sha256: fingerprintsSha256 };
}

export function objectsOf(file: DataFile): ExpectedObject[] {
  return [recordsObject(file), fingerprintsObject(file)];
}

export function keyCountOf({ databases }: Manifest): number {
  return Object.values(databases).reduce((sum, keys) => sum + keys, 0);
}

export function measuredOf({ id, clusterId, databases, databaseBytes = {}, assessment }: Manifest): Measured {
  return { id, clusterId, amounts: { keys: databases, bytes: databaseBytes }, assessment };
}

/** Returns the IDs of all backups, newest first. */
export async function listBackupIds(store: ObjectStore): Promise<string[]> {
  const objects = await store.list(MANIFESTS);
  return objects
    .flatMap(({ name }) => writerOf(name) ?? [])
    .sort()
    .reverse();
}

export async function writeManifest(store: ObjectStore, backup: Manifest): Promise<void> {
  assert(manifestSchema.safeParse(backup).success, 'a manifest that is written can be read');
  const envelope = { format, sha256: hash('sha256', JSON.stringify(backup)), backup };
  const bytes = Buffer.from(`${JSON.stringify(envelope, undefined, 1)}\n`);
  if (bytes.length > manifestBytesMax) throw new TransferError('the manifest would be larger than 256 MiB');
  await store.write(manifestName(backup.id), [bytes]);
}

/** @throws MissingObject, DamagedObject, or TransferError if it cannot be read or has a newer format */
export async function readManifest(store: ObjectStore, id: string): Promise<Manifest> {
  const path = pathOf(store, manifestName(id));
  const bytes = await concatenated(store.read(manifestName(id)), manifestBytesMax);
  const envelope = envelopeSchema.safeParse(parseJson(bytes?.toString() ?? '')).data;
  if (envelope === undefined)
    throw new DamagedObject(`${path} is truncated or damaged: it is not a manifest`);
  if (envelope.format > format)
    throw new TransferError(`${path} has format ${envelope.format}, which needs a newer version of Dure`);
  if (hash('sha256', JSON.stringify(envelope.backup ?? null)) !== envelope.sha256)
    throw new DamagedObject(`${path} is damaged: its checksum does not match`);
  const manifest = manifestSchema.safeParse(envelope.backup).data;
  if (manifest?.id !== id)
    throw new DamagedObject(`${path} is damaged: it is not the manifest of backup ${id}`);
  return manifest;
}

/** Returns undefined if the text is not JSON. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
