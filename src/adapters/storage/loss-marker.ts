/**
 * The loss note: the file `loss` in a data directory. It says what the storage does not hold any more, until the node
 * has taken note of it. It is for what the engine cannot know by itself: that it is a new one, in the place of another.
 */

import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeDurably } from './durable-file.ts';

export interface Loss {
  /** Gone, though it had been promised to stay; else it may be gone, as durability `interval` allows after a power loss. */
  readonly isCertain: boolean;
  readonly words: string;
}

const possibly = 'possibly: ';
/** So earlier releases noted tables that they had mended, and gone on without: nothing to stop for. */
const mended = 'mended: ';

function lossPath(directory: string): string {
  return join(directory, 'loss');
}

export function readLoss(directory: string): Loss | undefined {
  let text: string;
  try {
    text = readFileSync(lossPath(directory), 'utf8').trim() || 'a loss was found by an earlier start';
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
  const beginning = [possibly, mended].find((each) => text.startsWith(each));
  return { isCertain: beginning === undefined, words: text.slice(beginning?.length ?? 0) };
}

/** Writes a loss down, durably. */
export function writeLoss(directory: string, { isCertain, words }: Loss): void {
  writeDurably(lossPath(directory), `${isCertain ? '' : possibly}${words}\n`);
}

/** Forgets a loss, once the node knows of it. One that comes back costs a comparison with the other replicas. */
export function clearLoss(directory: string): void {
  rmSync(lossPath(directory), { force: true });
}
