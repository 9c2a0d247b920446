/**
 * The `struct` library of scripts: packs and unpacks C binary layouts
 * (http://www.inf.puc-rio.br/~roberto/struct/).
 *
 * A format is a sequence of options: `b h i l T` integers (upper case is unsigned, `i3` has three bytes),
 * `f d` floating point, `s` a NUL-terminated string, `c5` five bytes, `x` a padding byte. `<` and `>` set the
 * byte order, and `!4` the alignment.
 */

import { ByteWriter, byteString } from '../../base/bytes.ts';
import { LuaArgumentError, LuaError, type LuaFunction, type LuaState } from './state.ts';
import { truncateAtNul } from './values.ts';

/** Maximum size of an integer field. */
const integerBytesMax = 32;
const sizes: ReadonlyMap<string, number> = new Map([
  ...[...'Bbx'].map((letter): [string, number] => [letter, 1]),
  ...[...'Hh'].map((letter): [string, number] => [letter, 2]),
  ['f', 4],
  ...[...'LlTd'].map((letter): [string, number] => [letter, 8]),
]);
const isInteger = /[bBhHlLTiI]/;
const alphanumeric = /[a-z\d]/i;

/** One option of a format. */
interface Field {
  readonly letter: string;
  readonly size: number;
  /** Alignment padding before the field, in bytes. */
  readonly padding: number;
  readonly isLittleEndian: boolean;
}

/** Parses a format incrementally, because the padding of a field depends on the current data offset. */
class Format {
  readonly #text: string;
  #at = 0;
  #isLittleEndian = true;
  #alignment = 1;

  constructor(text: string) {
    this.#text = truncateAtNul(text);
  }

