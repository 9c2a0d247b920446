/**
 * Finds the end of an RDB value without decoding it, and cuts a large collection into pieces on the way.
 *
 * RDB values have no length, so the scanner walks over their fields. Most are a count followed by that many
 * items: elements, or nodes that hold many elements each. A piece is a run of items, copied unchanged behind a
 * count of its own.
 */

import type { ChunkedInput, Steps } from './chunked-input.ts';
import { TYPE } from './codes.ts';
import { BINARY_DOCUMENT, documentEncodingOf } from './documents.ts';
import { isTemplateType, TemplateScanner } from './hash-templates.ts';
import { DROPPED, type UnsupportedKey, type ValuePiece } from './items.ts';
import { decompressLzf, isValkeyVersion, RdbError, RdbReader, TYPE_SHARED_MAX } from './rdb.ts';
import { type RepackLimits, repack } from './repack.ts';

/** A piece ends after the item with which it reaches this size, uncompressed. */
export const PIECE_BYTES: number = 256 * 1024;
/** A piece also ends after the item with which it reaches this many elements. */
const pieceElementsMax = 2000;
/** A container of more than this many pieces' worth is repacked. With Redis's default settings, few are. */
const oversize = 3;
/** Longer strings are skipped without being buffered. */
const stringBytesMax = 64 * 1024 * 1024;
/** Limits what cannot be cut: one item. */
const pieceBytesMax = stringBytesMax + 1024 * 1024;
/**
 * Limits the last piece of a stream, which has its consumer groups whole: a consumer group lists all its pending entries
 * before their consumers. An entry takes about 41 bytes here, and several times as much in a node's heap.
 */
const groupsBytesMax = 2 * 1024 * 1024 * 1024;

/** Why a value is skipped. */
export type ValueProblem = Pick<UnsupportedKey, 'reason' | 'detail' | 'isBinaryDocument'>;

const stringTooLarge: ValueProblem = {
  reason: 'too-large',
  detail: 'a string or element of more than 64 MiB',
};
const pieceTooLarge: ValueProblem = {
  reason: 'too-large',
  detail: 'an element of more than 64 MiB, or consumer groups of more than 2 GiB',
};
const binaryDocument: ValueProblem = {
  reason: 'unsupported',
  detail: `${BINARY_DOCUMENT}; import it from the server, as a user that may run JSON.GET`,
  isBinaryDocument: true,
};

/** A string that holds many values, and has their number in its header. */
type Container = 'listpack' | 'ziplist' | 'intset';
/** A list node is a container format followed by a listpack, or by one large element. */
type Field = 'string' | 'length' | 'eight bytes' | 'text score' | 'list node' | Container;

interface Layout {
  /** The fields of one item. */
  readonly item: readonly Field[];
  /** False if the value is a single item, without a count. */
  readonly isCounted: boolean;
  /** The number of a container's values that make one element. */
  readonly valuesPerElement: number;
  /** The value starts with the earliest expiry of its fields, which each piece repeats. */
  readonly hasTime?: true;
  readonly isStream?: true;
}

const counted = (...item: Field[]): Layout => ({ item, isCounted: true, valuesPerElement: 1 });
const single = (field: Field, valuesPerElement = 1): Layout => ({
  item: [field],
  isCounted: false,
  valuesPerElement,
});
/** An entry takes at least five values: flags, two for its id, a field's value, and its size. */
const stream: Layout = { ...counted('string', 'listpack'), valuesPerElement: 5, isStream: true };

/** By RDB type, as in `values.ts`. */
const layouts: Readonly<Record<number, Layout>> = {
  0: single('string'),
  1: counted('string'),
  2: counted('string'),
  3: counted('string', 'text score'),
  4: counted('string', 'string'),
  5: counted('string', 'eight bytes'),
  9: single('string'),
  10: single('ziplist'),
  11: single('intset'),
  12: single('ziplist', 2),
  13: single('ziplist', 2),
  14: counted('ziplist'),
  15: stream,
  16: single('listpack', 2),
  17: single('listpack', 2),
  18: counted('list node'),
  19: stream,
  20: single('listpack'),
  21: stream,
  22: counted('length', 'string', 'string'),
  23: single('listpack', 3),
  24: { ...counted('length', 'string', 'string'), hasTime: true },
  25: { ...single('listpack', 3), hasTime: true },
  26: stream,
  27: stream,
};
const layoutsOfValkey: Readonly<Record<number, Layout>> = { 22: counted('string', 'string', 'eight bytes') };
const typeArray = 28;
const streamIdBytes = 16;
/** Redis's default for both settings of a stream's idempotent producers: their retention in seconds, and their number of ids. */
const producerSettingDefault = 100;
/** A pending entry has an id, a time and a count in its consumer group, and the id again in its consumer. */
const pendingBytesMax = 2 * streamIdBytes + 8 + 9;

