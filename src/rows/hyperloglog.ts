/**
 * The HyperLogLog sketch, which estimates cardinality from 16,384 registers of 6 bits. It uses the string
 * format of Redis, so values are interchangeable:
 *
 * ```
 * "HYLL", encoding (0 dense, 1 sparse), 3 unused bytes, cached estimate (u64 little-endian; top bit set: invalid)
 * dense:  packed registers, from the least significant bit of the first byte
 * sparse: runs of registers
 *   00llllll            l + 1 registers are 0
 *   01llllll llllllll   the same, for longer runs
 *   1vvvvvll            l + 1 registers are v + 1
 * ```
 *
 * The low 14 bits of an element's hash (MurmurHash64A) select a register. The register keeps the maximum
 * position of the lowest set bit among the remaining bits. Sketches merge by register-wise maximum, so a
 * merge neither loses nor double-counts elements.
 *
 * The estimator is from O. Ertl, "New cardinality estimation algorithms for HyperLogLog sketches", 2017.
 */

import { readU32 } from '../base/bytes.ts';

export const REGISTER_COUNT = 16_384;
const headerBytes = 16;
const denseBytes = headerBytes + (REGISTER_COUNT * 6) / 8;
/** A sparse value that would be longer becomes dense. */
const sparseBytesMax = 3000;
const sparseRegisterMax = 32;
/** The largest register value, given the 50 remaining bits of a hash. */
const registerMax = 51;
const magic = 0x4859_4c4c;

/** A byte for each register. */
export type Registers = Uint8Array;

/** Returns true if a string has a valid HyperLogLog header. Its runs may still be corrupt. */
export function isHyperLogLog(value: Uint8Array): boolean {
  if (value.length < headerBytes || readU32(value, 0) !== magic) return false;
  return value[4] === 1 || (value[4] === 0 && value.length === denseBytes);
}

export function isDense(value: Uint8Array): boolean {
  return value[4] === 0;
}

/**
 * Merges an encoded sketch into `registers`.
 * @returns the number of raised registers, or undefined if the value is corrupt, in which case some may have
 *   been raised
 */
export function mergeInto(registers: Registers, value: Uint8Array): number | undefined {
  if (isDense(value)) return mergeDense(registers, value);
  let raised = 0;
  let at = 0;
  for (let from = headerBytes; from < value.length; from++) {
    const code = value[from]!;
    if (code < 0x40) at += code + 1;
    else if (code < 0x80) at += (code & 0x3f) * 256 + (value[++from] ?? 0) + 1;
    else {
      const register = ((code >> 2) & 31) + 1;
      const end = at + (code & 3) + 1;
      if (end > REGISTER_COUNT) return undefined;
      for (; at < end; at++) raised += raise(registers, at, register);
    }
  }
  return at === REGISTER_COUNT ? raised : undefined;
}

/** Raises a register to at least `register`. Returns 1 if it changed. It has no branch, because none could be predicted. */
function raise(registers: Registers, at: number, register: number): number {
  const before = registers[at]!;
  const isRaised = (before - register) >>> 31;
  registers[at] = before + isRaised * (register - before);
  return isRaised;
}

/** Three bytes hold four registers. */
function mergeDense(registers: Registers, value: Uint8Array): number {
  let raised = 0;
  for (let at = 0, from = headerBytes; at < REGISTER_COUNT; at += 4, from += 3) {
    const bits = value[from]! | (value[from + 1]! << 8) | (value[from + 2]! << 16);
    raised += raise(registers, at, bits & 63);
    raised += raise(registers, at + 1, (bits >> 6) & 63);
    raised += raise(registers, at + 2, (bits >> 12) & 63);
    raised += raise(registers, at + 3, bits >> 18);
  }
  return raised;
}

/** Encodes registers, in the sparse encoding if that is allowed and fits. */
export function encodedRegisters(registers: Registers, mayBeSparse: boolean): Uint8Array {
  return withHeader((mayBeSparse ? sparseOf(registers) : undefined) ?? denseOf(registers));
}