  /**
   * Returns the next field, or undefined at the end.
   * @param offset the current offset in the data
   */
  next(offset: number): Field | undefined {
    if (this.#at >= this.#text.length) return undefined;
    const letter = this.#text[this.#at++]!;
    const size = this.#sizeOf(letter);
    const isAligned = size > 0 && letter !== 'c';
    const unit = isAligned ? Math.min(size, this.#alignment) : 1;
    const padding = (unit - (offset & (unit - 1))) & (unit - 1);
    this.#control(letter);
    return { letter, size, padding, isLittleEndian: this.#isLittleEndian };
  }

  #number(defaultValue: number): number {
    const digits = /^\d*/.exec(this.#text.slice(this.#at, this.#at + 12))![0];
    this.#at += digits.length;
    if (Number(digits) > 0x7fffffff) throw new LuaError('integral size overflow');
    return digits === '' ? defaultValue : Number(digits);
  }

  #sizeOf(letter: string): number {
    if (letter === 'c') return this.#number(1);
    if (letter !== 'i' && letter !== 'I') return sizes.get(letter) ?? 0;
    const size = this.#number(4);
    if (size <= integerBytesMax) return size;
    throw new LuaError(`integral size ${size} is larger than limit of ${integerBytesMax}`);
  }

  #control(letter: string): void {
    if (letter === '<') this.#isLittleEndian = true;
    else if (letter === '>') this.#isLittleEndian = false;
    else if (letter === '!') {
      const alignment = this.#number(8);
      if (alignment === 0 || (alignment & (alignment - 1)) !== 0) {
        throw new LuaError(`alignment ${alignment} is not a power of 2`);
      }
      this.#alignment = alignment;
    } else if (letter !== ' ' && !alphanumeric.test(letter)) throwInvalidOption(letter);
  }
}

function throwInvalidOption(letter: string): never {
  throw new LuaArgumentError(1, `invalid format option '${letter}'`);
}

/** Writes an integer. As in C, it is not sign-extended beyond 64 bits. */
function writeInteger(out: ByteWriter, value: number, { size, isLittleEndian }: Field): void {
  // An out-of-range value converts as it does in hardware.
  const overflowValue = value >= 0 ? 0n : -(2n ** 63n);
  const fits = value > -(2 ** 63) && value < 2 ** 64;
  const bits = BigInt.asUintN(64, fits ? BigInt(Math.trunc(value)) : overflowValue);
  const bytes = new Uint8Array(size);
  for (let at = 0; at < size; at++) {
    bytes[isLittleEndian ? at : size - 1 - at] = Number((bits >> BigInt(8 * at)) & 0xffn);
  }
  out.raw(bytes);
}

function readInteger(data: Uint8Array, at: number, { letter, size, isLittleEndian }: Field): number {
  let bits = 0n;
  for (let index = 0; index < size; index++) {
    bits = (bits << 8n) | BigInt(data[isLittleEndian ? at + size - 1 - index : at + index]!);
  }
  const width = Math.min(64, size * 8);
  const isSigned = letter >= 'a';
  return Number(isSigned ? BigInt.asIntN(width, bits) : BigInt.asUintN(64, bits));
}

function pack(lua: LuaState, L: number): number {
  const format = new Format(byteString(lua.checkBytes(L, 1)));
  const out = new ByteWriter(64);
  // A nil sentinel makes a missing argument fail its type check.
  lua.api.lua_pushnil(L);
  let argument = 2;
  for (let field = format.next(0); field !== undefined; field = format.next(out.length)) {
    lua.machine.spend(1);
    const { letter, size, isLittleEndian } = field;
    for (let left = field.padding; left > 0; left--) out.u8(0);
    if (isInteger.test(letter)) writeInteger(out, lua.checkNumber(L, argument++), field);
    else if (letter === 'x') out.u8(0);
    else if (letter === 'f' || letter === 'd') {
      const view = new DataView(new ArrayBuffer(size));
      const value = lua.checkNumber(L, argument++);
      if (letter === 'f') view.setFloat32(0, value, isLittleEndian);
      else view.setFloat64(0, value, isLittleEndian);
      out.raw(new Uint8Array(view.buffer));
    } else if (letter === 'c' || letter === 's') {
      const text = lua.checkBytes(L, argument++);
      const length = size === 0 ? text.length : size;
      if (text.length < length) throw new LuaArgumentError(argument, 'string too short');
      out.raw(text.subarray(0, length));
      if (letter === 's') out.u8(0);
    } else if (alphanumeric.test(letter)) throwInvalidOption(letter);
  }
  lua.pushBytes(L, out.view());
  return 1;
}

function unpack(lua: LuaState, L: number): number {
  const { api } = lua;
  const format = new Format(byteString(lua.checkBytes(L, 1)));
  const data = lua.checkBytes(L, 2).slice();
  const from = api.lua_type(L, 3) <= 0 ? 1 : Math.trunc(lua.checkNumber(L, 3));
  if (from === 0) throw new LuaArgumentError(3, 'offset must be 1 or greater');
  let at = from - 1;
  const need = (size: number): void => {
    if (at < 0 || at + size > data.length) throw new LuaArgumentError(2, 'data string too short');
  };
  api.lua_settop(L, 2);
  let results = 0;
  for (let field = format.next(at); field !== undefined; field = format.next(at)) {
    lua.machine.spend(1);
    const { letter, isLittleEndian } = field;
    let { size } = field;
    at += field.padding;
    need(size);
    lua.reserve(L, 2);
    results++;
    if (isInteger.test(letter)) api.lua_pushnumber(L, readInteger(data, at, field));
    else if (letter === 'f' || letter === 'd') {
      const view = new DataView(data.buffer, data.byteOffset + at);
      api.lua_pushnumber(
        L,
        letter === 'f' ? view.getFloat32(0, isLittleEndian) : view.getFloat64(0, isLittleEndian),
      );
    } else if (letter === 'c') {
      if (size === 0) {
        if (results === 1 || api.lua_isnumber(L, -1) === 0) {
          throw new LuaError("format 'c0' needs a previous size");
        }
        size = Math.trunc(api.lua_tonumber(L, -1));
        lua.pop(L);
        results--;
        need(size);
      }
      lua.pushBytes(L, data.subarray(at, at + size));
    } else if (letter === 's') {
      const end = data.indexOf(0, at);
      if (end < 0) throw new LuaError('unfinished string in data');
      lua.pushBytes(L, data.subarray(at, end));
      size = end - at + 1;
    } else {
      results--;
      if (letter !== 'x' && alphanumeric.test(letter)) throwInvalidOption(letter);
    }
    at += size;
  }
  api.lua_pushnumber(L, at + 1);
  return results + 1;
}

function sizeOf(lua: LuaState, L: number): number {
  const format = new Format(byteString(lua.checkBytes(L, 1)));
  let size = 0;
  for (let field = format.next(0); field !== undefined; field = format.next(size)) {
    const { letter } = field;
    if (letter === 's' || (letter === 'c' && field.size === 0)) {
      throw new LuaArgumentError(1, `option '${letter === 's' ? 's' : 'c0'}' has no fixed size`);
    }
    size += field.padding + field.size;
  }
  lua.api.lua_pushnumber(L, size);
  return 1;
}

export function structFunctions(lua: LuaState): Readonly<Record<string, LuaFunction>> {
  return {
    pack: (L) => pack(lua, L),
    unpack: (L) => unpack(lua, L),
    size: (L) => sizeOf(lua, L),
  };
}
