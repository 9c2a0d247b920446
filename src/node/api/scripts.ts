/** The script cache, for upper layers. Scripts are identified by their SHA-1. */

import type { Script } from '../../ports/scripts.ts';

export interface ScriptsApi {
  /** Looks up a script on this node and its peers. Reports undefined if none has it. */
  find(sha: string, done: (script: Script | undefined) => void): void;
  /** Caches a script that was executed. It may be evicted. */
  note(script: Script): void;
  /** Stores a script on all nodes until the cache is flushed. Returns false if the cache is full. */
  load(script: Script): boolean;
  /** Flushes the script cache on all nodes. */
  forget(): void;
}
