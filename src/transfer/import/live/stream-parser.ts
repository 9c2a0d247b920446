/** Parses a replication stream into commands that carry their database, transaction and offset. */

import { byteString } from '../../../base/bytes.ts';
import { REQUEST_LIMITS_DEFAULT, RequestParser } from '../../../resp/parser.ts';

export interface StreamCommand {
  /** Lower case. */
  readonly name: string;
  readonly args: readonly Uint8Array[];
  readonly database: number;
  /** The offset of its last byte. */
  readonly offset: number;
  /** Equal for the commands of one MULTI, and otherwise unique. */
  readonly transaction: number;
}

/** The default `client-query-buffer-limit` of Redis. */
const commandBytesMax = 2 ** 30;
/** A longer transaction is returned in parts. Dure would reject it as a whole. */
const transactionBytesMax = 8 * 2 ** 20;

export class StreamParser {
  readonly #parser = new RequestParser({
    ...REQUEST_LIMITS_DEFAULT,
    argumentsMax: commandBytesMax,
    bulkBytesMax: commandBytesMax,
    commandBytesMax,
  });
  #pushedOffset: number;
  #offset: number;
  #database: number;
  /** The offset of the open MULTI. */
  #transaction: number | undefined;
  #commands: StreamCommand[] = [];

  /** @param database the selected database at `offset` */
  constructor(offset: number, database: number) {
    this.#pushedOffset = offset;
    this.#offset = offset;
    this.#database = database;
  }

  /** All commands up to this offset have been returned. */
  get offset(): number {
    return this.#offset;
  }

  /**
   * Returns the commands that `chunk` completes, without SELECT, MULTI and EXEC. A transaction is held back until
   * its end.
   * @throws ProtocolError
   */
  push(chunk: Uint8Array): StreamCommand[] {
    const parser = this.#parser;
    const commands = this.#commands;
    let completeCount = 0;
    parser.push(chunk);
    this.#pushedOffset += chunk.length;
    for (let args = parser.next(); args !== undefined; args = parser.next()) {
      const offset = this.#pushedOffset - parser.bufferedBytes;
      const name = byteString(args[0]!).toLowerCase();
      if (name === 'select') this.#database = Number(byteString(args[1]!));
      else if (name === 'multi') this.#transaction = offset;
      else if (name === 'exec') this.#transaction = undefined;
      else {
        const transaction = this.#transaction ?? offset;
        commands.push({ name, args, database: this.#database, offset, transaction });
      }
      if (this.#transaction === undefined || offset - this.#offset > transactionBytesMax) {
        completeCount = commands.length;
        this.#offset = offset;
      }
    }
    this.#commands = commands.splice(completeCount);
    return commands;
  }
}
