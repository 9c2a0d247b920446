/** The `cmsgpack` library of scripts: MessagePack encoding and decoding (https://msgpack.org). */

import { type ByteWriter, transientWriter } from '../../base/bytes.ts';
import { BOOLEAN, NUMBER, STRING, TABLE } from './exports.ts';
import { LuaArgumentError, LuaError, type LuaFunction, type LuaState } from './state.ts';

/** Tables nested more deeply are encoded as nil. */
const depthMax = 16;

const about: Readonly<Record<string, string>> = {
  _NAME: 'cmsgpack',
  _VERSION: 'lua-cmsgpack 0.4.0',
  _COPYRIGHT: 'Copyright (C) 2012, Salvatore Sanfilippo',
  _DESCRIPTION: 'MessagePack C implementation for Lua',
};

/**
 * Writes the header of a string, array or map.
 * @param codes the type code for counts up to `shortMax`, then those for 8, 16 and 32-bit counts
 */
function writeHeader(
  out: ByteWriter,
  count: number,
  shortMax: number,
  codes: readonly [number, number | undefined, number, number],
): void {
  const [short, byte, word, long] = codes;
  if (count <= shortMax) out.u8(short | count);
  else if (byte !== undefined && count <= 0xff) {
    out.u8(byte);
    out.u8(count);
  } else if (count <= 0xffff) {
    out.u8(word);
    out.u16(count);
  } else {
    out.u8(long);
    out.u32(count);
  }
}

function writeInteger(out: ByteWriter, value: number): void {
  const isNegative = value < 0;
  const bits = BigInt.asUintN(64, BigInt(value));
  const raw = (code: number, bytes: number): void => {
    out.u8(code);
    for (let at = bytes - 1; at >= 0; at--) out.u8(Number((bits >> BigInt(8 * at)) & 0xffn));
  };
  if (isNegative) {
    if (value >= -32) out.u8(value & 0xff);
    else if (value >= -0x80) raw(0xd0, 1);
    else if (value >= -0x8000) raw(0xd1, 2);
    else if (value >= -0x8000_0000) raw(0xd2, 4);
    else raw(0xd3, 8);
  } else if (value <= 0x7f) out.u8(value);
  else if (value <= 0xff) raw(0xcc, 1);
  else if (value <= 0xffff) raw(0xcd, 2);
  else if (value <= 0xffff_ffff) raw(0xce, 4);
  else raw(0xcf, 8);
}

function writeNumber(out: ByteWriter, value: number): void {
  if (Number.isInteger(value) && value >= -(2 ** 63) && value < 2 ** 63) {
    writeInteger(out, value);
    return;
  }
  const isSingle = Math.fround(value) === value;
  const view = new DataView(new ArrayBuffer(isSingle ? 4 : 8));
  if (isSingle) view.setFloat32(0, value);
  else view.setFloat64(0, value);
  out.u8(isSingle ? 0xca : 0xcb);
  out.raw(new Uint8Array(view.buffer));
}

class Packer {
  readonly #lua: LuaState;
  readonly #L: number;
  readonly out: ByteWriter = transientWriter(256);

  constructor(lua: LuaState, L: number) {
    this.#lua = lua;
    this.#L = L;
  }

  /** Encodes and pops the value on top of the stack. */
  write(depth: number): void {
    const { api, machine } = this.#lua;
    const L = this.#L;
    machine.spend(1);
    const type = api.lua_type(L, -1);
    if (type === STRING) {
      const bytes = this.#lua.viewAt(L, -1);
      machine.spend(bytes.length >> 6);
      writeHeader(this.out, bytes.length, 31, [0xa0, 0xd9, 0xda, 0xdb]);
      this.out.raw(bytes);
    } else if (type === BOOLEAN) this.out.u8(api.lua_toboolean(L, -1) === 0 ? 0xc2 : 0xc3);
    else if (type === NUMBER) writeNumber(this.out, api.lua_tonumber(L, -1));
    else if (type === TABLE && depth < depthMax) this.#writeTable(depth + 1);
    else this.out.u8(0xc0);
    this.#lua.pop(L);
  }

