/**
 * The incremental request parser: turns a client's byte stream into commands, each an array of arguments.
 *
 * A client sends a multibulk request (`*2 $3 GET $4 key7`, each line ended by CR LF) or an inline command.
 * The parser follows Redis 7 (`processMultibulkBuffer` and `processInlineBuffer` in networking.c) in what it
 * accepts and skips, and in its error messages. It deliberately differs in three ways, so that the result
 * does not depend on how the stream is split and a wrong length is reported at once:
 *
 * - A limit applies to the length of the line, not to the amount that happens to be buffered.
 * - CR must be followed by LF, and an argument by CR LF.
 * - The leading `$` of an argument is checked as soon as it arrives.
 *
 * A command within one chunk takes the fast path: parse the length, create a view, skip the bytes. If the
 * chunk ends inside a command, the parser keeps its progress (`#count`, `#args`, `#bulkLength`) and
 * `ByteFeed` buffers the partial fragment.
 *
 * The arguments of a long command are packed as they arrive, so that its memory follows its bytes.
 */

import { assert } from '../base/assert.ts';
import { BYTES_EMPTY } from '../base/bytes.ts';
import {
  BULK_BROKEN,
  ByteFeed,
  copyArguments,
  LINE_PARTIAL,
  LINE_TOO_LONG,
  UNPACKED_ARGUMENTS_MAX,
} from './feed.ts';
import { splitInline } from './inline.ts';
import { parseInteger } from './number.ts';
import { PackedArguments } from './packed-arguments.ts';
import { ProtocolError } from './protocol-error.ts';

export { ProtocolError } from './protocol-error.ts';

/** Limits on a client's requests. Each is checked before the data is buffered. */
export interface RequestLimits {
  /** Maximum number of arguments of a command, including its name. */
  readonly argumentsMax: number;
  /** Maximum size of one argument. */
  readonly bulkBytesMax: number;
  /** Maximum size of an inline command or a length line, without its terminator. */
  readonly inlineBytesMax: number;
  /** Maximum size of one command on the wire, including lengths and terminators. */
  readonly commandBytesMax: number;
  /** Uses Redis's error messages for an unauthenticated client. */
  readonly unauthenticated?: boolean;
}

const KiB = 1024;
const MiB = 1024 * KiB;

/** The limits of Redis 7, plus a limit on the whole command that admits RESTORE of a large collection. */
export const REQUEST_LIMITS_DEFAULT: RequestLimits = {
  argumentsMax: MiB,
  bulkBytesMax: 512 * MiB,
  inlineBytesMax: 64 * KiB,
  commandBytesMax: 192 * MiB,
};

/** The limits of Redis 7 for an unauthenticated client. */
export const REQUEST_LIMITS_UNAUTHENTICATED: RequestLimits = {
  argumentsMax: 10,
  bulkBytesMax: 16 * KiB,
  inlineBytesMax: 64 * KiB,
  commandBytesMax: 256 * KiB,
  unauthenticated: true,
};

const STAR = 0x2a;
const DOLLAR = 0x24;
const CR = 0x0d;
const LF = 0x0a;
const ZERO = 0x30;
const fastDigitsMax = 9;
/** Size of the command name cache; a power of two. */
const nameCacheSize = 16;
const nameBytesMax = 16;
const emptyNameCache: readonly Uint8Array[] = new Array<Uint8Array>(nameCacheSize).fill(BYTES_EMPTY);

/** Status codes that `#readLength` returns in place of a length. */
const LENGTH_NEGATIVE = -1;
const LENGTH_PARTIAL = -2;
const LENGTH_INVALID = -3;
const LENGTH_TOO_LONG = -4;

/** A command that was read and dropped, so that the stream can go on. */
export class DroppedCommand {
  readonly argumentCount: number;
  /** What had been kept of it. */
  readonly bytes: number;

