/** Reads backups, for `dure restore`. */

import { pipeline } from 'node:stream';
import { createZstdDecompress } from 'node:zlib';
import { plural } from '../../base/format.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { TransferError } from '../errors.ts';
import { readRdb } from '../rdb-input.ts';
import { Bitmap } from './bitmap.ts';
import { checksumProblems, readVerified } from './integrity.ts';
import {
  type FileUse,
  keyCountOf,
  listBackupIds,
  type Manifest,
  readManifest,
  recordsObject,
} from './manifest.ts';
import { DamagedObject, type ObjectStore, pathOf } from './store.ts';

export interface Backup extends Omit<Manifest, 'files'> {
  readonly keys: number;
  readonly fileCount: number;
  /** Verifies the checksums of the files that `readFile` reads. @throws TransferError that names each bad one */
  verify(onProgress: (share: number) => void): Promise<void>;
  /** Returns the backup's keys in one file. Each key is in exactly one file. */
  readFile(index: number): AsyncIterable<readonly KeyPiece[]>;
}

const decompressedChunkBytes = 256 * 1024;

/** Returns the given ID if that backup exists, or all IDs, newest first. @throws TransferError if there are none */
export async function selectBackupIds(store: ObjectStore, id: string | undefined): Promise<string[]> {
  const ids = await listBackupIds(store);
  if (ids.length === 0) throw new TransferError(`there is no complete backup in ${store.location}`);
  if (id === undefined) return ids;
  if (ids.includes(id)) return [id];
  throw new TransferError(
    `there is no backup ${JSON.stringify(id)} in ${store.location}; ${listAdvice(store)}`,
  );
}

/** Opens a backup; by default the latest. An unreadable manifest is an error, and is never skipped. */
export async function openBackup(store: ObjectStore, id?: string): Promise<Backup> {
  const [selected] = await selectBackupIds(store, id);
  const manifest = await readManifest(store, selected!).catch((error: unknown) => {
    throw error instanceof DamagedObject
      ? new TransferError(`${error.message}; ${listAdvice(store)}`)
      : error;
  });
  const { files, ...description } = manifest;
  return {
    ...description,
    keys: keyCountOf(manifest),
    fileCount: files.length,
    verify: (onProgress) => verifyRecords(store, manifest, onProgress),
    readFile: (index) => readRecords(store, files[index]!),
  };
}

function listAdvice({ location }: ObjectStore): string {
  return `"dure backup list ${location}" shows all backups`;
}

/** Fingerprints are left out, because a restore does not need them. */
async function verifyRecords(
  store: ObjectStore,
  { id, files }: Manifest,
  onProgress: (share: number) => void,
): Promise<void> {
  const problems = await checksumProblems(store, files.map(recordsObject), onProgress);
  if (problems.size === 0) return;
  const lines = [...problems.values()].map((problem) => `  ${problem}\n`).join('');
  throw new TransferError(
    `backup ${id} has ${plural(problems.size, 'bad file')}:\n${lines}` +
      `"dure backup verify ${store.location}" shows which backups are intact.`,
  );
}

async function* readRecords(store: ObjectStore, file: FileUse): AsyncGenerator<readonly KeyPiece[]> {
  const object = recordsObject(file);
  const path = pathOf(store, object.name);
  const used = file.used === undefined ? undefined : Bitmap.decode(file.used, file.records);
  let record = 0;
  for await (const items of readRdb(decompressed(readVerified(store, object), path), path)) {
    const pieces: KeyPiece[] = [];
    for (const item of items) {
      if (item.type !== 'key' && item.type !== 'unsupported') continue;
      if (used?.has(record) ?? true) {
        if (item.type === 'unsupported')
          throw new TransferError(`cannot read record ${record + 1} of ${path}: ${item.detail}`);
        pieces.push(item);
      }
      if (item.type === 'unsupported' || item.isLast) record++;
    }
    if (pieces.length > 0) yield pieces;
  }
  if (record !== file.records)
    throw new DamagedObject(
      `${path} is damaged: it has ${plural(record, 'record')} instead of ${file.records}`,
    );
}

async function* decompressed(chunks: AsyncIterable<Uint8Array>, path: string): AsyncGenerator<Uint8Array> {
  try {
    // The pipeline reports an error of `chunks` through the last stream.
    yield* pipeline(chunks, createZstdDecompress({ chunkSize: decompressedChunkBytes }), () => {});
  } catch (error) {
    if (!(error as NodeJS.ErrnoException).code?.startsWith('ZSTD_')) throw error;
    throw new DamagedObject(`${path} is damaged: ${(error as Error).message}`);
  }
}
