/**
 * `dure dev restart n2`: asks the running `dure dev` to restart a node.
 *
 * The request is an empty file `restart` in the node's directory. `dure dev` claims it by renaming it, and
 * deletes it when the node is ready or has exited before that.
 */

import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { lockOwner } from '../../adapters/storage/directory-lock.ts';
import { PRIVATE_FILE } from '../../adapters/storage/private-files.ts';
import { fail } from '../cli/output.ts';
import { dataOf, readClusterFile } from './files.ts';

const pollIntervalMs = 50;
/** Generous, because opening a large database takes time. */
const restartTimeoutMs = 300_000;

function requestPathOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'restart');
}

function claimedPathOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'restarting');
}

/** Claims a pending restart request. Returns false if there is none. */
export function claimRestartRequest(dataDir: string, id: string): boolean {
  const path = requestPathOf(dataDir, id);
  if (!existsSync(path)) return false;
  renameSync(path, claimedPathOf(dataDir, id));
  return true;
}

/** Marks a claimed request as finished, whether or not it succeeded. */
export function finishRestartRequest(dataDir: string, id: string): void {
  rmSync(claimedPathOf(dataDir, id), { force: true });
}

/** Requests a restart and waits until the node is ready. Returns the exit code. */
export async function runDevRestart(id: string, dataDir: string): Promise<number> {
  let ids: readonly string[];
  try {
    ids = readClusterFile(dataDir)?.nodes.map((node) => node.id) ?? [];
  } catch (error) {
    return fail((error as Error).message);
  }
  if (ids.length === 0) return fail(`${dataDir} holds no cluster; "dure dev" starts one.`);
  const supervisorPid = lockOwner(dataDir);
  if (supervisorPid === undefined) {
    return fail(`no "dure dev" is running on ${dataDir}. Start it: it starts all of its nodes.`);
  }
  if (!ids.includes(id)) return fail(`there is no node ${id} in ${dataDir}; there are ${ids.join(', ')}.`);
  const request = requestPathOf(dataDir, id);
  const claimed = claimedPathOf(dataDir, id);
  writeFileSync(request, '', { mode: PRIVATE_FILE });
  const deadline = performance.now() + restartTimeoutMs;
  while (existsSync(request) || existsSync(claimed)) {
    if (lockOwner(dataDir) !== supervisorPid || performance.now() > deadline) {
      rmSync(request, { force: true });
      return fail(
        `"dure dev" (process ${supervisorPid}) exited, or did not start ${id}: see its terminal for the reason.`,
      );
    }
    await delay(pollIntervalMs);
  }
  const pid = lockOwner(dataOf(dataDir, id));
  if (pid === undefined)
    return fail(`${id} exited before it was ready: see the terminal of "dure dev" for the reason.`);
  process.stdout.write(`${id} is running again, as process ${pid}.\n`);
  return 0;
}