  constructor(argumentCount: number, bytes = 0) {
    this.argumentCount = argumentCount;
    this.bytes = bytes;
  }
}

export type ParsedCommand = Uint8Array[] | PackedArguments | DroppedCommand;

/** Parses the request stream of one client. */
export class RequestParser {
  /** May be replaced between calls of `next`, for example after authentication. */
  limits: RequestLimits;
  /** A command with more arguments, within `limits`, is dropped. Only `nextCommand` reports that. */
  keptArgumentsMax: number = Number.POSITIVE_INFINITY;

  readonly #feed = new ByteFeed();
  #failure: ProtocolError | undefined;
  /** The announced argument count of the current command, or 0 between commands. */
  #count = 0;
  #args: Uint8Array[] = [];
  /** Replaces `#args` for a long command, of which `#longLeft` arguments are still to be read. */
  #long: PackedArguments | DroppedCommand | undefined = undefined;
  #longLeft = 0;
  /** The number of leading `#args` that were already copied out of the caller's chunk. */
  #copiedCount = 0;
  /** The announced length of the argument being read, or -1 before it is known. */
  #bulkLength = -1;
  /** Recently seen command names; see `#takeName`. */
  readonly #names: Uint8Array[] = [...emptyNameCache];

  constructor(limits: RequestLimits = REQUEST_LIMITS_DEFAULT) {
    this.limits = limits;
  }

  /**
   * The number of pushed bytes that are not yet part of a returned command. At most `commandBytesMax` plus
   * what was pushed since `next` last returned `undefined`.
   */
  get bufferedBytes(): number {
    return this.#feed.bufferedBytes;
  }

  /** The number of arguments of an incomplete command that are held as objects. */
  get heldArguments(): number {
    return this.#args.length;
  }