function layoutOf(version: number, type: number): Layout | undefined {
  return isValkeyVersion(version) && type > TYPE_SHARED_MAX ? layoutsOfValkey[type] : layouts[type];
}

/** Returns true if the scanner can find the end of a value of this type. */
export function isKnownType(version: number, type: number): boolean {
  if (type === typeArray || isTemplateType(type)) return !isValkeyVersion(version);
  return type === TYPE.module || layoutOf(version, type) !== undefined;
}

const setWithExpiry = 'a set whose members expire';
/** The types of Redis 8.12 and Valkey 9.2 that Dure lacks, and whose end the scanner cannot find. */
const newerTypes: Readonly<Record<number, string>> = {
  33: 'a Roaring bitmap',
  34: setWithExpiry,
  35: setWithExpiry,
  36: 'a GCRA rate limiter',
};
const newerTypesOfValkey: Readonly<Record<number, string>> = { 23: 'a path hash' };
/** The RDB versions from which those types exist. */
const newerVersion = 16;
const newerVersionOfValkey = 81;

/** Describes a type that is not known to `isKnownType`. Returns undefined if no server writes it in this version. */
export function newerTypeOf(version: number, type: number): string | undefined {
  if (isValkeyVersion(version)) return version >= newerVersionOfValkey ? newerTypesOfValkey[type] : undefined;
  return version >= newerVersion ? newerTypes[type] : undefined;
}

/** Enough for the header of any container. */
const containerHeaderBytes = 10;

/** Returns the number of values in a container of `length` bytes, or an upper bound. */
function valueCountOf(container: Container, header: Uint8Array, length: number): number {
  if (container === 'intset') return (length - 8) / (header[0] || 2);
  const at = container === 'listpack' ? 4 : 8;
  const count = (header[at] ?? 0) + (header[at + 1] ?? 0) * 256;
  // The count saturates. A value takes at least two bytes.
  return count === 0xffff ? length / 2 : count;
}

const nameCharacters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/** Decodes a name of six bits per character, which modules give to their data types. */
export function moduleNameOf(bits: bigint, length: number): string {
  let name = '';
  for (let at = length - 1; at >= 0; at--) name += nameCharacters[Number((bits >> BigInt(6 * at)) & 63n)];
  return name;
}

/** The low ten bits of an id are a version. */
function nameOfModuleId(id: bigint): string {
  return moduleNameOf(id >> 10n, 9);
}

export class ValueScanner {
  readonly templates: TemplateScanner;
  /** The texts of `DROPPED` that apply to the current key. The caller adds those of the records before it, and clears it after it. */
  readonly dropped: Set<string> = new Set();
  readonly #input: ChunkedInput;
  readonly #pieceBytes: number;
  readonly #onPieces: (pieces: Iterable<ValuePiece>) => void;
  /** The offset at which the current piece starts, less the bytes that decompression would add to it. */
  #origin = 0;
  #sizeMax = pieceBytesMax;
  #problem: ValueProblem | undefined;

  /** @param onPieces may keep the pieces. Iterating over them may throw `RdbError` */
  constructor(input: ChunkedInput, pieceBytes: number, onPieces: (pieces: Iterable<ValuePiece>) => void) {
    this.#input = input;
    this.#pieceBytes = Math.max(1, Math.min(pieceBytes, stringBytesMax));
    this.#onPieces = onPieces;
    this.templates = new TemplateScanner(input, {
      text: () => this.text(),
      onPiece: (piece) => onPieces([piece]),
      pieceBytes: this.#pieceBytes,
      pieceElements: pieceElementsMax,
    });
  }

