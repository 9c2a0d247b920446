/** `dure export`. The summary goes to stdout unless the file does, and progress and warnings go to stderr. */

import { formatBytes, formatDuration, plural } from '../../base/format.ts';
import { TransferError } from '../../transfer/errors.ts';
import { type ContentOptions, formatOf, readLibraries, writeSnapshot } from '../../transfer/export/export.ts';
import { type ExportOutput, FileOutput, StreamOutput } from '../../transfer/export/output.ts';
import { SpooledOutput } from '../../transfer/export/spooled-output.ts';
import { withSnapshot } from '../../transfer/snapshot.ts';
import { EXIT } from '../exit-codes.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { openSelectedCluster } from './open-cluster.ts';
import { bar, ProgressLine } from './progress-line.ts';

export interface ExportOptions extends ContentOptions {
  readonly seeds: SeedOptions;
  /** A path, or `-` for standard output. */
  readonly file: string;
  readonly mayReplace: boolean;
  readonly dropsSiblings: boolean;
  readonly withFunctions: boolean;
  readonly bytesPerSecond: number | undefined;
}

const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** @returns the exit code @throws TransferError */
export async function runExport(options: ExportOptions): Promise<number> {
  const { file, bytesPerSecond } = options;
  const { stderr } = process;
  const startedAt = performance.now();
  formatOf(options);
  const progress = new ProgressLine(stderr);
  const warn = (message: string): void => progress.print(`dure: ${message}`);
  const output = openOutput(options, warn);
  using cluster = await openSelectedCluster(options.seeds, 'export');
  // Removes the temporary file, and then lets the signal end the process.
  const onSignal = (signal: NodeJS.Signals): void => {
    output.discard();
    process.kill(process.pid, signal);
  };
  for (const signal of stopSignals) process.once(signal, onSignal);
  try {
    const libraries = options.withFunctions ? await readLibraries(cluster) : [];
    const counts = await withSnapshot(cluster, { bytesPerSecond, warn }, (snapshot) =>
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
    if (counts.documents > 0)
      warn(
        `the file has ${plural(counts.documents, 'JSON document')}, so only Redis with its JSON module or Valkey with valkey-json loads it; any other server refuses the whole file. MODULE LIST shows a server's modules`,
      );
    if (counts.keysWithSiblings === 0 || options.dropsSiblings) return 0;
    warn(
      'the file is valid, but lacks those other values. Resolve the siblings with DURE.GET and DURE.SET and export again, ' +
        'or accept the loss with --drop-siblings. "dure backup" keeps siblings',
    );
    return EXIT.failed;
  } finally {
    for (const signal of stopSignals) process.off(signal, onSignal);
    progress.clear();
    output.discard();
  }
}

function openOutput({ file, mayReplace }: ExportOptions, warn: (message: string) => void): ExportOutput {
  if (file !== '-') return new FileOutput(file, mayReplace);
  if (process.stdout.isTTY)
    throw new TransferError('an RDB file is binary; redirect standard output, or name a file');
  return new SpooledOutput(new StreamOutput(process.stdout), warn);
}
