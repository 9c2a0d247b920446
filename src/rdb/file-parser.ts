/**
 * An incremental parser of RDB files, as Redis 5 to 8.12 and Valkey up to 9.2 write them.
 *
 * ```
 * file:   "REDIS" and 4 digits · "VALKEY" and 3 digits, records…, 0xff, u64 CRC-64 (0 for none)
 * record: opcode, its fields · type byte, key, value
 * ```
 *
 * The checksum is at the end, so items are reported before it has been verified.
 */

import { BYTES_EMPTY, type ByteString, byteString, bytesOf, equalBytes } from '../base/bytes.ts';
import { quotedKey } from '../base/quoted-key.ts';
import { EXPIRE_AT_MAX } from '../rows/row.ts';
import { ChunkedInput, type Steps } from './chunked-input.ts';
import { OPCODE } from './codes.ts';
import { Crc64 } from './crc64.ts';
import {
  AUX_MODULE_DATA,
  AUX_SIBLING,
  DROPPED,
  type KeyPiece,
  type OlderSibling,
  type RdbItem,
  type ValuePiece,
} from './items.ts';
import {
  isValkeyVersion,
  RdbError,
  RdbFormatError,
  RdbReader,
  VERSION_MAX,
  VERSION_VALKEY_MAX,
} from './rdb.ts';
import {
  isKnownType,
  moduleNameOf,
  newerTypeOf,
  PIECE_BYTES,
  type ValueProblem,
  ValueScanner,
} from './value-scanner.ts';

const headerBytes = 9;
/** Files of earlier versions end without a checksum. */
const versionWithChecksum = 5;
/** Limits the older siblings of one key. */
const siblingBytesMax = 256 * 1024 * 1024;
/** What a sibling is assumed to take in memory beside its value. */
const siblingOverheadBytes = 256;

/** The first bytes of files that are mistaken for RDB files, and what to do about each. */
const otherFormats: readonly (readonly [start: RegExp, message: string])[] = [
  [/^1f8b/, 'it is compressed with gzip; decompress it first'],
  [/^28b52ffd/, 'it is compressed with zstd; decompress it first'],
  // `VCS`, the envelope of Valkey 9.2.
  [
    /^564353/,
    "it has Valkey's whole-file compression; save it again with rdbcompression yes, or import the server",
  ],
  // `*` and a digit, `#TS:`, or `file `.
  [
    /^(2a3\d|2354533a|66696c6520)/,
    'it is an append-only file or its manifest; import the directory that has them',
  ],
];

/** The input ends before the checksum. */
export class RdbTruncatedError extends RdbError {}

export interface RdbParserOptions {
  /** The uncompressed size at which a piece of a collection ends. */
  readonly pieceBytes?: number;
  /** False saves computing the checksum, for a file that is verified by other means. */
  readonly verifyChecksum?: boolean;
}

/** Converts an expiry in a file. Redis reads -1 as never, and any other time in the past as expired. */
function expiryOf(time: bigint): number {
  return time === -1n ? 0 : Math.max(1, Math.min(Number(time), EXPIRE_AT_MAX));
}

export class RdbParser {
  readonly #checksum: Crc64 | undefined;
  readonly #input: ChunkedInput;
  readonly #scanner: ValueScanner;
  readonly #steps: Steps;
  #items: RdbItem[] = [];
  #isComplete = false;
  #rest = BYTES_EMPTY;
  #failure: RdbError | undefined;
  #version = 0;
  #database = 0;
  /** The key whose value is being read. */
  #key: ByteString = '';
  #index = 0;
  // These precede their key.
  #expireAt = 0;
  #siblings: OlderSibling[] | undefined;
  #siblingBytes = 0;
  #problem: ValueProblem | undefined;