  /** Consumes a value of a known type. Returns why it was skipped, possibly after some of its pieces. */
  *value(version: number, type: number): Steps<ValueProblem | undefined> {
    const input = this.#input;
    if (isTemplateType(type)) return (yield* this.templates.hash(type)) ? undefined : stringTooLarge;
    this.#problem = undefined;
    if (type === TYPE.module) return yield* this.#moduleValue();
    const layout = layoutOf(version, type);
    if (layout === undefined) {
      yield* this.#skipArray();
      return { reason: 'unsupported', detail: 'an array of Redis 8.8' };
    }
    const head = layout.hasTime ? [type, ...(yield* input.read(8))] : [type];
    let left = layout.isCounted ? yield* input.readLength() : 1;
    do {
      this.#startPiece();
      let items = 0;
      let values = 0;
      // The values in the last item, if it has a container, and its size.
      let inside = 0;
      let lastItemBytes = 0;
      const valuesMax = pieceElementsMax * layout.valuesPerElement;
      while (left > 0 && (items === 0 || (values < valuesMax && this.#size < this.#pieceBytes))) {
        const before = this.#size;
        inside = 0;
        for (const field of layout.item) inside += yield* this.#field(field);
        lastItemBytes = this.#size - before;
        values += Math.max(1, inside);
        items++;
        left--;
      }
      if (layout.isStream && left === 0) yield* this.#streamMetadata(type);
      this.#limit(0);
      if (this.#problem !== undefined) continue;
      const prefix = layout.isCounted ? [...head, ...lengthBytesOf(items)] : head;
      const zeroCount = layout.isStream && left > 0 ? streamMetadataCountOf(type) : 0;
      const piece = { payload: input.takeRecording(prefix, zeroCount), isLast: left === 0 };
      const isOversized =
        inside > layout.valuesPerElement &&
        (inside > oversize * valuesMax || lastItemBytes > oversize * PIECE_BYTES);
      this.#onPieces(isOversized ? repack(piece, this.#limitsOf(type)) : [piece]);
    } while (left > 0);
    return this.#problem;
  }

  /** Returns a piece of the current key with the state that the key loses. */
  withDropped<Piece extends ValuePiece>(piece: Piece): Piece {
    return piece.isLast && this.dropped.size > 0 ? { ...piece, dropped: [...this.dropped] } : piece;
  }

  /** Reads and decodes a string. Returns undefined, having skipped it, if it is too long. */
  *text(): Steps<Uint8Array | undefined> {
    this.#problem = undefined;
    this.#startPiece();
    yield* this.#string();
    if (this.#problem !== undefined) return undefined;
    return new RdbReader(this.#input.takeRecording([]), stringBytesMax).string();
  }

  /** Reads the id of a module's data type, and returns its name. */
  *moduleName(): Steps<string> {
    return nameOfModuleId(yield* this.#moduleId());
  }

  *#moduleId(): Steps<bigint> {
    const input = this.#input;
    while (!input.hasLength()) yield;
    const id = new RdbReader(input.bytes.subarray(input.at), 0).u64();
    input.length();
    return id;
  }

  /** Skips what a module has stored: fields that each start with their type, up to a zero. */
  *skipModuleData(): Steps {
    const input = this.#input;
    for (let kind = yield* input.readLength(); kind !== 0; kind = yield* input.readLength()) {
      if (kind <= 2) yield* input.readLength();
      else if (kind <= 4) yield* input.skip(kind === 3 ? 4 : 8);
      else if (kind === 5) yield* this.#string();
      else throw new RdbError('invalid module data');
      this.#limit(0);
    }
  }

  /** The uncompressed size of the current piece. */
  get #size(): number {
    return this.#input.offset - this.#origin;
  }

  #limitsOf(type: number): RepackLimits {
    return {
      bytes: this.#pieceBytes,
      elements: pieceElementsMax,
      streamZeroCount: streamMetadataCountOf(type),
    };
  }

  #startPiece(): void {
    this.#origin = this.#input.offset;
    this.#sizeMax = pieceBytesMax;
    if (this.#problem === undefined) this.#input.record();
  }

  #skipRest(problem: ValueProblem): void {
    this.#problem ??= problem;
    this.#input.discardRecording();
  }

  /** Stops recording if the piece cannot take `count` more bytes. */
  #limit(count: number): void {
    if (this.#size + count > this.#sizeMax) this.#skipRest(pieceTooLarge);
  }

  /** Consumes a field. Returns the number of values in it if it is a container, and otherwise 0. */
  #field(field: Field): Steps<number> {
    if (field === 'string') return this.#string();
    if (field === 'listpack' || field === 'ziplist' || field === 'intset') return this.#string(field);
    return this.#otherField(field);
  }

  *#otherField(field: Field): Steps<number> {
    const input = this.#input;
    if (field === 'list node')
      return yield* this.#string((yield* input.readLength()) === 1 ? undefined : 'listpack');
    if (field === 'length') yield* input.readLength();
    else if (field === 'eight bytes') yield* input.skip(8);
    else {
      // Lengths from 253 stand for NaN and the infinities.
      const length = (yield* input.read(1))[0]!;
      if (length < 253) yield* input.skip(length);
    }
    return 0;
  }

