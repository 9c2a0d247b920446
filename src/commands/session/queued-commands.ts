/**
 * The commands between MULTI and EXEC. Each is validated and answered with `QUEUED` on arrival, and executed
 * by EXEC.
 */

import type { ByteString } from '../../base/bytes.ts';
import { copyArguments } from '../../resp/feed.ts';

export interface QueuedCommand {
  /** `Command.index`. */
  readonly index: number;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
  /** The database in which it runs. */
  readonly database: number;
}

/**
 * The most argument bytes in one transaction, which must fit in one peer message. It admits a compare-and-set
 * of two values of the default maximum size.
 */
export const TRANSACTION_BYTES_MAX: number = 20 * 1024 * 1024;

export class QueuedCommands {
  readonly list: QueuedCommand[] = [];
  /** A command was rejected, so EXEC will abort. */
  isAborted = false;
  /** The database of the next command, and of the connection after EXEC. A queued SELECT changes it. */
  database: number;
  /** The session's database changes while EXEC runs, even if it is the same afterwards. */
  hasSelect = false;
  #bytes = 0;
  /** The number of commands whose arguments have a buffer of their own. */
  #detached = 0;

  constructor(database: number) {
    this.database = database;
  }

  /** Queues a command. Returns false if the transaction would be too large. */
  add(queued: QueuedCommand): boolean {
    for (const arg of queued.args) this.#bytes += arg.length + 4;
    if (this.#bytes > TRANSACTION_BYTES_MAX) return false;
    this.list.push(queued);
    return true;
  }

  /**
   * Copies the arguments out of their slab. Call it when the connection's input ends before EXEC, which may then take any time.
   * A slow client could otherwise retain a whole slab for each command.
   */
  detach(): void {
    for (; this.#detached < this.list.length; this.#detached++) {
      const queued = this.list[this.#detached]!;
      this.list[this.#detached] = { ...queued, args: copyArguments(queued.args) };
    }
  }
}
