/**
 * Encodes the replication stream. Its bytes depend only on the commands and on the selected database, so any node can repeat them. A
 * change of this encoding needs a new `checkpointsVersion`.
 *
 * The stream consists of *units*: one command, or several within MULTI and EXEC. A replica's offset advances by whole units. SELECT is
 * never a unit of its own, so a replica stops only between two records.
 */

import { ByteWriter, bytesOf } from '../../base/bytes.ts';
import type { FeedCommand } from '../../node/api/changes.ts';
import { STEP_BYTES } from '../../rdb/target.ts';
import { encodeReply, writeArrayHeader, writeBulk, writeBulkText } from '../../resp/encoder.ts';
import type { Library } from '../scripting/libraries.ts';

function encoded(...commands: readonly (readonly (string | Uint8Array)[])[]): Uint8Array {
  const writer = new ByteWriter();
  for (const command of commands) encodeReply(writer, command, 2);
  return writer.view().slice();
}

const multi = encoded(['MULTI']);
const exec = encoded(['EXEC']);
const lineEnd = bytesOf('\r\n');

export const PING_UNIT: Uint8Array = encoded(['PING']);
export const GETACK_UNIT: Uint8Array = encoded(['REPLCONF', 'GETACK', '*']);

/** Returns the unit that replaces all function libraries. */
export function librariesUnit(libraries: readonly Library[]): Uint8Array {
  const loads = libraries.map(({ source }) => ['FUNCTION', 'LOAD', source]);
  return encoded(['MULTI'], ['FUNCTION', 'FLUSH'], ...loads, ['EXEC']);
}

export class StreamEncoder {
  /** The database that the replica has selected at `offset`. */
  database: number;
  readonly #pending = new ByteWriter();
  #takenOffset: number;

  constructor(offset: number, database: number) {
    this.#takenOffset = offset;
    this.database = database;
  }

  /** The length of the stream so far. */
  get offset(): number {
    return this.#takenOffset + this.#pending.length;
  }

  /** Appends a record as one unit, and yields chunks of about `STEP_BYTES`. The rest is left for `take`. */
  *encode(commands: readonly FeedCommand[]): Generator<Uint8Array> {
    const pending = this.#pending;
    const isTransaction = commands.length > 1 || commands.some((command) => this.#needsSelect(command));
    if (isTransaction) pending.raw(multi);
    for (const command of commands) {
      if (this.#needsSelect(command)) {
        this.database = command.database;
        encodeReply(pending, ['SELECT', String(command.database)], 2);
      }
      writeArrayHeader(pending, 1 + command.args.length);
      writeBulkText(pending, command.name);
      for (const argument of command.args) {
        if (argument.length > STEP_BYTES) yield* this.#encodeLong(argument);
        else writeBulk(pending, argument);
        if (pending.length >= STEP_BYTES) yield this.take();
      }
    }
    if (isTransaction) pending.raw(exec);
  }

  /** Appends a unit that is not a record. */
  append(unit: Uint8Array): void {
    this.#pending.raw(unit);
  }

  take(): Uint8Array {
    const chunk = this.#pending.view().slice();
    this.#pending.clear();
    this.#takenOffset += chunk.length;
    return chunk;
  }

  #needsSelect({ name, database }: FeedCommand): boolean {
    return database !== this.database && name !== 'FLUSHALL';
  }

  *#encodeLong(argument: Uint8Array): Generator<Uint8Array> {
    this.#pending.rawText(`$${argument.length}\r\n`);
    for (let at = 0; at < argument.length; at += STEP_BYTES) {
      this.#pending.raw(argument.subarray(at, at + STEP_BYTES));
      yield this.take();
    }
    this.#pending.raw(lineEnd);
  }
}
