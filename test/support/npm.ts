/** Finds the system's npm, for tests that pack and install the package. */

import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';

/** Returns the directory on the PATH that contains npm, if any. */
export function npmFolder(): string | undefined {
  return (process.env.PATH ?? '')
    .split(delimiter)
    .find((folder) => !folder.includes('node_modules') && existsSync(join(folder, 'npm')));
}
