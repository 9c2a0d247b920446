/**
 * Hash templates of Redis 8.10: hashes with the same fields share one list of names, and store only their values.
 * They are converted to plain hashes.
 *
 * ```
 * template: id, names                            a record of a file, before its hashes
 * names:    count, strings…
 * inline:   0, listpack of names · 1, names
 * type 29:  inline, listpack of an id and the values        type 30: that listpack alone
 * type 31:  inline, values…                                 type 32: id, values…
 * ```
 */

import { parseInteger64 } from '../resp/number.ts';
import type { ChunkedInput, Steps } from './chunked-input.ts';
import { TYPE } from './codes.ts';
import type { ValuePiece } from './items.ts';
import { listpackValues } from './listpack.ts';
import { RdbError, RdbFormatError, type RdbReader, RdbWriter } from './rdb.ts';
import { payloadOf } from './repack.ts';

const typePacked = 29;
const typePackedReference = 30;
const typeArray = 31;
const typeArrayReference = 32;
/** The types that DUMP writes, which need no template record. */
export const TYPES_WITH_INLINE_NAMES: readonly number[] = [typePacked, typeArray];
/** Limits the names of all templates of a file, and those of one hash. */
const namesBytesMax = 128 * 1024 * 1024;
/** What a name is assumed to take in memory beside its bytes. */
const nameOverheadBytes = 100;

export function isTemplateType(type: number): boolean {
  return type >= typePacked && type <= typeArrayReference;
}

function isListpackFormat(format: number): boolean {
  if (format > 1) throw new RdbError('invalid hash template');
  return format === 0;
}

/** Returns the next value of a hash's listpack, and checks that the last one ends it. */
function nextValue(values: Iterator<Uint8Array>, isLast: boolean): Uint8Array {
  const { value, done } = values.next();
  if (done === true || (isLast && values.next().done !== true))
    throw new RdbError('a hash does not match its template');
  return value;
}

function* inlineNamesOf(reader: RdbReader): Generator<Uint8Array> {
  if (isListpackFormat(Number(reader.u64()))) yield* listpackValues(reader.string());
  else for (let left = reader.count(); left > 0; left--) yield reader.string();
}

/** Yields the alternating names and values of a whole value of `TYPES_WITH_INLINE_NAMES`. */
export function* templateHashStrings(reader: RdbReader, type: number): Generator<Uint8Array> {
  const names: Uint8Array[] = [];
  for (const name of inlineNamesOf(reader)) {
    if (names.push(name) * nameOverheadBytes > namesBytesMax) throw new RdbError('too large');
  }
  const packed = type === typePacked ? listpackValues(reader.string()) : undefined;
  // Skip the template id.
  packed?.next();
  for (const [at, name] of names.entries()) {
    yield name;
    yield packed === undefined ? reader.string() : nextValue(packed, at === names.length - 1);
  }
}

export interface TemplateScannerOptions {
  /** Reads a string, or skips it and returns undefined if it is too long. */
  text(): Steps<Uint8Array | undefined>;
  onPiece(piece: ValuePiece): void;
  /** A piece ends with the field that reaches one of these. */
  readonly pieceBytes: number;
  readonly pieceElements: number;
}

/** Reads templates and their hashes from chunks. */
export class TemplateScanner {
  readonly #input: ChunkedInput;
  readonly #options: TemplateScannerOptions;
  readonly #templates: Map<number, readonly Uint8Array[]> = new Map();
  #namesBytes = 0;

  constructor(input: ChunkedInput, options: TemplateScannerOptions) {
    this.#input = input;
    this.#options = options;
  }

  /** Consumes a template record. */
  *template(): Steps {
    const id = yield* this.#input.readLength();
    if (this.#templates.has(id)) throw new RdbError('duplicate hash template');
    this.#templates.set(id, yield* this.#countedNames());
  }

  /** Consumes a hash. Returns false if a value was too long, possibly after some pieces. */
  *hash(type: number): Steps<boolean> {
    const { text, onPiece, pieceBytes, pieceElements } = this.#options;
    let names: readonly Uint8Array[] | undefined;
    if (type === typeArrayReference) names = this.#namesOf(yield* this.#input.readLength());
    else if (type !== typePackedReference) names = yield* this.#inlineNames();
    let packed: Iterator<Uint8Array> | undefined;
    if (names === undefined || type === typePacked) {
      const pack = yield* text();
      if (pack === undefined) return false;
      packed = listpackValues(pack);
      const id = nextValue(packed, false);
      names ??= this.#namesOf(Number(parseInteger64(id)));
    }
    const fields = new RdbWriter(256);
    let count = 0;
    let isWhole = true;
    for (const [at, name] of names.entries()) {
      const isLast = at === names.length - 1;
      const value = packed === undefined ? yield* text() : nextValue(packed, isLast);
      isWhole &&= value !== undefined;
      if (value === undefined || !isWhole) continue;
      fields.string(name);
      fields.string(value);
      if (++count < pieceElements && fields.size < pieceBytes && !isLast) continue;
      onPiece({ payload: payloadOf(TYPE.hash, count, fields.take()), isLast });
      count = 0;
    }
    return isWhole;
  }

  #namesOf(id: number): readonly Uint8Array[] {
    const names = this.#templates.get(id);
    if (names === undefined) throw new RdbError('unknown hash template');
    return names;
  }

  *#inlineNames(): Steps<Uint8Array[]> {
    const before = this.#namesBytes;
    const isPacked = isListpackFormat(yield* this.#input.readLength());
    const names = isPacked
      ? Array.from(listpackValues(this.#retain(yield* this.#options.text())), (name) => this.#retain(name))
      : yield* this.#countedNames();
    if (names.length === 0) throw new RdbError('empty hash template');
    this.#namesBytes = before;
    return names;
  }

  *#countedNames(): Steps<Uint8Array[]> {
    const names: Uint8Array[] = [];
    for (let left = yield* this.#input.readLength(); left > 0; left--)
      names.push(this.#retain(yield* this.#options.text()));
    if (names.length === 0) throw new RdbError('empty hash template');
    return names;
  }

  #retain(name: Uint8Array | undefined): Uint8Array {
    this.#namesBytes += (name?.length ?? Infinity) + nameOverheadBytes;
    if (name === undefined || this.#namesBytes > namesBytesMax)
      throw new RdbFormatError('the field names of its hash templates take more than 128 MiB of memory');
    return name;
  }
}
