/**
 * Parses the commands of an append-only file, as `loadSingleAppendOnlyFile` of Redis does. Unlike a client's requests, they
 * are never inline, a line that begins with `#` is an annotation, and a transaction counts only with its EXEC.
 */

import { byteString } from '../../../base/bytes.ts';
import { ChunkedInput, type Steps } from '../../../rdb/chunked-input.ts';
import { ProtocolError } from '../../../resp/parser.ts';

export interface LoggedCommand {
  /** Lower case. */
  readonly name: string;
  readonly args: readonly Uint8Array[];
  readonly database: number;
}

/** Limits a command or a transaction. It is the default `client-query-buffer-limit` of Redis. */
const heldBytesMax = 2 ** 30;
const asterisk = 42;
const dollar = 36;
const hash = 35;
const lineFeed = 10;
const carriageReturn = 13;
const zero = 48;

export class CommandParser {
  readonly #input = new ChunkedInput();
  readonly #steps: Steps = this.#file();
  #commands: LoggedCommand[] = [];
  #transaction: LoggedCommand[] | undefined;
  #database = 0;
  /** The number of bytes up to the end of the last complete command or transaction. */
  completeBytes = 0;

  /** The number of bytes after `completeBytes`. */
  get incompleteBytes(): number {
    return this.#input.offset - this.completeBytes;
  }

  /** Returns the commands that a chunk completes, without SELECT, MULTI and EXEC. @throws ProtocolError */
  push(chunk: Uint8Array): LoggedCommand[] {
    this.#input.feed(chunk);
    this.#steps.next();
    this.#input.release();
    return this.#commands.splice(0);
  }

  *#file(): Steps {
    for (;;) {
      const first = yield* this.#byte();
      if (first === asterisk) this.#add(yield* this.#arguments());
      else if (first === hash) while ((yield* this.#byte()) !== lineFeed);
      else throw new ProtocolError('expected a command');
      if (this.#transaction === undefined) this.completeBytes = this.#input.offset;
    }
  }

  #add(args: readonly Uint8Array[]): void {
    const name = byteString(args[0]!).toLowerCase();
    if (name === 'select') {
      const number = args.length === 2 ? byteString(args[1]!) : '';
      if (!/^\d{1,9}$/.test(number)) throw new ProtocolError('invalid database number');
      this.#database = Number(number);
    } else if (name === 'multi') this.#transaction ??= [];
    else if (name === 'exec') {
      for (const command of this.#transaction ?? []) this.#commands.push(command);
      this.#transaction = undefined;
    } else (this.#transaction ?? this.#commands).push({ name, args, database: this.#database });
  }

  *#arguments(): Steps<Uint8Array[]> {
    const input = this.#input;
    const args: Uint8Array[] = [];
    for (let left = yield* this.#number(); left > 0; left--) {
      if ((yield* this.#byte()) !== dollar) throw new ProtocolError('expected an argument');
      const length = yield* this.#number();
      if (this.incompleteBytes + length > heldBytesMax)
        throw new ProtocolError('a command or transaction of more than 1 GiB');
      input.record();
      yield* input.skip(length);
      args.push(input.takeRecording([]));
      if ((yield* this.#byte()) !== carriageReturn || (yield* this.#byte()) !== lineFeed)
        throw new ProtocolError('an argument has the wrong length');
    }
    if (args.length === 0) throw new ProtocolError('an empty command');
    return args;
  }

  /** Reads digits and their line end. */
  *#number(): Steps<number> {
    let number = 0;
    let byte = yield* this.#byte();
    for (; byte >= zero && byte <= zero + 9; byte = yield* this.#byte()) number = 10 * number + byte - zero;
    if (byte !== carriageReturn || (yield* this.#byte()) !== lineFeed)
      throw new ProtocolError('invalid length');
    return number;
  }

  *#byte(): Steps<number> {
    const input = this.#input;
    while (!input.has(1)) yield;
    return input.bytes[input.at++]!;
  }
}
