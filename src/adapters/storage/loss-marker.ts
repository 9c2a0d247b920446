/**
 * The loss marker: the file `loss` in the data directory, which describes lost data until the node has
 * recorded the loss. It covers what the engine cannot detect itself, such as being the replacement of a
 * damaged store.
 */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeDurably } from './durable-file.ts';

export interface Loss {
  /**
   * True if durable data is definitely lost. Otherwise it may be lost, as durability `interval` allows after
   * a power loss.
   */
  readonly isCertain: boolean;
  readonly description: string;
}

const possiblePrefix = 'possibly: ';
/**
 * Earlier releases used this prefix after repairing tables and continuing. Such a loss does not block
 * startup.
 */
const repairedPrefix = 'mended: ';

function lossPath(directory: string): string {
  return join(directory, 'loss');
}

export function readLoss(directory: string): Loss | undefined {
  let text: string;
  try {
    text = readFileSync(lossPath(directory), 'utf8').trim() || 'data loss was detected at an earlier start';
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
  const prefix = [possiblePrefix, repairedPrefix].find((each) => text.startsWith(each));
  return { isCertain: prefix === undefined, description: text.slice(prefix?.length ?? 0) };
}

/** Durably writes the marker. */
export function writeLoss(directory: string, { isCertain, description }: Loss): void {
  writeDurably(lossPath(directory), `${isCertain ? '' : possiblePrefix}${description}\n`);
}

/**
 * Deletes the marker once the node has recorded the loss. If it reappears after a crash, that costs only a
 * comparison with the other replicas.
 */
export function clearLoss(directory: string): void {
  rmSync(lossPath(directory), { force: true });
}
