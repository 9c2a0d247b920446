/**
 * `dure dev restart n2`: asks the running `dure dev` to restart a node.
 *
 * The request is an empty file `restart` in the node's directory. `dure dev` claims it by renaming it, and
 * deletes it when the node is ready or has exited before that.
 */

import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { PRIVATE_FILE } from '../../adapters/storage/private-files.ts';
import { EXIT } from '../common/exit-codes.ts';
import { lockOwner } from '../process/directory-lock.ts';
import { dataOf, readClusterFile } from './files.ts';

const lookMs = 50;
/** Generous, because opening a large database takes time. */
const answerMsMax = 300_000;

function requestOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'restart');
}

function takenOf(dataDir: string, id: string): string {
  return join(dataDir, id, 'restarting');
}

/** Claims a pending restart request. Returns false if there is none. */
export function takeRequest(dataDir: string, id: string): boolean {
  const path = requestOf(dataDir, id);
  if (!existsSync(path)) return false;
  renameSync(path, takenOf(dataDir, id));
  return true;
}

/** Marks a claimed request as finished, whether or not it succeeded. */
export function answerRequest(dataDir: string, id: string): void {
  rmSync(takenOf(dataDir, id), { force: true });
}

/** Requests a restart and waits until the node is ready. Returns the exit code. */
export async function runDevRestart(id: string, dataDir: string): Promise<number> {
  const fault = (words: string): number => {
    process.stderr.write(`dure: ${words}\n`);
    return EXIT.failed;
  };
  let ids: readonly string[];
  try {
    ids = readClusterFile(dataDir)?.nodes.map((node) => node.id) ?? [];
  } catch (error) {
    return fault((error as Error).message);
  }
  if (ids.length === 0) return fault(`${dataDir} holds no cluster; "dure dev" starts one.`);
  const foreman = lockOwner(dataDir);
  if (foreman === undefined) {
    return fault(`no "dure dev" is running on ${dataDir}. Start it: it starts all of its nodes.`);
  }
  if (!ids.includes(id)) return fault(`there is no node ${id} in ${dataDir}; there are ${ids.join(', ')}.`);
  const [request, taken] = [requestOf(dataDir, id), takenOf(dataDir, id)];
  writeFileSync(request, '', { mode: PRIVATE_FILE });
  const deadline = performance.now() + answerMsMax;
  while (existsSync(request) || existsSync(taken)) {
    if (lockOwner(dataDir) !== foreman || performance.now() > deadline) {
      rmSync(request, { force: true });
      return fault(
        `"dure dev" (process ${foreman}) exited, or did not start ${id}: see its terminal for the reason.`,
      );
    }
    await delay(lookMs);
  }
  const pid = lockOwner(dataOf(dataDir, id));
  if (pid === undefined)
    return fault(`${id} exited before it was ready: see the terminal of "dure dev" for the reason.`);
  process.stdout.write(`${id} is running again, as process ${pid}.\n`);
  return 0;
}
