/**
 * The commands between MULTI and EXEC: checked and answered `QUEUED` when they come, carried out by EXEC.
 */

import type { ByteString } from '../../base/bytes.ts';

export interface QueuedCommand {
  /** `Command.index`. */
  readonly index: number;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
}

/** Bytes of the arguments of one transaction: what fits in a message between nodes. */
export const TRANSACTION_BYTES_MAX: number = 7 * 1024 * 1024;

export class QueuedCommands {
  readonly list: QueuedCommand[] = [];
  /** One of them was refused: EXEC does nothing. */
  isSpoilt = false;
  #bytes = 0;

  /** False if that is too much for one transaction. */
  add(queued: QueuedCommand): boolean {
    for (const arg of queued.args) this.#bytes += arg.length + 4;
    if (this.#bytes > TRANSACTION_BYTES_MAX) return false;
    this.list.push(queued);
    return true;
  }
}