  #writeTable(depth: number): void {
    const { api } = this.#lua;
    const L = this.#L;
    this.#lua.reserve(L, 4);
    const [count, isList] = this.#inspectTable();
    if (isList) {
      writeHeader(this.out, count, 15, [0x90, undefined, 0xdc, 0xdd]);
      for (let at = 1; at <= count; at++) {
        api.lua_rawgeti(L, -1, at);
        this.write(depth);
      }
      return;
    }
    writeHeader(this.out, count, 15, [0x80, undefined, 0xde, 0xdf]);
    api.lua_pushnil(L);
    while (api.lua_next(L, -2) !== 0) {
      api.lua_pushvalue(L, -2);
      this.write(depth);
      this.write(depth);
    }
  }

  /**
   * Returns the number of entries in the table on top of the stack, and whether its keys are 1 to that
   * number.
   */
  #inspectTable(): [number, boolean] {
    const { api, machine } = this.#lua;
    const L = this.#L;
    let count = 0;
    let largestKey = 0;
    let isList = true;
    api.lua_pushnil(L);
    while (api.lua_next(L, -2) !== 0) {
      machine.spend(1);
      this.#lua.pop(L);
      count++;
      const key = api.lua_type(L, -1) === NUMBER ? api.lua_tonumber(L, -1) : 0;
      if (key > 0 && Number.isInteger(key)) largestKey = Math.max(largestKey, key);
      else isList = false;
    }
    return [count, isList && largestKey === count];
  }
}

/** Reads its input where it lies in the machine's memory, so its positions are pointers. */
class Unpacker {
  readonly #lua: LuaState;
  readonly #L: number;
  readonly #end: number;
  at: number;

  constructor(lua: LuaState, L: number, at: number, end: number) {
    this.#lua = lua;
    this.#L = L;
    this.#end = end;
    this.at = at;
  }