  /** Drops the command that is being read, if it is a long one. */
  dropLongCommand(): void {
    if (!(this.#long instanceof PackedArguments)) return;
    this.#long = new DroppedCommand(this.#count, this.#long.bytes);
    this.#feed.forgetUnit();
  }

  /**
   * Adds bytes from the client. After a `ProtocolError` they are discarded.
   *
   * Returned arguments may be views of `chunk`. Do not reuse the chunk while they are in use, or before
   * calling `detach`. Copy an argument before retaining it for long, or it keeps the whole chunk alive.
   */
  push(chunk: Uint8Array): void {
    if (this.#failure === undefined) this.#feed.push(chunk);
  }

  /** Copies everything that the parser still needs from the last chunk, so that the caller can reuse it. */
  detach(): void {
    this.#feed.detach();
    const args = this.#args;
    if (this.#copiedCount === args.length) return;
    for (const copy of copyArguments(args.slice(this.#copiedCount))) args[this.#copiedCount++] = copy;
  }

  /**
   * Returns the arguments of the next complete command (at least one), or `undefined` if more bytes are
   * needed. The caller must not modify them.
   * @throws ProtocolError if the client violates the protocol or a limit, and on every later call
   */
  next(): Uint8Array[] | undefined {
    const command = this.nextCommand();
    assert(!(command instanceof DroppedCommand), 'a caller that drops commands uses nextCommand');
    return command instanceof PackedArguments ? command.unpack() : command;
  }

  /** Like `next`, but leaves a long command packed. */
  nextCommand(): ParsedCommand | undefined {
    if (this.#failure !== undefined) throw this.#failure;
    const feed = this.#feed;
    for (;;) {
      if (this.#count === 0) {
        if (feed.at === feed.end && !feed.advance()) return undefined;
        if (feed.lineFirst !== STAR) {
          const inlineArgs = this.#nextInline();
          if (inlineArgs !== undefined && inlineArgs.length > UNPACKED_ARGUMENTS_MAX)
            return packed(inlineArgs);
          if (inlineArgs === undefined || inlineArgs.length > 0) return inlineArgs;
          continue;
        }
        const count = this.#readLength();
        if (count <= 0) {
          if (count === LENGTH_PARTIAL) return undefined;
          if (count < LENGTH_NEGATIVE) this.#failCount(count);
          feed.endUnit();
          continue;
        }
        this.#checkCount(count);
        this.#count = count;
        if (count > UNPACKED_ARGUMENTS_MAX) {
          this.#long = count > this.keptArgumentsMax ? new DroppedCommand(count) : new PackedArguments();
          this.#longLeft = count;
        }
      }
      return this.#long === undefined ? this.#nextArguments() : this.#nextLong(this.#long);
    }
  }

  /** Continues reading the arguments of the current command. Returns `undefined` if more bytes are needed. */
  #nextArguments(): Uint8Array[] | undefined {
    const feed = this.#feed;
    const args = this.#args;
    const count = this.#count;
    while (args.length < count) {
      const bulk = this.#nextArgument(args.length === 0);
      if (bulk === undefined) return undefined;
      args.push(bulk);
    }
    this.#args = [];
    this.#copiedCount = 0;
    this.#count = 0;
    feed.endUnit();
    return args;
  }

  /** Like `#nextArguments`, for a long command. */
  #nextLong(long: PackedArguments | DroppedCommand): ParsedCommand | undefined {
    for (; this.#longLeft > 0; this.#longLeft--) {
      const bulk = this.#nextArgument(false);
      if (bulk === undefined) return undefined;
      if (long instanceof PackedArguments) long.push(bulk);
      else this.#feed.endUnit();
    }
    this.#long = undefined;
    this.#count = 0;
    this.#feed.endUnit();
    return long;
  }

  #nextArgument(isName: boolean): Uint8Array | undefined {
    const feed = this.#feed;
    let length = this.#bulkLength;
    const fresh = length < 0;
    if (fresh) {
      if (feed.at === feed.end && !feed.advance()) return undefined;
      if (feed.lineFirst !== DOLLAR) this.#fail(`expected '$', got '${formatByte(feed.lineFirst)}'`);
      length = this.#readLength();
      if (length === LENGTH_PARTIAL) return undefined;
      this.#checkLength(length);
      if (feed.unitBytes + length + 2 > this.limits.commandBytesMax) this.#fail('too big command');
    }
    const bulk = fresh && isName ? this.#takeName(length) : feed.takeBulk(length);
    if (bulk === BULK_BROKEN) this.#fail('expected CRLF after bulk');
    this.#bulkLength = bulk === undefined ? length : -1;
    return bulk;
  }

  /**
   * Reads the command name. Clients repeat a few names, so they are interned in a small table indexed by
   * first byte and length. This avoids creating a view, and lets the server cache the command lookup by array
   * identity.
   */
  #takeName(length: number): Uint8Array | undefined {
    const feed = this.#feed;
    const { chunk, at } = feed;
    if (length > nameBytesMax || length === 0 || at + length + 2 > feed.end) return feed.takeBulk(length);
    const index = (chunk[at]! + length) & (nameCacheSize - 1);
    const name = this.#names[index]!;
    let i = name.length === length ? 0 : -1;
    while (i >= 0 && i < length) i = chunk[at + i] === name[i] ? i + 1 : -1;
    if (i === length && chunk[at + i] === CR && chunk[at + i + 1] === LF) {
      feed.at = at + length + 2;
      return name;
    }
    const bulk = feed.takeBulk(length);
    if (bulk === undefined || bulk === BULK_BROKEN) return bulk;
    const copy = bulk.slice();
    this.#names[index] = copy;
    return copy;
  }

  /**
   * Reads the number of a `*` or `$` line, or returns a `LENGTH_` status. The fast path handles up to nine
   * digits within the current chunk; everything else goes through `readLine`.
   */
  #readLength(): number {
    const feed = this.#feed;
    if (!feed.lineBegun) {
      const { chunk, end } = feed;
      const first = feed.at + 1;
      let at = first;
      let value = 0;
      let byte = 0;
      while (at < end) {
        byte = chunk[at]!;
        const digit = byte - ZERO;
        if (digit >>> 0 > 9 || at - first === fastDigitsMax) break;
        value = value * 10 + digit;
        at++;
      }
      const plain = at > first && (chunk[first] !== ZERO || at - first === 1);
      if (byte === CR && plain && at + 1 < end && chunk[at + 1] === LF) {
        feed.at = at + 2;
        return value;
      }
    }
    const status = feed.readLine(CR, 1, this.limits.inlineBytesMax);
    if (status === LINE_PARTIAL) return LENGTH_PARTIAL;
    if (status === LINE_TOO_LONG) return LENGTH_TOO_LONG;
    const value = parseInteger(feed.lineBytes, feed.lineStart + 1, feed.lineEnd);
    if (value === undefined || feed.lineNext !== LF) return LENGTH_INVALID;
    return value < 0 ? LENGTH_NEGATIVE : Number(value);
  }

  #checkCount(count: number): void {
    const { argumentsMax, unauthenticated } = this.limits;
    if (count <= argumentsMax) return;
    const isUnauthenticatedLimit = unauthenticated === true && count <= REQUEST_LIMITS_DEFAULT.argumentsMax;
    this.#fail(isUnauthenticatedLimit ? 'unauthenticated multibulk length' : 'invalid multibulk length');
  }

  #checkLength(length: number): void {
    const { bulkBytesMax, unauthenticated } = this.limits;
    if (length >= 0 && length <= bulkBytesMax) return;
    if (length === LENGTH_TOO_LONG) this.#fail('too big bulk count string');
    const isUnauthenticatedLimit =
      unauthenticated === true && length >= 0 && length <= REQUEST_LIMITS_DEFAULT.bulkBytesMax;
    this.#fail(isUnauthenticatedLimit ? 'unauthenticated bulk length' : 'invalid bulk length');
  }

  #failCount(count: number): never {
    this.#fail(count === LENGTH_TOO_LONG ? 'too big mbulk count string' : 'invalid multibulk length');
  }

