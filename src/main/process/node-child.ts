/** What the supervisors of `dure dev` and `dure start` share: starting, stopping and describing a node's process. */

import { fileURLToPath } from 'node:url';

/** The CLI entry point: TypeScript in a checkout, JavaScript in the package. */
export const CLI_SCRIPT: string = fileURLToPath(import.meta.url).replace(
  /process[\\/]node-child(\.[jt]s)$/,
  'cli$1',
);

/** What the operator confirms with a flag of `dure start`. */
export interface Confirmations {
  /** It applies to one start, not to the restart of a process. */
  readonly acceptStorageLoss: boolean;
  /** See `bootstrap-again.ts`. */
  readonly newCluster: boolean;
}

/** The IPC messages in which a node reports its state to its parent. */
export interface NodeReport {
  readonly ready?: true;
  readonly departed?: 'left' | 'removed';
}

/**
 * The cluster lists processes of this machine that do not run, because a new disk has no record of them. The machine has
 * stopped, and must start again with these, since they divide its memory.
 *
 * A surplus process then rebuilds and is decommissioned like any other. Removing it as dead would be faster, but a removal is
 * safe only if the other replicas have all its writes, which this machine cannot know.
 */
export interface MoreProcesses {
  readonly processes: readonly number[];
}

export const MORE_PROCESSES_REASON =
  'the cluster lists more processes of this machine than its disk; it starts again with them, to decommission them';

/** A node aborts its shutdown after this many milliseconds plus the drain grace period. */
export const STOP_MAX_MS = 8000;

/**
 * Sends SIGTERM, and SIGKILL if the process is still running after it should have aborted its shutdown.
 * @param graceMs its drain grace period
 */
export function terminate(
  id: string,
  signal: (signal: NodeJS.Signals) => void,
  isRunning: () => boolean,
  graceMs = 0,
): void {
  signal('SIGTERM');
  // It may have been frozen.
  signal('SIGCONT');
  const killAfterMs = STOP_MAX_MS + graceMs + 2000;
  setTimeout(() => {
    if (!isRunning()) return;
    process.stderr.write(`dure: ${id} did not stop within ${killAfterMs / 1000} s and is killed\n`);
    signal('SIGKILL');
  }, killAfterMs).unref();
}

export function describeExit(code: number | null, signal: string | null): string {
  return signal === null ? `exited with code ${code}` : `was killed by ${signal}`;
}