  /** Any call into Lua may grow the memory and replace this view. */
  get #view(): DataView {
    return this.#lua.machine.view;
  }

  get isAtEnd(): boolean {
    return this.at >= this.#end;
  }

  /** Consumes `count` bytes and returns their position. */
  #take(count: number): number {
    const { at } = this;
    if (at + count > this.#end) throw new LuaError('Missing bytes in input.');
    this.at += count;
    return at;
  }

  #length(bytes: 1 | 2 | 4): number {
    const at = this.#take(bytes);
    if (bytes === 1) return this.#view.getUint8(at);
    return bytes === 2 ? this.#view.getUint16(at) : this.#view.getUint32(at);
  }

  /** Decodes one value and pushes it. */
  push(): void {
    const { api, machine } = this.#lua;
    const L = this.#L;
    machine.spend(1);
    const code = this.#view.getUint8(this.#take(1));
    if (code <= 0x7f) api.lua_pushnumber(L, code);
    else if (code >= 0xe0) api.lua_pushnumber(L, code - 0x100);
    else if (code <= 0x8f) this.#pushMap(code & 0xf);
    else if (code <= 0x9f) this.#pushList(code & 0xf);
    else if (code <= 0xbf) this.#pushString(code & 0x1f);
    else if (code === 0xc0) api.lua_pushnil(L);
    else if (code === 0xc2 || code === 0xc3) api.lua_pushboolean(L, code & 1);
    else if (code >= 0xca && code <= 0xd3) api.lua_pushnumber(L, this.#number(code));
    else if (code >= 0xd9 && code <= 0xdb) {
      this.#pushString(this.#length(code === 0xd9 ? 1 : code === 0xda ? 2 : 4));
    } else if (code === 0xdc || code === 0xdd) this.#pushList(this.#length(code === 0xdc ? 2 : 4));
    else if (code === 0xde || code === 0xdf) this.#pushMap(this.#length(code === 0xde ? 2 : 4));
    else throw new LuaError('Bad data format in input.');
  }

  #number(code: number): number {
    const view = this.#view;
    switch (code) {
      case 0xca:
        return view.getFloat32(this.#take(4));
      case 0xcb:
        return view.getFloat64(this.#take(8));
      case 0xcc:
        return view.getUint8(this.#take(1));
      case 0xcd:
        return view.getUint16(this.#take(2));
      case 0xce:
        return view.getUint32(this.#take(4));
      case 0xd0:
        return view.getInt8(this.#take(1));
      case 0xd1:
        return view.getInt16(this.#take(2));
      case 0xd2:
        return view.getInt32(this.#take(4));
      default:
        // Redis reads uint64 (0xcf) as signed too.
        return Number(view.getBigInt64(this.#take(8)));
    }
  }

  #pushString(length: number): void {
    const at = this.#take(length);
    this.#lua.machine.allowTransfer(length);
    this.#lua.api.lua_pushlstring(this.#L, at, length);
  }

  #pushList(count: number): void {
    const { api } = this.#lua;
    this.#lua.reserve(this.#L, 2);
    api.lua_createtable(this.#L, 0, 0);
    for (let index = 1; index <= count; index++) {
      this.push();
      api.lua_rawseti(this.#L, -2, index);
    }
  }

  #pushMap(count: number): void {
    const { api } = this.#lua;
    this.#lua.reserve(this.#L, 3);
    api.lua_createtable(this.#L, 0, 0);
    for (let left = count; left > 0; left--) {
      this.push();
      this.push();
      api.lua_rawset(this.#L, -3);
    }
  }
}

function pack(lua: LuaState, L: number): number {
  const { api } = lua;
  const count = api.lua_gettop(L);
  if (count === 0) throw new LuaArgumentError(0, 'MessagePack pack needs input.');
  const packer = new Packer(lua, L);
  lua.reserve(L, 1);
  for (let at = 1; at <= count; at++) {
    api.lua_pushvalue(L, at);
    packer.write(0);
  }
  lua.pushBytes(L, packer.out.view());
  return 1;
}

/**
 * Implements `unpack`, `unpack_one` and `unpack_limit`.
 * @param limit maximum number of values; 0 for all
 * @param returnsOffset first return the offset of the next value, or -1 at the end
 */
function unpack(lua: LuaState, L: number, limit: number, offset: number, returnsOffset: boolean): number {
  const { api } = lua;
  // The input stays on the stack, which keeps it from being collected.
  const { byteOffset: start, length } = lua.checkBytes(L, 1);
  if (offset < 0 || limit < 0) {
    throw new LuaError(`Invalid request to unpack with offset of ${offset | 0} and limit of ${length}.`);
  }
  if (offset > length) {
    throw new LuaError(`Start offset ${offset | 0} greater than input length ${length}.`);
  }
  const reader = new Unpacker(lua, L, start + offset, start + length);
  const before = api.lua_gettop(L);
  while (!reader.isAtEnd && (limit === 0 || api.lua_gettop(L) - before < limit)) {
    lua.reserve(L, 1);
    reader.push();
  }
  if (returnsOffset && limit > 0) {
    lua.reserve(L, 1);
    api.lua_pushnumber(L, reader.isAtEnd ? -1 : reader.at - start);
    api.lua_insert(L, before + 1);
  }
  return api.lua_gettop(L) - before;
}

/** Pushes the library table. */
export function pushMsgpack(lua: LuaState): void {
  const { api, main: L } = lua;
  const offsetAt = (state: number, argument: number): number =>
    api.lua_type(state, argument) <= 0 ? 0 : lua.checkLong(state, argument);
  const functions: Readonly<Record<string, LuaFunction>> = {
    pack: (state) => pack(lua, state),
    unpack: (state) => unpack(lua, state, 0, 0, false),
    unpack_one: (state) => unpack(lua, state, 1, offsetAt(state, 2), true),
    unpack_limit: (state) => unpack(lua, state, lua.checkLong(state, 2), offsetAt(state, 3), true),
  };
  api.lua_createtable(L, 0, 8);
  lua.setFunctions(L, functions);
  lua.setTexts(L, about);
}
