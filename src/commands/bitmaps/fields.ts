/** Reads and writes the bit fields of a string. Bit 0 is the most significant bit of the first byte. */

import type { StringBytes } from '../../rows/chunked-string.ts';

/** One operation of BITFIELD. */
export interface FieldOperation {
  readonly name: 'GET' | 'SET' | 'INCRBY';
  /** `i` or `u`, and the width in bits. */
  readonly type: string;
  /** The offset in bits. */
  readonly at: number;
  readonly operand: bigint;
  /** `WRAP`, `SAT` or `FAIL`. */
  readonly overflowMode: string;
}

export function bitAt(bytes: Uint8Array, at: number): number {
  return ((bytes[Math.floor(at / 8)] ?? 0) >> (7 - (at % 8))) & 1;
}

function fieldAt(bytes: Uint8Array, type: string, at: number): bigint {
  const bits = Number(type.slice(1));
  let value = 0n;
  for (let i = 0; i < bits; i++) value = value * 2n + BigInt(bitAt(bytes, at + i));
  return type.startsWith('i') ? BigInt.asIntN(bits, value) : value;
}

/**
 * Fits a value into a field according to the overflow mode. Returns undefined if it overflows in mode `FAIL`.
 */
function applyOverflow(value: bigint, type: string, overflowMode: string): bigint | undefined {
  const bits = Number(type.slice(1));
  const isSigned = type.startsWith('i');
  const [min, max] = isSigned
    ? [-(2n ** BigInt(bits - 1)), 2n ** BigInt(bits - 1) - 1n]
    : [0n, 2n ** BigInt(bits) - 1n];
  if (value >= min && value <= max) return value;
  if (overflowMode === 'FAIL') return undefined;
  if (overflowMode === 'SAT') return value < min ? min : max;
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
}

/** Returns the string length in bytes that the writing operations need, or 0 if all are reads. */
export function lengthNeeded(operations: readonly FieldOperation[]): number {
  let length = 0;
  for (const { name, type, at } of operations)
    if (name !== 'GET') length = Math.max(length, Math.ceil((at + Number(type.slice(1))) / 8));
  return length;
}

/** Like `applyOperation`. It reads and writes only the bytes of the field. */
export function applyToString(string: StringBytes, operation: FieldOperation): bigint | null {
  const { name, type, at } = operation;
  const from = Math.floor(at / 8);
  const bytes = new Uint8Array(string.read(from, Math.ceil((at + Number(type.slice(1))) / 8)));
  const result = applyOperation(bytes, { ...operation, at: at % 8 });
  if (name !== 'GET') string.write(from, bytes);
  return result;
}

/**
 * Executes an operation in place, and returns its result, or null if it overflowed in mode `FAIL`.
 * @param bytes at least `lengthNeeded` long
 */
function applyOperation(
  bytes: Uint8Array,
  { name, type, at, operand, overflowMode }: FieldOperation,
): bigint | null {
  const before = fieldAt(bytes, type, at);
  if (name === 'GET') return before;
  const next = applyOverflow(name === 'INCRBY' ? before + operand : operand, type, overflowMode);
  if (next === undefined) return null;
  const size = Number(type.slice(1));
  for (let i = 0; i < size; i++) {
    const mask = 0x80 >> ((at + i) % 8);
    const byte = Math.floor((at + i) / 8);
    const isSet = ((next >> BigInt(size - 1 - i)) & 1n) === 1n;
    bytes[byte] = isSet ? bytes[byte]! | mask : bytes[byte]! & ~mask;
  }
  return name === 'INCRBY' ? next : before;
}