  /**
   * Returns the arguments of an inline command, an empty array for a blank line, or `undefined` if the line
   * is incomplete.
   */
  #nextInline(): Uint8Array[] | undefined {
    const feed = this.#feed;
    const status = feed.readLine(LF, 0, this.limits.inlineBytesMax);
    if (status === LINE_PARTIAL) return undefined;
    if (status === LINE_TOO_LONG) this.#fail('too big inline request');
    const { lineBytes, lineStart } = feed;
    const endsWithCr = feed.lineEnd > lineStart && lineBytes[feed.lineEnd - 1] === CR;
    const inlineArgs = splitInline(lineBytes, lineStart, endsWithCr ? feed.lineEnd - 1 : feed.lineEnd);
    if (inlineArgs === undefined) this.#fail('unbalanced quotes in request');
    this.#checkCount(inlineArgs.length);
    for (const arg of inlineArgs) this.#checkLength(arg.length);
    feed.endUnit();
    return inlineArgs;
  }

  /** Discards buffered data and fails the parser permanently. */
  #fail(problem: string): never {
    this.#failure = new ProtocolError(problem);
    this.#feed.clear();
    this.#long = undefined;
    this.#args = [];
    this.#copiedCount = 0;
    this.#count = 0;
    throw this.#failure;
  }
}

function packed(args: readonly Uint8Array[]): PackedArguments {
  const all = new PackedArguments();
  for (const arg of args) all.push(arg);
  return all;
}

/** Formats a byte for an error message: as is if it is printable, otherwise in hexadecimal. */
function formatByte(byte: number): string {
  if (byte >= 0x20 && byte < 0x7f) return String.fromCharCode(byte);
  return `\\x${byte.toString(16).padStart(2, '0')}`;
}
