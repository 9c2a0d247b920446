/**
 * The cluster metadata entries that hold loaded scripts, and the rule by which the policy document bounds them.
 *
 * SCRIPT FLUSH writes one entry, the flush mark, which supersedes every script with an earlier timestamp. Tombstones could
 * not do that: the document keeps only a few, and a flush must also remove scripts that its node has not received yet.
 */

import type { ByteString } from '../base/bytes.ts';

/** Followed by the SHA-1. The value is the source. */
export const SCRIPT_ENTRY_PREFIX: ByteString = 'script ';
/** The value differs for each flush. */
export const SCRIPT_FLUSH_ENTRY: ByteString = 'script-flush';

/** Every change rewrites the whole document, so these limits are small. They are separate from those of other entries. */
export const STORED_SCRIPTS_MAX = 500;
export const STORED_SCRIPT_BYTES_MAX: number = 2 * 1024 * 1024;

/** Counts scripts against the limits. */
export class ScriptBudget {
  #count = 0;
  #bytes = 0;

  /** Counts a script and returns true, or returns false if it does not fit. */
  take(source: Uint8Array): boolean {
    if (this.#count >= STORED_SCRIPTS_MAX || this.#bytes + source.length > STORED_SCRIPT_BYTES_MAX)
      return false;
    this.#count++;
    this.#bytes += source.length;
    return true;
  }
}
