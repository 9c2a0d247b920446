/**
 * The `bit` library of scripts: bitwise operations on 32-bit integers (https://bitop.luajit.org/api.html).
 */

import type { LuaFunction, LuaState } from './state.ts';

/** Adding this to a double leaves the rounded integer in the low 32 bits of the sum's mantissa. */
const roundingBias = 2 ** 52 + 2 ** 51;

const double = new DataView(new ArrayBuffer(8));

/** Converts a number to a signed 32-bit integer: the nearest integer, modulo 2^32. */
function toBits(value: number): number {
  double.setFloat64(0, value + roundingBias);
  return double.getInt32(4);
}

function swap(bits: number): number {
  double.setInt32(0, bits);
  return double.getInt32(0, true);
}

/** @param digits negative for upper case */
function hex(bits: number, digits: number): string {
  const count = Math.min(8, Math.abs(digits));
  const text = (bits >>> 0)
    .toString(16)
    .padStart(8, '0')
    .slice(8 - count);
  return digits < 0 ? text.toUpperCase() : text;
}

export function bitFunctions(lua: LuaState): Readonly<Record<string, LuaFunction>> {
  const { api } = lua;
  const bits = (L: number, argument: number): number => toBits(lua.checkNumber(L, argument));
  const pushResult = (L: number, value: number): number => {
    api.lua_pushnumber(L, value | 0);
    return 1;
  };
  const fold = (join: (a: number, b: number) => number): LuaFunction => {
    return (L) => {
      let value = bits(L, 1);
      for (let at = api.lua_gettop(L); at > 1; at--) value = join(value, bits(L, at));
      return pushResult(L, value);
    };
  };
  const shift = (move: (value: number, count: number) => number): LuaFunction => {
    return (L) => pushResult(L, move(bits(L, 1), bits(L, 2) & 31));
  };
  return {
    tobit: (L) => pushResult(L, bits(L, 1)),
    bnot: (L) => pushResult(L, ~bits(L, 1)),
    bswap: (L) => pushResult(L, swap(bits(L, 1))),
    band: fold((a, b) => a & b),
    bor: fold((a, b) => a | b),
    bxor: fold((a, b) => a ^ b),
    lshift: shift((value, count) => value << count),
    rshift: shift((value, count) => value >>> count),
    arshift: shift((value, count) => value >> count),
    rol: shift((value, count) => (value << count) | (value >>> (32 - count))),
    ror: shift((value, count) => (value >>> count) | (value << (32 - count))),
    tohex: (L) => {
      lua.pushText(L, hex(bits(L, 1), api.lua_gettop(L) < 2 ? 8 : bits(L, 2)));
      return 1;
    },
  };
}
