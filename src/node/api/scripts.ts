/** The script cache, for upper layers. Scripts are identified by their SHA-1. */

import type { CodedError } from '../../base/errors.ts';
import type { Script } from '../../ports/scripts.ts';

export interface ScriptsApi {
  /** Looks up a script on this node and its peers. Reports undefined if none has it. */
  find(sha: string, done: (script: Script | undefined) => void): void;
  /** Caches a script that was executed. It may be evicted. */
  note(script: Script): void;
  /** Stores a script on all nodes until the cache is flushed. Reports false if the cache is full. */
  load(script: Script, done: (isLoaded: boolean) => void): void;
  /** Flushes the script cache on all nodes, including those that are unreachable now. */
  flush(done: (error: CodedError | undefined) => void): void;
}
