/** Encodes the commands of records (`src/rows/feed-rows.ts`). */

import { type ByteString, type ByteWriter, transientWriter } from '../../../base/bytes.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import { type CommandName, writeCommandHeader } from '../../../rows/feed-rows.ts';

export type Argument = Uint8Array | ByteString | number;

/** A longer list of elements is divided among several commands, so that a consumer never gets a huge one. */
const argumentsMax = 1024;

export class EffectWriter {
  readonly #writer: ByteWriter = transientWriter(256);
  /** Where the open record begins; negative if there is none. */
  #recordAt = -1;

  get length(): number {
    return this.#writer.length;
  }

  /** @param key as it is stored, with its database */
  command(name: CommandName, key: ByteString, ...args: readonly Argument[]): void {
    this.write(databaseOf(key), name, [keyInDatabase(key), ...args]);
  }

  /** Writes as many commands as the elements need, and none if there are none. An element may be a pair of arguments. */
  commands(
    name: CommandName,
    key: ByteString,
    elements: readonly Argument[],
    ...first: readonly Argument[]
  ): void {
    for (let at = 0; at < elements.length; at += argumentsMax)
      this.command(name, key, ...first, ...elements.slice(at, at + argumentsMax));
  }

  write(database: number, name: CommandName, args: readonly Argument[]): void {
    const writer = this.#writer;
    if (this.#recordAt < 0) this.#recordAt = writer.blobBegin();
    writeCommandHeader(writer, database, name, args.length);
    for (const arg of args) {
      if (typeof arg === 'object') writer.blob(arg);
      else {
        const text = String(arg);
        writer.u32(text.length);
        writer.rawText(text);
      }
    }
  }

  /** Sets or removes the expiry of a key. @param expireAt 0 for none */
  expiry(key: ByteString, expireAt: number): void {
    if (expireAt === 0) this.command('PERSIST', key);
    else this.command('PEXPIREAT', key, expireAt);
  }

  /** The next command begins another record. */
  endRecord(): void {
    if (this.#recordAt >= 0) this.#writer.blobEnd(this.#recordAt);
    this.#recordAt = -1;
  }

  /** Returns the records, or undefined if there are none. */
  end(): Uint8Array | undefined {
    this.endRecord();
    return this.#writer.length === 0 ? undefined : this.#writer.view();
  }
}
