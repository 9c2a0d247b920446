/**
 * The update function of SETBIT and BITFIELD, its keyspace events, and bit accessors. Bit 0 is the most
 * significant bit of the first byte.
 */

import { byteString } from '../../base/bytes.ts';
import type { UpdateFunction, UpdateReply } from '../../node/api/api.ts';
import { KIND_STRING } from '../../rows/row.ts';
import { type Args, fail, NO_EVENTS, WRONG_TYPE } from '../core/update-results.ts';

const noBytes = new Uint8Array(0);

export function bitAt(bytes: Uint8Array, at: number): number {
  return ((bytes[Math.floor(at / 8)] ?? 0) >> (7 - (at % 8))) & 1;
}

export function fieldAt(bytes: Uint8Array, type: string, at: number): bigint {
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

/** Returns the string length in bytes that the writing steps need, or 0 if all steps are reads. */
function lengthNeeded(steps: readonly string[]): number {
  let length = 0;
  for (const step of steps) {
    const [, size, at] = /^[SI] [iu](\d+) (\d+) /.exec(step) ?? [];
    if (at !== undefined) length = Math.max(length, Math.ceil((Number(at) + Number(size)) / 8));
  }
  return length;
}

/** `bits step …`: reads and writes bit fields, and replies with the result of each step. */
export const bits: UpdateFunction = (current, args) => {
  if (current !== undefined && current.kind !== KIND_STRING) return fail(WRONG_TYPE);
  const steps = args.map((arg) => byteString(arg));
  const length = lengthNeeded(steps);
  const old = current?.value ?? noBytes;
  // Allocate once for all steps. The result may be 512 MiB, which the pair limit then rejects; zeroed pages
  // cost nothing until they are copied.
  const value = length === 0 ? old : new Uint8Array(Math.max(old.length, length));
  if (length > 0) value.set(old);
  let overflowMode = 'WRAP';
  const replies: UpdateReply[] = [];
  for (const step of steps) {
    const [word, type, offset, number] = step.split(' ') as [string, string, string, string];
    if (word === 'O') {
      overflowMode = type;
      continue;
    }
    if (!/^[GSI] [iu]\d+ \d+ -?\d+$/.test(step))
      return fail('ERR this node does not support the requested bit operation');
    const at = Number(offset);
    const before = fieldAt(value, type, at);
    if (word === 'G') {
      replies.push(before);
      continue;
    }
    const size = Number(type.slice(1));
    const next = applyOverflow(word === 'I' ? before + BigInt(number) : BigInt(number), type, overflowMode);
    replies.push(next === undefined ? null : word === 'I' ? next : before);
    for (let i = 0; next !== undefined && i < size; i++) {
      const mask = 0x80 >> ((at + i) % 8);
      const byte = Math.floor((at + i) / 8);
      const isSet = ((next >> BigInt(size - 1 - i)) & 1n) === 1n;
      value[byte] = isSet ? value[byte]! | mask : value[byte]! & ~mask;
    }
  }
  if (length === 0) return { reply: replies };
  return { reply: replies, body: { kind: KIND_STRING, value, expireAt: current?.expireAt ?? 0 } };
};

/** Returns the keyspace events of a `bits` update that has written. There is none if every writing step overflowed. */
export function bitsEvents(args: Args, replies: readonly UpdateReply[]): readonly string[] {
  const steps = args.map((step) => byteString(step)).filter((step) => !step.startsWith('O'));
  return steps.some((step, at) => !step.startsWith('G') && replies[at] !== null) ? ['setbit'] : NO_EVENTS;
}
