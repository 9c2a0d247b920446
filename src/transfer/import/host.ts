/** What an import needs from the program that runs it. `src/main/cli/import.ts` provides it. */

import type { Cluster } from '../cluster.ts';

/** A line of text, or one with the share of the work that is done, from 0 to 1. */
export type Progress = string | { readonly share: number; readonly text: string };

export interface ImportOutput {
  /** Polled for the present progress. Undefined shows none. */
  progress: (() => Progress) | undefined;
  say(text: string): void;
  warn(message: string): void;
  /** @param remarks follow the rows of the same index */
  table(rows: readonly (readonly string[])[], remarks?: readonly string[]): void;
}

export interface ImportHost {
  readonly output: ImportOutput;
  /** Connects to the cluster that receives the keys. @throws TransferError */
  openCluster(): Promise<Cluster>;
  /** Runs `use` with a temporary single node that stores its data in `dataDir`. @throws TransferError */
  withScratchNode<T>(dataDir: string, use: (cluster: Cluster) => Promise<T>): Promise<T>;
}
