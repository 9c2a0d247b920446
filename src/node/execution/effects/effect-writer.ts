/** Encodes the commands of records (`src/rows/feed-rows.ts`). */

import { type ByteString, type ByteWriter, transientWriter } from '../../../base/bytes.ts';
import { STEP_ITEMS, type Steps } from '../../../base/steps.ts';
import { databaseOf, keyInDatabase } from '../../../ring/databases.ts';
import { bytesOfArgument, type DivisibleName, isCommandFull } from '../../../rows/feed-commands.ts';
import {
  type CommandName,
  LARGE_VALUE_BYTES_MIN,
  writeCommandHeader,
  writeLargeValue,
} from '../../../rows/feed-rows.ts';

export type Argument = Uint8Array | ByteString | number;

/** The value of a SET, with room before it for the header of its row. */
export interface LargeValue {
  readonly key: ByteString;
  /** The array that the transaction has written. */
  readonly value: Uint8Array;
  /** The offset of that room in the records. */
  readonly at: number;
}

/** The encoded records of one transaction. */
export interface Records {
  readonly bytes: Uint8Array;
  readonly largeValues: readonly LargeValue[];
}

export class EffectWriter {
  readonly #writer: ByteWriter = transientWriter(256);
  /** Where the open record begins; negative if there is none. */
  #recordAt = -1;
  readonly #largeValues: LargeValue[] = [];

  get length(): number {
    return this.#writer.length;
  }

  /** @param key as it is stored, with its database */
  command(name: CommandName, key: ByteString, ...args: readonly Argument[]): void {
    this.write(databaseOf(key), name, [keyInDatabase(key), ...args]);
  }

  /**
   * Writes as many commands as the items need, and none if there are none.
   * @param elementOf returns an item's arguments, or undefined to skip it
   */
  *commands<Item>(
    name: DivisibleName,
    key: ByteString,
    items: readonly Item[],
    elementOf: (item: Item) => readonly Argument[] | undefined,
    ...first: readonly Argument[]
  ): Steps<void> {
    let elements: Argument[] = [];
    let bytes = 0;
    for (let at = 0; at < items.length; at++) {
      if (at % STEP_ITEMS === STEP_ITEMS - 1) yield;
      const element = elementOf(items[at]!);
      if (element === undefined) continue;
      const elementBytes = element.reduce<number>((sum, arg) => sum + bytesOfArgument(arg), 0);
      if (isCommandFull(elements.length, bytes + elementBytes)) {
        this.command(name, key, ...first, ...elements);
        elements = [];
        bytes = 0;
        yield;
      }
      elements.push(...element);
      bytes += elementBytes;
    }
    if (elements.length > 0) this.command(name, key, ...first, ...elements);
  }

  write(database: number, name: CommandName, args: readonly Argument[]): void {
    this.#begin(database, name, args.length);
    for (const arg of args) this.#argument(arg);
  }

  /** @param expireAt 0 for none */
  set(key: ByteString, value: Uint8Array, expireAt: number): void {
    this.#begin(databaseOf(key), 'SET', expireAt === 0 ? 2 : 4);
    this.#argument(keyInDatabase(key));
    if (value.length < LARGE_VALUE_BYTES_MIN) this.#argument(value);
    else this.#largeValues.push({ key, value, at: writeLargeValue(this.#writer, value) });
    if (expireAt === 0) return;
    this.#argument('PXAT');
    this.#argument(expireAt);
  }

  #begin(database: number, name: CommandName, argumentCount: number): void {
    if (this.#recordAt < 0) this.#recordAt = this.#writer.blobBegin();
    writeCommandHeader(this.#writer, database, name, argumentCount);
  }

  #argument(arg: Argument): void {
    if (typeof arg === 'object') this.#writer.blob(arg);
    else {
      const text = String(arg);
      this.#writer.u32(text.length);
      this.#writer.rawText(text);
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
  end(): Records | undefined {
    this.endRecord();
    return this.#writer.length === 0
      ? undefined
      : { bytes: this.#writer.view(), largeValues: this.#largeValues };
  }
}
