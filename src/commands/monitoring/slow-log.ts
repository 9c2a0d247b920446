/**
 * Bounded logs of slow commands, large requests and large replies, for SLOWLOG and COMMANDLOG. Each keeps its
 * most recent entries, with truncated arguments.
 */

import { ByteReader, type ByteString, ByteWriter, byteString, bytesOf } from '../../base/bytes.ts';
import { Slab } from '../../base/slab.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Reported } from '../../users/needs.ts';

const lengthDefault = 128;
const argumentsMax = 32;
const argumentBytesMax = 128;

export interface LoggedCall extends Reported {
  readonly args: readonly Uint8Array[];
  /** The client's address. */
  readonly address: string;
  readonly name: ByteString;
  /** Wall-clock time in milliseconds. */
  readonly endedAt: number;
  /** The duration in microseconds, or the size in bytes. */
  readonly amount: number;
}

interface Entry extends Omit<LoggedCall, 'args'> {
  readonly id: number;
  /** See `encodeTruncatedArgs`. */
  readonly truncatedArgs: Uint8Array;
}

export class CallLog {
  /** Oldest first. Only the last `#lengthMax` count: the others are removed in bulk. */
  #entries: Entry[] = [];
  readonly #slab: Slab = new Slab();
  #next = 0;
  /** Calls that reach this amount are logged. Infinity disables the log. */
  threshold: number;
  #lengthMax = lengthDefault;

  constructor(threshold: number) {
    this.threshold = threshold;
  }

  get lengthMax(): number {
    return this.#lengthMax;
  }

  set lengthMax(entries: number) {
    this.#trim();
    this.#lengthMax = entries;
    this.#trim();
  }

  #trim(): void {
    this.#entries = this.#entries.slice(this.#entries.length - this.length);
  }

  record({ args, address, name, user, database, hasChannels, endedAt, amount }: LoggedCall): void {
    const truncatedArgs = encodeTruncatedArgs(args, this.#slab);
    this.#entries.push({
      id: this.#next++,
      truncatedArgs,
      address,
      name,
      user,
      database,
      hasChannels,
      endedAt,
      amount,
    });
    if (this.#entries.length > 2 * this.#lengthMax) this.#trim();
  }

  get length(): number {
    return Math.min(this.#entries.length, this.#lengthMax);
  }

  /** Returns the newest of the entries that the reader may see. */
  last(count: number, isVisible: (reported: Reported) => boolean): readonly RespValue[] {
    this.#trim();
    return this.#entries.filter(isVisible).reverse().slice(0, count).map(entryReply);
  }

  clear(): void {
    this.#entries.length = 0;
  }
}

/**
 * Encodes the argument count, then the length and first bytes of each retained argument. On an overloaded
 * node every command is slow, so formatting is deferred until the log is read.
 */
function encodeTruncatedArgs(args: readonly Uint8Array[], slab: Slab): Uint8Array {
  const retained = args.length > argumentsMax ? args.slice(0, argumentsMax - 1) : args;
  let bytes = 4;
  for (const { length } of retained) bytes += 4 + Math.min(length, argumentBytesMax);
  const writer = new ByteWriter(bytes, slab);
  writer.u32(args.length);
  for (const arg of retained) {
    writer.u32(arg.length);
    writer.raw(arg.length > argumentBytesMax ? arg.subarray(0, argumentBytesMax) : arg);
  }
  return writer.bytes;
}

function entryReply({ id, truncatedArgs, address, name, endedAt, amount }: Entry): RespValue {
  const reader = new ByteReader(truncatedArgs);
  const count = reader.u32();
  const tokens: ByteString[] = [];
  while (reader.remaining > 0) {
    const length = reader.u32();
    const word = byteString(reader.raw(Math.min(length, argumentBytesMax)));
    tokens.push(word.length < length ? `${word}... (${length - word.length} more bytes)` : word);
  }
  if (tokens.length < count) tokens.push(`... (${count - tokens.length} more arguments)`);
  return [id, Math.floor(endedAt / 1000), Math.round(amount), tokens.map(bytesOf), address, bytesOf(name)];
}
