/**
 * Holds many arguments in about as many bytes as they took on the wire. As a `Uint8Array`, each would take over 100 bytes of
 * heap, so a command or transaction stays packed until the node has the memory to run it.
 */

import { ByteReader, type ByteString, ByteWriter } from '../base/bytes.ts';
import { isOwnedBulk, markOwned } from './feed.ts';

/** A block ends with the argument that reaches this size. */
const blockBytes = 60 * 1024;
/** Stands for the length of an argument that has a buffer of its own. */
const separate = 0xffff_ffff;

export class PackedArguments {
  count = 0;
  /** The memory that they take. */
  bytes = 0;
  readonly #blocks: Uint8Array[] = [];
  readonly #separate: Uint8Array[] = [];
  readonly #writer: ByteWriter = new ByteWriter(64);

  push(arg: Uint8Array): void {
    if (isOwnedBulk(arg) || arg.length > blockBytes) {
      this.#separate.push(isOwnedBulk(arg) ? arg : new Uint8Array(arg));
      this.#writer.u32(separate);
    } else this.#writer.blob(arg);
    this.#added(arg.length);
  }

  pushText(text: ByteString): void {
    this.#writer.u32(text.length);
    this.#writer.rawText(text);
    this.#added(text.length);
  }

  #added(length: number): void {
    this.count++;
    this.bytes += 4 + length;
    if (this.#writer.length >= blockBytes) this.#endBlock();
  }

  #endBlock(): void {
    this.#blocks.push(this.#writer.bytes.slice(0, this.#writer.length));
    this.#writer.clear();
  }

  /** Returns a function that returns the next argument, at most `count` times. */
  reader(): () => Uint8Array {
    const blocks = [...this.#blocks, this.#writer.view()];
    let reader = new ByteReader(blocks[0]!);
    let blockAt = 0;
    let separateAt = 0;
    return () => {
      if (reader.remaining === 0) reader = new ByteReader(blocks[++blockAt]!);
      const length = reader.u32();
      return length === separate ? this.#separate[separateAt++]! : reader.raw(length);
    };
  }

  /** Returns all arguments, which `copyArguments` need not copy. No more may be added. */
  unpack(): Uint8Array[] {
    return markOwned(Array.from({ length: this.count }, this.reader()));
  }
}