  *#string(container?: Container): Steps<number> {
    const input = this.#input;
    while (!input.hasLength()) yield;
    const first = input.bytes[input.at]!;
    if (first > 0xc3) throw new RdbError('invalid string encoding');
    if (first >= 0xc0) input.at++;
    const isCompressed = first === 0xc3;
    const stored = isCompressed
      ? yield* input.readLength()
      : first >= 0xc0
        ? 1 << (first - 0xc0)
        : input.length();
    const length = isCompressed ? yield* input.readLength() : stored;
    if (length > stringBytesMax) this.#skipRest(stringTooLarge);
    if (length > stored) this.#origin -= length - stored;
    this.#limit(stored);
    let count = 0;
    if (container !== undefined) {
      // LZF takes at most two bytes for one.
      const needed = Math.min(stored, isCompressed ? 2 * containerHeaderBytes + 2 : containerHeaderBytes);
      while (!input.has(needed)) yield;
      const start = input.bytes.subarray(input.at, input.at + needed);
      const header = isCompressed
        ? decompressLzf(start, Math.min(length, containerHeaderBytes), 'prefix')
        : start;
      count = valueCountOf(container, header, length);
    }
    if (input.has(stored)) input.at += stored;
    else yield* input.skip(stored);
    return count;
  }

  /** Skips a count and that many stream ids. Returns true if there were any. */
  *#streamIds(): Steps<boolean> {
    const bytes = (yield* this.#input.readLength()) * streamIdBytes;
    this.#limit(bytes);
    yield* this.#input.skip(bytes);
    return bytes > 0;
  }

  /** Consumes what follows the entries of a stream; `streams.ts` decodes it. */
  *#streamMetadata(type: number): Steps {
    const input = this.#input;
    this.#sizeMax = groupsBytesMax;
    yield* input.skipLengths(type >= TYPE.stream70 ? 8 : 3);
    for (let groups = yield* input.readLength(); groups > 0; groups--) {
      yield* this.#string();
      yield* input.skipLengths(type >= TYPE.stream70 ? 3 : 2);
      const pending = yield* input.readLength();
      for (let read = 0; read < pending; read++) {
        // The count may be damaged, so it is trusted only after a sixteenth of the entries.
        if (read === Math.ceil(pending / 16))
          input.reserveRecording(Math.min(pending * pendingBytesMax, groupsBytesMax));
        this.#limit(0);
        yield* input.skip(streamIdBytes + 8);
        yield* input.readLength();
      }
      for (let consumers = yield* input.readLength(); consumers > 0; consumers--) {
        yield* this.#string();
        yield* input.skip(type >= TYPE.stream72 ? 16 : 8);
        yield* this.#streamIds();
      }
      if (type >= TYPE.stream88 && (yield* this.#streamIds())) this.dropped.add(DROPPED.released);
    }
    if (type < TYPE.stream86) return;
    const settings = [yield* input.readLength(), yield* input.readLength()];
    if (settings.some((setting) => setting !== producerSettingDefault)) this.dropped.add(DROPPED.producers);
    for (let producers = yield* input.readLength(); producers > 0; producers--) {
      this.dropped.add(DROPPED.producers);
      yield* this.#string();
      for (let entries = yield* input.readLength(); entries > 0; entries--) {
        yield* this.#string();
        yield* input.skipLengths(2);
      }
    }
    yield* input.skipLengths(2);
  }

  /** A JSON document in a text encoding is one piece. Any other value of a module is skipped. */
  *#moduleValue(): Steps<ValueProblem | undefined> {
    this.#startPiece();
    const id = yield* this.#moduleId();
    const encoding = documentEncodingOf(id);
    if (encoding === 'binary') this.#skipRest(binaryDocument);
    else if (encoding === undefined)
      this.#skipRest({ reason: 'unsupported', detail: `a value of the module type ${nameOfModuleId(id)}` });
    yield* this.skipModuleData();
    if (this.#problem === undefined)
      this.#onPieces([{ payload: this.#input.takeRecording([TYPE.module]), isLast: true }]);
    return this.#problem;
  }

  /** An array is a count, an optional insertion index, and for each element an index, a tag and a value. */
  *#skipArray(): Steps {
    const input = this.#input;
    let left = yield* input.readLength();
    if ((yield* input.readLength()) !== 0) yield* input.readLength();
    for (; left > 0; left--) {
      yield* input.readLength();
      const tag = yield* input.readLength();
      if (tag > 3) throw new RdbError('invalid array element');
      if (tag === 1 || tag === 2) yield* input.skip(8);
      else yield* this.#string();
    }
  }
}

/** Encodes the item count of a piece, which is at most five times `pieceElementsMax`. */
function lengthBytesOf(count: number): number[] {
  return count < 0x40 ? [count] : [0x40 | (count >> 8), count & 0xff];
}

/** Returns the number of integers that follow the entries of a stream without consumer groups and producers. */
function streamMetadataCountOf(type: number): number {
  return type >= TYPE.stream86 ? 14 : type >= TYPE.stream70 ? 9 : 4;
}
