/** `dure import`: connects an import to the terminal, the signals and the exit code of its process. */

import { Import, type ImportOptions } from '../../transfer/import/import.ts';
import { EXIT } from '../exit-codes.ts';
import type { SeedOptions } from './cluster-seeds.ts';
import { ImportTerminal } from './import-terminal.ts';
import { openSelectedCluster } from './open-cluster.ts';
import type { Output } from './output.ts';

export interface ImportRequest extends ImportOptions {
  readonly seeds: SeedOptions;
}

/** What an import uses of its process. */
export interface ImportProcess {
  readonly stdout: Output;
  readonly stderr: Output;
  on(signal: 'SIGINT' | 'SIGTERM', listener: () => void): unknown;
  exit(code: number): void;
}

/** npx and some supervisors forward a signal that the terminal has already delivered. */
const repeatedSignalMs = 300;

/** Returns the exit code. @throws TransferError */
export async function runImport(request: ImportRequest, host: ImportProcess): Promise<number> {
  const terminal = new ImportTerminal(host.stdout, host.stderr);
  try {
    const running = new Import(request, {
      output: terminal,
      openCluster: () => openSelectedCluster(request.seeds, 'import'),
      // Only an append-only file needs the node's code.
      withScratchNode: async (dataDir, use) =>
        (await import('./scratch-node.ts')).withScratchNode(dataDir, use),
    });
    let signalledAt = -Infinity;
    const onSignal = (): void => {
      if (performance.now() - signalledAt < repeatedSignalMs) return;
      signalledAt = performance.now();
      if (running.cutOver()) return;
      terminal.close();
      running.close();
      host.stderr.write(`dure: interrupted. ${running.consequence}\n`);
      host.exit(EXIT.failed);
    };
    for (const signal of ['SIGINT', 'SIGTERM'] as const) host.on(signal, onSignal);
    return (await running.run()) ? 0 : EXIT.failed;
  } finally {
    terminal.close();
  }
}