/** Completes a header that has only its encoding. The cached estimate is marked as invalid. */
function withHeader(value: Uint8Array): Uint8Array {
  value.set([0x48, 0x59, 0x4c, 0x4c]);
  value[headerBytes - 1] = 0x80;
  return value;
}

function denseOf(registers: Registers): Uint8Array {
  const value = new Uint8Array(denseBytes);
  for (let at = 0, to = headerBytes; at < REGISTER_COUNT; at += 4, to += 3) {
    const bits =
      registers[at]! | (registers[at + 1]! << 6) | (registers[at + 2]! << 12) | (registers[at + 3]! << 18);
    value[to] = bits;
    value[to + 1] = bits >> 8;
    value[to + 2] = bits >> 16;
  }
  return value;
}

/** Most registers of a sparse sketch are 0, so loops skip four at a time. */
function wordsOf(registers: Registers): Int32Array {
  return new Int32Array(registers.buffer, registers.byteOffset, REGISTER_COUNT / 4);
}

/** Returns the end of a run of zeros. */
function endOfZeros(registers: Registers, words: Int32Array, from: number): number {
  let at = from;
  while (at % 4 !== 0 && registers[at] === 0) at++;
  if (at % 4 !== 0) return at;
  while (at < REGISTER_COUNT && words[at >> 2] === 0) at += 4;
  while (at < REGISTER_COUNT && registers[at] === 0) at++;
  return at;
}

/** Returns the end of a run of at most four equal registers. */
function endOfRun(registers: Registers, from: number): number {
  let at = from + 1;
  while (at < from + 4 && at < REGISTER_COUNT && registers[at] === registers[from]) at++;
  return at;
}

/** Returns the sparse encoding, or undefined if it would be too long or a register is too large. */
function sparseOf(registers: Registers): Uint8Array | undefined {
  const value = new Uint8Array(sparseBytesMax + 2);
  const words = wordsOf(registers);
  value[4] = 1;
  let to = headerBytes;
  for (let at = 0; at < REGISTER_COUNT;) {
    const register = registers[at]!;
    const end = register === 0 ? endOfZeros(registers, words, at) : endOfRun(registers, at);
    if (register > sparseRegisterMax) return undefined;
    if (register > 0) {
      value[to++] = 0x80 | ((register - 1) << 2) | (end - at - 1);
    } else if (end - at <= 64) value[to++] = end - at - 1;
    else {
      value[to++] = 0x40 | ((end - at - 1) >> 8);
      value[to++] = end - at - 1;
    }
    if (to > sparseBytesMax) return undefined;
    at = end;
  }
  return value.slice(0, to);
}

/** Returns the estimate that Redis cached in the value, if it is valid. */
export function cachedEstimate(value: Uint8Array): number | bigint | undefined {
  if (value[headerBytes - 1]! >= 0x80) return undefined;
  const estimate = new DataView(value.buffer, value.byteOffset).getBigUint64(8, true);
  return estimate <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(estimate) : estimate;
}

export function estimateOf(registers: Registers): number {
  const counts = new Uint32Array(64);
  const words = wordsOf(registers);
  let zeroWords = 0;
  for (let at = 0; at < words.length; at++) {
    const word = words[at]!;
    if (word === 0) zeroWords++;
    else for (let shift = 0; shift < 32; shift += 8) counts[(word >> shift) & 63]!++;
  }
  counts[0]! += 4 * zeroWords;
  let z = REGISTER_COUNT * tau((REGISTER_COUNT - counts[registerMax]!) / REGISTER_COUNT);
  for (let register = registerMax - 1; register > 0; register--) z = (z + counts[register]!) / 2;
  z += REGISTER_COUNT * sigma(counts[0]! / REGISTER_COUNT);
  return Math.round((0.5 / Math.LN2) * REGISTER_COUNT * REGISTER_COUNT * (1 / z));
}

/** Ertl's correction for registers that are still 0. */
function sigma(share: number): number {
  if (share === 1) return Infinity;
  let sum = share;
  for (let power = share * share, factor = 1; ; power *= power, factor *= 2) {
    const next = sum + power * factor;
    if (next === sum) return sum;
    sum = next;
  }
}