  constructor({ pieceBytes = PIECE_BYTES, verifyChecksum = true }: RdbParserOptions = {}) {
    this.#checksum = verifyChecksum ? new Crc64() : undefined;
    this.#input = new ChunkedInput(this.#checksum);
    this.#scanner = new ValueScanner(this.#input, pieceBytes, (pieces) => {
      for (const piece of pieces) this.#onPiece(piece);
    });
    this.#steps = this.#file();
  }

  /** True once the checksum has been read. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** The bytes of the latest chunk that follow the checksum, such as the commands of an append-only file. */
  get rest(): Uint8Array {
    return this.#rest;
  }

  /** The number of bytes parsed. After an error, the offset at which it was detected. */
  get offset(): number {
    return this.#input.offset;
  }

  /**
   * Returns the items that this chunk completes. They do not refer to the chunk.
   * @throws RdbError
   */
  push(chunk: Uint8Array): RdbItem[] {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isComplete) {
      this.#rest = new Uint8Array(chunk);
      return [];
    }
    this.#input.feed(chunk);
    try {
      this.#isComplete = this.#steps.next().done === true;
    } catch (error) {
      if (error instanceof RdbError) this.#failure = error;
      throw error;
    }
    this.#input.release();
    if (this.#isComplete) this.#rest = this.#input.bytes;
    const items = this.#items;
    this.#items = [];
    return items;
  }

  /** @throws RdbError if the file is incomplete */
  end(): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#isComplete) return;
    if (this.offset === 0) {
      const start = byteString(this.#input.bytes, 0, Math.min(5, this.#input.bytes.length));
      if (start === '') throw new RdbFormatError('it is empty');
      if (!'REDIS'.startsWith(start) && !'VALKE'.startsWith(start)) versionOf(this.#input.bytes);
    }
    throw new RdbTruncatedError('truncated');
  }

  *#file(): Steps {
    const input = this.#input;
    while (!input.has(headerBytes)) yield;
    this.#version = versionOf(input.bytes.subarray(0, headerBytes));
    input.at += headerBytes;
    for (;;) {
      while (!input.has(1)) yield;
      const type = input.bytes[input.at++]!;
      if (type === OPCODE.end) break;
      yield* isKnownType(this.#version, type) ? this.#keyRecord(type) : this.#otherRecord(type);
    }
    if (this.#version < versionWithChecksum) return;
    input.release();
    const computed = this.#checksum?.digest();
    const stored = yield* input.read(8);
    if (computed !== undefined && stored.some((byte) => byte !== 0) && !equalBytes(stored, computed))
      throw new RdbError('checksum mismatch');
  }

  *#keyRecord(type: number): Steps {
    const input = this.#input;
    const length = input.bytes[input.at] ?? 0xff;
    let key: ByteString;
    if (length < 0x40 && input.has(1 + length)) {
      // The common case, without a copy.
      input.at += 1 + length;
      key = byteString(input.bytes, input.at - length, input.at);
    } else {
      const bytes = yield* this.#scanner.text();
      if (bytes === undefined)
        this.#problem = { reason: 'too-large', detail: 'a key name of more than 64 MiB' };
      key = byteString(bytes ?? BYTES_EMPTY);
    }
    this.#key = key;
    this.#index = 0;
    const problem = (yield* this.#scanner.value(this.#version, type)) ?? this.#problem;
    if (problem !== undefined)
      this.#items.push({ type: 'unsupported', database: this.#database, key, ...problem });
    this.#scanner.dropped.clear();
    this.#expireAt = 0;
    this.#siblings = undefined;
    this.#siblingBytes = 0;
    this.#problem = undefined;
  }

  #onPiece({ payload, isLast }: ValuePiece): void {
    if (this.#problem !== undefined) return;
    const piece = this.#scanner.withDropped<KeyPiece>({
      type: 'key',
      database: this.#database,
      key: this.#key,
      expireAt: this.#expireAt,
      version: this.#version,
      payload,
      index: this.#index++,
      isLast,
    });
    this.#items.push(this.#siblings === undefined ? piece : { ...piece, siblings: this.#siblings });
  }

  *#otherRecord(opcode: number): Steps {
    const input = this.#input;
    switch (opcode) {
      case OPCODE.expireAtMs:
        this.#expireAt = expiryOf(new RdbReader(yield* input.read(8), 0).integer(8));
        return;
      case OPCODE.expireAtSeconds:
        this.#expireAt = expiryOf(new RdbReader(yield* input.read(4), 0).integer(4) * 1000n);
        return;
      case OPCODE.selectDatabase:
        this.#database = yield* input.readLength();
        if (this.#database >= 2 ** 31) throw new RdbError('invalid database number');
        return;
      case OPCODE.frequency:
        return yield* input.skip(1);
      case OPCODE.idle:
      case OPCODE.ramLru:
      case OPCODE.slotNumber:
        return yield* input.skipLengths(1);
      case OPCODE.resizeDatabase:
        return yield* input.skipLengths(2);
      case OPCODE.slotInfo:
        return yield* input.skipLengths(3);
      case OPCODE.aux:
        return yield* this.#auxiliaryField();
      case OPCODE.function: {
        const source = yield* this.#scanner.text();
        if (source === undefined) throw new RdbError('a function library of more than 64 MiB');
        this.#items.push({ type: 'function', source });
        return;
      }
      case OPCODE.moduleAux:
        return yield* this.#moduleData(yield* this.#scanner.moduleName());
      case OPCODE.keyMetadata:
        return yield* this.#keyMetadata();
      case OPCODE.hashTemplate:
        if (!isValkeyVersion(this.#version)) return yield* this.#scanner.templates.template();
        throw new RdbFormatError(
          'it has write commands between its keys, as a forkless synchronization sends them; import the file that SAVE writes',
        );
      default:
        if (opcode !== OPCODE.noEviction || isValkeyVersion(this.#version)) yield* this.#rejectRecord(opcode);
        this.#scanner.dropped.add(DROPPED.noEviction);
    }
  }

  /** Values have no length, so nothing after one of an unknown layout can be read. */
  *#rejectRecord(type: number): Steps {
    const description = newerTypeOf(this.#version, type);
    if (description === undefined) throw new RdbError(`unknown type or opcode ${type}`);
    const key = byteString((yield* this.#scanner.text()) ?? BYTES_EMPTY);
    throw new RdbFormatError(
      `key ${quotedKey(key)} of database ${this.#database} is ${description}, which this release can neither load nor skip, so the keys after it were not read; convert or delete such keys at the source`,
    );
  }

  *#auxiliaryField(): Steps {
    const name = byteString((yield* this.#scanner.text()) ?? BYTES_EMPTY);
    const value = yield* this.#scanner.text();
    if (name === AUX_SIBLING) this.#addSibling(value);
    else if (value !== undefined) this.#items.push({ type: 'aux', name, value });
  }

  /** @param field the expiry as eight little-endian bytes, then the value */
  #addSibling(field: Uint8Array | undefined): void {
    this.#siblingBytes += field === undefined ? Infinity : field.length + siblingOverheadBytes;
    if (field === undefined || this.#siblingBytes > siblingBytesMax) {
      this.#problem = {
        reason: 'too-large',
        detail: 'a sibling of more than 64 MiB, or more than 256 MiB of them',
      };
      return;
    }
    const time = new RdbReader(field, 0).integer(8);
    this.#siblings ??= [];
    this.#siblings.push({ value: field.subarray(8), expireAt: time === 0n ? 0 : expiryOf(time) });
  }

  *#moduleData(name: string): Steps {
    yield* this.#scanner.skipModuleData();
    this.#items.push({ type: 'aux', name: AUX_MODULE_DATA, value: bytesOf(name) });
  }

  /** Skips what modules have attached to the next key: for each class, its name and flags, and its data. */
  *#keyMetadata(): Steps {
    if (isValkeyVersion(this.#version))
      throw new RdbFormatError(
        'it was saved during a slot migration, and has only some keys of those slots; wait until the migration has ended',
      );
    for (let classes = yield* this.#input.readLength(); classes > 0; classes--) {
      const bits = new RdbReader(yield* this.#input.read(4), 0).integer(4);
      yield* this.#moduleData(`META-${moduleNameOf(bits >> 8n, 4)}`);
    }
  }
}

function versionOf(header: Uint8Array): number {
  const match = /^(?:REDIS(\d{4})|VALKEY(\d{3}))$/.exec(byteString(header));
  if (match === null) {
    const hex = Array.from(header, (byte) => byte.toString(16).padStart(2, '0')).join('');
    const known = otherFormats.find(([start]) => start.test(hex));
    throw new RdbFormatError(known?.[1] ?? 'it does not start with REDIS or VALKEY, as an RDB file does');
  }
  const isValkey = match[1] === undefined;
  const version = Number(match[1] ?? match[2]);
  if (isValkey ? isValkeyVersion(version) : version >= 1 && version <= VERSION_MAX) return version;
  throw new RdbFormatError(
    `it has RDB version ${version}, and this release reads up to version ${VERSION_MAX} (Redis 8.12) and version ${VERSION_VALKEY_MAX} (Valkey 9.2)`,
  );
}
