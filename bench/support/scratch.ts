/** Temporary directories for the data and logs of the measured systems. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const directories: string[] = [];

process.once('exit', () => {
  for (const directory of directories) rmSync(directory, { recursive: true, force: true });
});

/** Creates a directory. When the process exits, it is deleted, unless it `isKept`. */
export function scratchDirectory(isKept = false): string {
  const directory = mkdtempSync(join(tmpdir(), 'dure-bench-'));
  if (isKept) console.log(`data, logs and profiles stay in ${directory}`);
  else directories.push(directory);
  return directory;
}
