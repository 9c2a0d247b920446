/** The platform dependencies of the storage engine and its worker; identical on both threads. */

import type { LocalWorkerOptions } from '../../engine/worker.ts';
import { blockCompression } from './block-compression.ts';
import { isKey } from './counted-rows.ts';
import { DirectoryDisk } from './disk-directory.ts';

/** @param directory the directory of the engine's files */
export function engineDependencies(directory: string): LocalWorkerOptions {
  return {
    disk: new DirectoryDisk(directory),
    compression: blockCompression,
    isCounted: isKey,
    later: (run) => void setImmediate(run),
    clock: () => performance.now(),
  };
}
