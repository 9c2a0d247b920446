/**
 * The commands between MULTI and EXEC. Each is validated and answered with `QUEUED` on arrival, and executed
 * by EXEC. A client may wait any time before that, so the commands are packed meanwhile, outside the heap.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { ARGUMENT_BYTES, COMMAND_BYTES } from '../../node/api/request-cost.ts';
import { PackedArguments } from '../../resp/packed-arguments.ts';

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

/** The number of elements of `#shapes` for each packed command: its index, its database, and the counts of its arguments and keys. */
const shapeLength = 4;

export class QueuedCommands {
  /** A command was rejected, so EXEC will abort. */
  isAborted = false;
  /** The database of the next command, and of the connection after EXEC. A queued SELECT changes it. */
  database: number;
  /** The session's database changes while EXEC runs, even if it is the same afterwards. */
  hasSelect = false;
  /** The heap that the commands take when they run. */
  costBytes = 0;
  /** Their arguments, as they are sent to a leader. */
  argumentBytes = 0;
  /** The keys that they name. A command without keys counts as one. */
  keyCount = 0;
  #packed: PackedArguments | undefined = undefined;
  #shapes: number[] = [];
  /** The commands after the packed ones. A short transaction that arrives whole has no others. */
  #unpacked: QueuedCommand[] = [];

  constructor(database: number) {
    this.database = database;
  }

  /** The memory of the packed commands. */
  get heldBytes(): number {
    return (this.#packed?.bytes ?? 0) + 8 * this.#shapes.length;
  }

  /** All commands. Only EXEC may ask, once it has its share of memory. */
  get list(): readonly QueuedCommand[] {
    if (this.#packed === undefined) return this.#unpacked;
    const next = this.#packed.reader();
    const nextKey = (): ByteString => byteString(next());
    const shapes = this.#shapes;
    const list: QueuedCommand[] = [];
    for (let at = 0; at < shapes.length; at += shapeLength) {
      const args = Array.from({ length: shapes[at + 2]! }, next);
      const keys = Array.from({ length: shapes[at + 3]! }, nextKey);
      list.push({ index: shapes[at]!, args, keys, database: shapes[at + 1]! });
    }
    this.#unpacked = list.concat(this.#unpacked);
    this.#packed = undefined;
    this.#shapes = [];
    return this.#unpacked;
  }

  /** Queues a command. The caller checks `costBytes` and `argumentBytes` afterwards. */
  add(queued: QueuedCommand): void {
    if (this.isAborted) return;
    for (const arg of queued.args) this.argumentBytes += arg.length + 4;
    this.costBytes += COMMAND_BYTES + queued.args.length * ARGUMENT_BYTES;
    this.keyCount += queued.keys.length || 1;
    this.#unpacked.push(queued);
  }

  /** Makes EXEC fail, and frees the commands. */
  abort(): void {
    this.isAborted = true;
    this.costBytes = this.argumentBytes = this.keyCount = 0;
    this.#packed = undefined;
    this.#shapes = [];
    this.#unpacked = [];
  }

  /**
   * Call it when the connection's input ends before EXEC, which it does at least for each chunk that is read. Packing also
   * frees the slabs of the arguments, of which a slow client could otherwise retain one for each command.
   */
  pack(): void {
    if (this.#unpacked.length === 0) return;
    this.#packed ??= new PackedArguments();
    for (const { index, database, args, keys } of this.#unpacked) {
      this.#shapes.push(index, database, args.length, keys.length);
      for (const arg of args) this.#packed.push(arg);
      for (const key of keys) this.#packed.pushText(key);
    }
    this.#unpacked = [];
  }
}
