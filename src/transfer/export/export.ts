/** Writes a snapshot of the cluster to one RDB file that Redis or Valkey loads. */

import { setImmediate as nextIteration } from 'node:timers/promises';
import {
  COMMON_FORMAT,
  describeLibraryMismatch,
  describeMismatch,
  ExportEncoder,
  type FileFormat,
  type FileMismatch,
  fileFormatOf,
} from '../../rdb/export-encoder.ts';
import { sourcesOf } from '../../rdb/functions.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { SnapshotKey } from '../../rows/snapshot-key.ts';
import type { Cluster } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import type { Snapshot } from '../snapshot.ts';
import type { ExportOutput } from './output.ts';

export interface ContentOptions {
  /** The server that will load the file, such as `redis-7.4`; undefined for any. */
  readonly server: string | undefined;
  readonly database: number | undefined;
  readonly dropsFieldExpiry: boolean;
  /** Only Dure will read the file, so it may have the libraries and documents that only Valkey loads. */
  readonly isTemporary?: boolean;
}

export interface ExportCounts {
  keys: number;
  bytes: number;
  keysWithSiblings: number;
  hashesWithoutExpiry: number;
  documents: number;
}

const progressEveryMs = 200;

/** @throws TransferError for an unknown server */
export function formatOf({ server, isTemporary }: ContentOptions): FileFormat {
  const format = server === undefined ? COMMON_FORMAT : fileFormatOf(server);
  if (format !== undefined) return isTemporary ? { ...format, isValkey: true } : format;
  throw new TransferError(
    `--for ${server}: expected Redis 7.0 or later, or Valkey, with a minor version, such as redis-7.4 or valkey-9.1`,
  );
}

export async function readLibraries(cluster: Cluster): Promise<readonly Uint8Array[]> {
  const reply = await cluster.call(['FUNCTION', 'DUMP']);
  const sources = reply instanceof Uint8Array ? sourcesOf(reply) : 'unreadable';
  if (typeof sources !== 'string') return sources;
  const problem = reply instanceof ErrorReply ? reply.text : `the reply is ${sources}`;
  throw new TransferError(`FUNCTION DUMP failed (${problem}); --no-functions exports the keys alone`);
}

/** Writes the whole file from its start, without committing it. @throws TransferError */
export async function writeSnapshot(
  snapshot: Snapshot,
  libraries: readonly Uint8Array[],
  output: ExportOutput,
  options: ContentOptions,
  onProgress: (counts: ExportCounts) => void,
): Promise<ExportCounts> {
  const counts: ExportCounts = {
    keys: 0,
    bytes: 0,
    keysWithSiblings: 0,
    hashesWithoutExpiry: 0,
    documents: 0,
  };
  const onMismatch = (mismatch: FileMismatch, key: SnapshotKey): void => {
    if (mismatch !== 'field-expiry' || !options.dropsFieldExpiry) throw mismatchError(mismatch, key);
    counts.hashesWithoutExpiry++;
  };
  const { database } = options;
  const format = formatOf(options);
  for (const source of libraries) checkLibrary(format, source);
  const encoder = new ExportEncoder(
    { format, database, onMismatch, onDocument: () => counts.documents++ },
    snapshot.time,
    libraries,
  );
  let shownAt = performance.now();
  const report = (): void => {
    if (performance.now() - shownAt < progressEveryMs) return;
    shownAt = performance.now();
    onProgress({ ...counts, keys: encoder.keys });
  };
  const write = async (chunks: Iterable<Uint8Array>): Promise<void> => {
    for (const chunk of chunks) {
      counts.bytes += chunk.length;
      // A large hash or stream is read once before its first byte is written. Timers must run meanwhile.
      await (chunk.length > 0 ? output.write(chunk) : nextIteration());
      report();
    }
  };
  await output.begin();
  for await (const keys of snapshot.pages()) {
    await write(encoder.encode(keys));
    report();
  }
  await write(encoder.end());
  return { ...counts, keys: encoder.keys, keysWithSiblings: encoder.keysWithSiblings };
}

function checkLibrary(format: FileFormat, source: Uint8Array): void {
  const mismatch = describeLibraryMismatch(format, source);
  if (mismatch === undefined) return;
  throw new TransferError(
    `the export stopped: ${mismatch}. For Valkey, add an option such as --for valkey-9.1. For Redis, load the library again with "redis" for "server", or leave out all libraries with --no-functions`,
  );
}

function mismatchError(mismatch: FileMismatch, key: SnapshotKey): TransferError {
  const advice = {
    'field-expiry':
      'such as --for redis-7.4 or --for valkey-9.0, or keep the fields without their expiry with --drop-field-expiry',
    'back-length': 'such as --for redis-7.2 or --for valkey-9.1',
    'document-depth': 'such as --for valkey-9.1, or flatten the document for Redis',
  }[mismatch];
  return new TransferError(
    `the export stopped: ${describeMismatch(mismatch, key)}. Name the server that will load the file, ${advice}`,
  );
}
