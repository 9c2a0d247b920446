/** Reads and rewrites a WebAssembly module. Binary format: https://webassembly.github.io/spec/core/binary/. */

import { assert } from '../../base/assert.ts';

export const SECTION_TYPE = 1;
export const SECTION_IMPORT = 2;
export const SECTION_TABLE = 4;
export const SECTION_GLOBAL = 6;
export const SECTION_EXPORT = 7;
export const SECTION_CODE = 10;
/** The first byte of the instructions whose second byte is their opcode. */
export const PREFIXED = 0xfc;

type Bytes = Uint8Array | readonly number[];

export class Reader {
  readonly bytes: Uint8Array;
  at: number;

  constructor(bytes: Uint8Array, at: number) {
    this.bytes = bytes;
    this.at = at;
  }

  u8(): number {
    return this.bytes[this.at++]!;
  }

  /** Reads an unsigned LEB128 integer. */
  leb(): number {
    let value = 0;
    for (let factor = 1; ; factor *= 128) {
      const byte = this.u8();
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
    }
  }

  /** Skips a LEB128 integer, signed or unsigned. */
  skipLeb(): void {
    while (this.u8() >= 0x80);
  }
}

export function lebOf(value: number): number[] {
  const bytes: number[] = [];
  for (let left = value; ; left = Math.floor(left / 128)) {
    if (left < 128) return [...bytes, left];
    bytes.push((left % 128) + 128);
  }
}

/** Encodes a non-negative integer as signed LEB128, in which the sign bit of the last byte must be clear. */
export function signedLebOf(value: number): number[] {
  const bytes = lebOf(value);
  const last = bytes.at(-1)!;
  return last < 0x40 ? bytes : [...bytes.slice(0, -1), last | 0x80, 0];
}

export function concat(parts: readonly Bytes[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

/** The immediates of an opcode are described by a count of LEB128 integers, or by one of these kinds. */
const UNKNOWN = 255;
const FOUR_BYTES = 10;
const EIGHT_BYTES = 11;
const LIST = 12;
const LIST_AND_ONE = 13;
const PREFIX = 14;

/** The immediates of each opcode. Covers what C compilers emit; other opcodes fail an assertion. */
const operands: Uint8Array = operandsOfAll();

function operandsOfAll(): Uint8Array {
  const kinds = new Uint8Array(256).fill(UNKNOWN);
  const set = (kind: number, ranges: readonly (readonly [number, number])[]): void => {
    for (const [first, last] of ranges) kinds.fill(kind, first, last + 1);
  };
  // End, return, drop, select, and all numeric instructions.
  set(0, [
    [0x00, 0x01],
    [0x05, 0x05],
    [0x0b, 0x0b],
    [0x0f, 0x0f],
    [0x1a, 0x1b],
    [0x45, 0xc4],
    [0xd1, 0xd1],
  ]);
  // Blocks, branches, calls, variables, memory size, integer constants and references.
  set(1, [
    [0x02, 0x04],
    [0x0c, 0x0d],
    [0x10, 0x10],
    [0x20, 0x26],
    [0x3f, 0x42],
    [0xd0, 0xd0],
    [0xd2, 0xd2],
  ]);
  // Indirect calls, loads and stores.
  set(2, [
    [0x11, 0x11],
    [0x28, 0x3e],
  ]);
  set(FOUR_BYTES, [[0x43, 0x43]]);
  set(EIGHT_BYTES, [[0x44, 0x44]]);
  set(LIST, [[0x1c, 0x1c]]);
  set(LIST_AND_ONE, [[0x0e, 0x0e]]);
  set(PREFIX, [[PREFIXED, PREFIXED]]);
  return kinds;
}

/** Immediate counts for the 0xfc prefix: saturating conversions, and bulk memory and table instructions. */
const operandsOfPrefixed: readonly number[] = [0, 0, 0, 0, 0, 0, 0, 0, 2, 1, 2, 1, 2, 1, 2, 1, 1, 1];

/** Skips the immediates of an opcode. */
function skipOperands(reader: Reader, opcode: number): void {
  const kind = operands[opcode]!;
  let count = kind;
  if (kind >= FOUR_BYTES) {
    assert(kind !== UNKNOWN, 'the module uses instructions that are known');
    if (kind === FOUR_BYTES || kind === EIGHT_BYTES) {
      reader.at += kind === FOUR_BYTES ? 4 : 8;
      return;
    }
    if (kind === PREFIX) count = operandsOfPrefixed[reader.leb()] ?? 0;
    else count = reader.leb() + (kind === LIST_AND_ONE ? 1 : 0);
  }
  for (; count > 0; count--) reader.skipLeb();
}

/**
 * Returns a module with other sections.
 * @param rewrite reads a section up to `end` at most, and returns its new contents, or undefined to keep it
 */
export function rewriteSections(
  module: Uint8Array,
  rewrite: (section: number, reader: Reader, end: number) => Uint8Array | undefined,
): Uint8Array {
  const parts: Bytes[] = [module.subarray(0, 8)];
  const reader = new Reader(module, 8);
  while (reader.at < module.length) {
    const from = reader.at;
    const section = reader.u8();
    const size = reader.leb();
    const end = reader.at + size;
    const content = rewrite(section, reader, end);
    if (content === undefined) parts.push(module.subarray(from, end));
    else parts.push([section], lebOf(content.length), content);
    reader.at = end;
  }
  return concat(parts);
}

/**
 * Returns the code section with other instructions.
 * @param rewrite returns what replaces the instruction from `start` to `end` of a function body, or undefined to keep it
 */
export function rewriteCode(
  reader: Reader,
  rewrite: (bytes: Uint8Array, start: number, end: number, body: number) => Bytes | undefined,
): Uint8Array {
  const count = reader.leb();
  const bodies: Bytes[] = [lebOf(count)];
  for (let body = 0; body < count; body++) {
    const size = reader.leb();
    const end = reader.at + size;
    const parts: Bytes[] = [];
    let copied = reader.at;
    for (let groups = reader.leb(); groups > 0; groups--) {
      reader.skipLeb();
      reader.u8();
    }
    while (reader.at < end) {
      const start = reader.at;
      skipOperands(reader, reader.u8());
      const replacement = rewrite(reader.bytes, start, reader.at, body);
      if (replacement === undefined) continue;
      parts.push(reader.bytes.subarray(copied, start), replacement);
      copied = reader.at;
    }
    assert(reader.at === end, 'a function body has its declared size');
    parts.push(reader.bytes.subarray(copied, end));
    bodies.push(lebOf(parts.reduce((sum, { length }) => sum + length, 0)), ...parts);
  }
  return concat(bodies);
}
