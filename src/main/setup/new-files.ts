/** Collects the files that a command creates, so that it can check everything before it writes anything. It replaces no file. */

import { lstatSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { writeDurably } from '../../adapters/storage/durable-file.ts';
import { makePrivateDirectory } from '../../adapters/storage/private-files.ts';

/** A symbolic link exists even if its target does not. */
export function exists(path: string): boolean {
  return lstatSync(path, { throwIfNoEntry: false }) !== undefined;
}

export class NewFiles {
  readonly #texts: Map<string, string> = new Map();

  /** Adds a file unless it exists. */
  add(path: string, makeText: () => string): void {
    if (!exists(path)) this.#texts.getOrInsertComputed(path, makeText);
  }

  /** Returns the text of a file that exists or was added. @throws the system's error */
  read(path: string): string {
    return this.#texts.get(path) ?? readFileSync(path, 'utf8');
  }

  /** Writes the files in the order of `add`, for their owner only, and returns their paths. @throws the system's error */
  write(): string[] {
    for (const [path, text] of this.#texts) {
      makePrivateDirectory(dirname(path));
      writeDurably(path, text);
    }
    return [...this.#texts.keys()];
  }
}