/** Ertl's correction for saturated registers. */
function tau(share: number): number {
  if (share === 0 || share === 1) return 0;
  let sum = 1 - share;
  for (let root = Math.sqrt(share), factor = 0.5; ; root = Math.sqrt(root), factor /= 2) {
    const next = sum - (1 - root) ** 2 * factor;
    if (next === sum) return sum / 3;
    sum = next;
  }
}

const factorHigh = 0xc6a4_a793;
const factorLow = 0x5bd1_e995;
const seed = 0xadc8_3b19;

/** The 64-bit hash state, in two halves because a number holds only 53 bits. */
let high = 0;
let low = 0;

/** Multiplies a 64-bit value by the Murmur constant, into `high` and `low`. */
function multiply(ofHigh: number, ofLow: number): void {
  const a0 = ofLow & 0xffff;
  const a1 = ofLow >>> 16;
  const b0 = factorLow & 0xffff;
  const b1 = factorLow >>> 16;
  const first = a0 * b0;
  const second = a1 * b0 + (first >>> 16);
  const third = a0 * b1 + (second & 0xffff);
  const carried = a1 * b1 + Math.floor(second / 0x1_0000) + Math.floor(third / 0x1_0000);
  high = (carried + Math.imul(ofHigh, factorLow) + Math.imul(ofLow, factorHigh)) >>> 0;
  low = Math.imul(ofLow, factorLow) >>> 0;
}

function hash(element: Uint8Array): void {
  const { length } = element;
  multiply(0, length);
  let sumHigh = high;
  let sumLow = low ^ seed;
  const whole = length - (length % 8);
  const wordAt = (at: number): number =>
    (element[at] ?? 0) |
    ((element[at + 1] ?? 0) << 8) |
    ((element[at + 2] ?? 0) << 16) |
    ((element[at + 3] ?? 0) << 24);
  for (let at = 0; at < whole; at += 8) {
    multiply(wordAt(at + 4), wordAt(at));
    // `k ^= k >> 47`, which changes only the lower half.
    multiply(high, low ^ (high >>> 15));
    multiply(sumHigh ^ high, sumLow ^ low);
    sumHigh = high;
    sumLow = low;
  }
  if (whole < length) {
    multiply(sumHigh ^ wordAt(whole + 4), sumLow ^ wordAt(whole));
    sumHigh = high;
    sumLow = low;
  }
  multiply(sumHigh, sumLow ^ (sumHigh >>> 15));
  low ^= high >>> 15;
}

/** Returns the 1-based position of the lowest set bit. */
function lowestSetBit(bits: number): number {
  return 32 - Math.clz32(bits & -bits);
}

/** Returns the number of the register that the last hash selects. */
function hashedRegister(): number {
  return low & (REGISTER_COUNT - 1);
}

/** Returns the value to which the last hash raises its register. */
function hashedValue(): number {
  const near = (low >>> 14) | (high << 18);
  return near === 0 ? 32 + lowestSetBit((high >>> 14) | (1 << 18)) : lowestSetBit(near);
}

/** Returns 1 if a register was raised, and otherwise 0. */
export function addElement(registers: Registers, element: Uint8Array): number {
  hash(element);
  return raise(registers, hashedRegister(), hashedValue());
}

/** Returns a dense sketch with the elements added, without decoding it. That is `value` itself if no register is raised. */
export function denseWithElements(value: Uint8Array, elements: readonly Uint8Array[]): Uint8Array {
  let result = value;
  for (const element of elements) {
    hash(element);
    const bit = 6 * hashedRegister();
    const at = headerBytes + (bit >> 3);
    const shift = bit & 7;
    // The last register ends with its byte.
    const pair = result[at]! | ((result[at + 1] ?? 0) << 8);
    if (((pair >> shift) & 63) >= hashedValue()) continue;
    if (result === value) result = withHeader(new Uint8Array(value).fill(0, 0, headerBytes));
    const changed = (pair & ~(63 << shift)) | (hashedValue() << shift);
    result[at] = changed;
    result[at + 1] = changed >> 8;
  }
  return result;
}
