/**
 * Fuel metering: instruments a WebAssembly module so that its execution can be interrupted.
 *
 * A WebAssembly function cannot be preempted, and a script can keep one busy for hours with a Lua loop, a
 * backtracking pattern or a large sort. So every loop header decrements a counter, the new global `fuel`, and
 * every instruction that copies or fills memory subtracts its length. Once the fuel is used up, the code calls
 * the host function `tick`, which checks the clock and returns or throws. `tick` is called through the first
 * free entry of the function table, because an import would renumber all functions. Binary
 * format: https://webassembly.github.io/spec/core/binary/.
 */

import { assert } from '../../base/assert.ts';

const SECTION_TYPE = 1;
const SECTION_TABLE = 4;
const SECTION_GLOBAL = 6;
const SECTION_EXPORT = 7;
const SECTION_CODE = 10;

const LOOP = 0x03;
const BULK_PREFIX = 0xfc;
const MEMORY_COPY = 10;
const MEMORY_FILL = 11;
/** Copying 2^4 bytes costs as much fuel as one iteration of a loop. */
const bytesPerFuelShift = 4;

/** The instructions that use up fuel. */
interface Charges {
  /** Follows each loop header. */
  readonly iteration: readonly number[];
  /** Precedes each `memory.copy` and `memory.fill`, whose length is on top of the stack. */
  readonly bulk: readonly number[];
}

export interface MeteredModule {
  readonly bytes: Uint8Array;
  /** The index in the function table where the caller must install `tick`. */
  readonly tickAt: number;
}

class Reader {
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

function lebOf(value: number): number[] {
  const bytes: number[] = [];
  for (let left = value; ; left = Math.floor(left / 128)) {
    if (left < 128) return [...bytes, left];
    bytes.push((left % 128) + 128);
  }
}

function concat(parts: readonly (Uint8Array | readonly number[])[]): Uint8Array {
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
  set(PREFIX, [[BULK_PREFIX, BULK_PREFIX]]);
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

/** Returns the code section with the charges inserted. */
function meteredCode(reader: Reader, charges: Charges): Uint8Array {
  const count = reader.leb();
  const bodies: (Uint8Array | readonly number[])[] = [lebOf(count)];
  for (let body = 0; body < count; body++) {
    const size = reader.leb();
    const end = reader.at + size;
    const parts: (Uint8Array | readonly number[])[] = [];
    let copied = reader.at;
    for (let groups = reader.leb(); groups > 0; groups--) {
      reader.skipLeb();
      reader.u8();
    }
    while (reader.at < end) {
      const start = reader.at;
      const opcode = reader.u8();
      const next = reader.bytes[reader.at];
      const isBulk = opcode === BULK_PREFIX && (next === MEMORY_COPY || next === MEMORY_FILL);
      skipOperands(reader, opcode);
      if (opcode !== LOOP && !isBulk) continue;
      const insertAt = isBulk ? start : reader.at;
      parts.push(reader.bytes.subarray(copied, insertAt), isBulk ? charges.bulk : charges.iteration);
      copied = insertAt;
    }
    assert(reader.at === end, 'a function body has its declared size');
    parts.push(reader.bytes.subarray(copied, end));
    bodies.push(lebOf(parts.reduce((sum, { length }) => sum + length, 0)), ...parts);
  }
  return concat(bodies);
}

/** Returns the index of the function type with no parameters and no results. */
function voidFunctionType(reader: Reader): number {
  const count = reader.leb();
  for (let type = 0; type < count; type++) {
    reader.u8();
    const parameters = reader.leb();
    reader.at += parameters;
    const results = reader.leb();
    reader.at += results;
    if (parameters + results === 0) return type;
  }
  assert(false, 'the module has a function without parameters and results');
}

/**
 * @param fuelAt the index of the global `fuel`; the next global holds a length while it is charged
 * @param type the function type of `tick`
 */
function chargesOf(fuelAt: number, tickAt: number, type: number): Charges {
  const [getFuel, setFuel] = [
    [0x23, ...lebOf(fuelAt)],
    [0x24, ...lebOf(fuelAt)],
  ];
  const [getLength, setLength] = [
    [0x23, ...lebOf(fuelAt + 1)],
    [0x24, ...lebOf(fuelAt + 1)],
  ];
  const tick = [0x41, ...signedLebOf(tickAt), 0x11, ...lebOf(type), 0];
  // fuel = fuel - amount; if fuel < 0 then tick() end
  const charge = (...amount: number[]): number[] => [
    ...[...getFuel, ...amount, 0x6b, ...setFuel],
    ...[...getFuel, 0x41, 0, 0x48, 0x04, 0x40, ...tick, 0x0b],
  ];
  return {
    iteration: charge(0x41, 1),
    bulk: [...setLength, ...getLength, ...charge(...getLength, 0x41, bytesPerFuelShift, 0x76)],
  };
}

/** Instruments a module. It must export its function table and import no globals. */
export function meter(module: Uint8Array): MeteredModule {
  const parts: (Uint8Array | readonly number[])[] = [module.subarray(0, 8)];
  let type = 0;
  let tickAt = 0;
  let fuelAt = 0;
  const reader = new Reader(module, 8);
  while (reader.at < module.length) {
    const from = reader.at;
    const section = reader.u8();
    const size = reader.leb();
    const end = reader.at + size;
    let content: Uint8Array | undefined;
    if (section === SECTION_TYPE) type = voidFunctionType(reader);
    else if (section === SECTION_TABLE) {
      reader.leb();
      reader.at += 2;
      tickAt = reader.leb();
    } else if (section === SECTION_GLOBAL) {
      fuelAt = reader.leb();
      // A mutable i32, initially 0.
      const global = [0x7f, 1, 0x41, 0, 0x0b];
      content = concat([lebOf(fuelAt + 2), module.subarray(reader.at, end), global, global]);
    } else if (section === SECTION_EXPORT) {
      const count = reader.leb();
      const entry = [4, ...new TextEncoder().encode('fuel'), 3, ...lebOf(fuelAt)];
      content = concat([lebOf(count + 1), module.subarray(reader.at, end), entry]);
    } else if (section === SECTION_CODE) content = meteredCode(reader, chargesOf(fuelAt, tickAt, type));
    if (content === undefined) parts.push(module.subarray(from, end));
    else parts.push([section], lebOf(content.length), content);
    reader.at = end;
  }
  return { bytes: concat(parts), tickAt };
}

/** Encodes a non-negative integer as signed LEB128, in which the sign bit of the last byte must be clear. */
function signedLebOf(value: number): number[] {
  const bytes = lebOf(value);
  const last = bytes.at(-1)!;
  return last < 0x40 ? bytes : [...bytes.slice(0, -1), last | 0x80, 0];
}
