/** `dure export`: writes a snapshot of the cluster to one RDB file that Redis or Valkey loads. */

import { setImmediate as nextIteration } from 'node:timers/promises';
import { formatBytes, formatDuration, plural } from '../../base/format.ts';
import type { Output, SeedOptions } from '../../main/cli/cluster-seeds.ts';
import { bar, ProgressLine } from '../../main/cli/progress-line.ts';
import type { SnapshotKey } from '../../node/api/snapshot.ts';
import {
  COMMON_FORMAT,
  describeMismatch,
  ExportEncoder,
  type FileFormat,
  fileFormatOf,
} from '../../rdb/export-encoder.ts';
import { sourcesOf } from '../../rdb/functions.ts';
import type { Mismatch } from '../../rdb/target.ts';
import { ErrorReply } from '../../resp/value.ts';
import { type Cluster, openCluster } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import { type Snapshot, withSnapshot } from '../snapshot.ts';
import { type ExportOutput, FileOutput, StreamOutput } from './output.ts';

export interface ContentOptions {
  /** The server that will load the file, such as `redis-7.4`; undefined for any. */
  readonly server: string | undefined;
  readonly database: number | undefined;
  readonly dropsFieldExpiry: boolean;
}

export interface ExportOptions extends ContentOptions {
  readonly seeds: SeedOptions;
  /** A path, or `-` for standard output. */
  readonly file: string;
  readonly mayReplace: boolean;
  readonly withFunctions: boolean;
  readonly bytesPerSecond: number | undefined;
}

export interface ExportCounts {
  keys: number;
  bytes: number;
  keysWithSiblings: number;
  hashesWithoutExpiry: number;
}

const progressEveryMs = 200;
const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** @returns the exit code @throws TransferError */
export async function runExport(options: ExportOptions, stderr: Output = process.stderr): Promise<number> {
  const { file, bytesPerSecond } = options;
  const startedAt = performance.now();
  formatOf(options);
  const output = openOutput(options);
  const progress = new ProgressLine(stderr);
  const warn = (message: string): void => {
    progress.clear();
    stderr.write(`dure: ${message}\n`);
  };
  const cluster = await openCluster(options.seeds, 'export');
  // Removes the temporary file, and then lets the signal end the process.
  const onSignal = (signal: NodeJS.Signals): void => {
    output.discard();
    process.kill(process.pid, signal);
  };
  for (const signal of stopSignals) process.once(signal, onSignal);
  try {
    const libraries = options.withFunctions ? await readLibraries(cluster) : [];
    const limit = bytesPerSecond === undefined ? {} : { bytesPerSecond };
    const counts = await withSnapshot(cluster, { ...limit, warn }, (snapshot) =>
      writeSnapshot(snapshot, libraries, output, options, ({ keys, bytes }) =>
        progress.show(`${bar(snapshot.progress)} ${plural(keys, 'key')}, ${formatBytes(bytes)}`),
      ),
    );
    await output.commit();
    progress.clear();
    const contents = `${plural(counts.keys, 'key')} and ${plural(libraries.length, 'function library', 'function libraries')}`;
    const place = file === '-' ? 'standard output' : file;
    const summary = `Exported ${contents} to ${place} (${formatBytes(counts.bytes)}) in ${formatDuration(performance.now() - startedAt)}.\n`;
    (file === '-' ? stderr : process.stdout).write(summary);
    if (counts.keysWithSiblings > 0)
      warn(
        `${plural(counts.keysWithSiblings, 'key')} had siblings; the file has only the newest value of each`,
      );
    if (counts.hashesWithoutExpiry > 0)
      warn(
        `field expiry was dropped from ${plural(counts.hashesWithoutExpiry, 'hash', 'hashes')}; those fields will not expire`,
      );
    return 0;
  } finally {
    for (const signal of stopSignals) process.off(signal, onSignal);
    progress.clear();
    output.discard();
    cluster.close();
  }
}

function formatOf({ server }: ContentOptions): FileFormat {
  const format = server === undefined ? COMMON_FORMAT : fileFormatOf(server);
  if (format !== undefined) return format;
  throw new TransferError(
    `--for ${server}: expected Redis 7.0 or later, or Valkey, with a minor version, such as redis-7.4 or valkey-9.1`,
  );
}

function openOutput({ file, mayReplace }: ExportOptions): ExportOutput {
  if (file !== '-') return new FileOutput(file, mayReplace);
  if (process.stdout.isTTY)
    throw new TransferError('an RDB file is binary; redirect standard output, or name a file');
  return new StreamOutput(process.stdout);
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
  const counts: ExportCounts = { keys: 0, bytes: 0, keysWithSiblings: 0, hashesWithoutExpiry: 0 };
  const onMismatch = (mismatch: Mismatch, key: SnapshotKey): void => {
    if (mismatch !== 'field-expiry' || !options.dropsFieldExpiry) throw mismatchError(mismatch, key);
    counts.hashesWithoutExpiry++;
  };
  const { database } = options;
  const encoder = new ExportEncoder(
    { format: formatOf(options), database, onMismatch },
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
  for await (const keys of snapshot.batches()) {
    await write(encoder.encode(keys));
    report();
  }
  await write(encoder.end());
  return { ...counts, keys: encoder.keys, keysWithSiblings: encoder.keysWithSiblings };
}

function mismatchError(mismatch: Mismatch, key: SnapshotKey): TransferError {
  const advice =
    mismatch === 'field-expiry'
      ? 'such as --for redis-7.4 or --for valkey-9.0, or keep the fields without their expiry with --drop-field-expiry'
      : 'such as --for redis-7.2 or --for valkey-9.1';
  return new TransferError(
    `the export stopped: ${describeMismatch(mismatch, key)}. Name the server that will load the file, ${advice}`,
  );
}
