/**
 * Wrappers that give Lua's integer formatting and parsing 64-bit range, which values such as millisecond
 * timestamps need. A C `long` has only 32 bits in WebAssembly. All other cases are passed to Lua's own
 * functions.
 */

import { byteString } from '../../base/bytes.ts';
import { NIL, NUMBER, STRING } from './exports.ts';
import type { LuaFunction, LuaState } from './state.ts';
import { truncateAtNul } from './values.ts';

/** A conversion specifier: flags, width, precision and conversion character. */
const place = /%(%|([-+ #0]*)(\d*)(?:\.(\d*))?(.?))/gs;

const positionMax = 2 ** 31 - 1;

/** C whitespace, an optional sign, and digits. */
const anyBase = /^[ \t-\r]*([-+]?)([\da-z]+)[ \t-\r]*$/i;
const hexadecimal = /^[ \t-\r]*([-+]?)(?:0x(?=[\da-f]))?([\da-z]+)[ \t-\r]*$/i;
const unsignedMax = 2n ** 64n - 1n;

/** Returns true if the 32-bit C library would format the number incorrectly. */
function isLong(kind: string, value: number): boolean {
  if (kind === 'd' || kind === 'i') return Math.abs(value) >= 2 ** 31 || Number.isNaN(value);
  return /[uoxX]/.test(kind) && (value < 0 || value >= 2 ** 31 || Number.isNaN(value));
}

/** Formats a 64-bit integer as `printf` does. */
function formatInteger(
  flags: string,
  width: string,
  precision: string | undefined,
  kind: string,
  value: number,
): string {
  const fits = value > -(2 ** 63) && value < 2 ** 63;
  const isSigned = kind === 'd' || kind === 'i';
  // An out-of-range value converts as it does in hardware.
  const overflowValue = isSigned || !(value > 0) ? -(2n ** 63n) : value < 2 ** 64 ? BigInt(value) : 0n;
  const integer = fits ? BigInt(Math.trunc(value)) : overflowValue;
  const size = isSigned ? (integer < 0n ? -integer : integer) : BigInt.asUintN(64, integer);
  const base = kind === 'o' ? 8 : kind === 'x' || kind === 'X' ? 16 : 10;
  let digits = size.toString(base).padStart(Number(precision ?? 1), '0');
  let sign = '';
  if (isSigned) sign = integer < 0n ? '-' : flags.includes('+') ? '+' : flags.includes(' ') ? ' ' : '';
  else if (flags.includes('#') && base === 16) sign = '0x';
  else if (flags.includes('#') && base === 8 && !digits.startsWith('0')) sign = '0';
  const isZeroPadded = flags.includes('0') && !flags.includes('-') && precision === undefined;
  if (isZeroPadded) digits = digits.padStart(Number(width) - sign.length, '0');
  const text = kind === 'X' ? (sign + digits).toUpperCase() : sign + digits;
  return flags.includes('-') ? text.padEnd(Number(width)) : text.padStart(Number(width));
}

/** Wraps `string.format`: formats large integers here, and passes them on as `%s` arguments. */
export function formatLong(lua: LuaState, original: LuaFunction): LuaFunction {
  const { api } = lua;
  return (L) => {
    let hasLong = false;
    for (let at = api.lua_gettop(L); at > 1 && !hasLong; at--) {
      const value = api.lua_isnumber(L, at) === 0 ? 0 : api.lua_tonumber(L, at);
      hasLong = value < 0 || value >= 2 ** 31 || Number.isNaN(value);
    }
    const type = api.lua_type(L, 1);
    if (!hasLong || (type !== STRING && type !== NUMBER)) return original(L);
    let argument = 1;
    const format = byteString(lua.viewAt(L, 1)).replace(place, (all, rest, flags, width, precision, kind) => {
      if (rest === '%') return all;
      argument++;
      const value = api.lua_isnumber(L, argument) === 0 ? 0 : api.lua_tonumber(L, argument);
      // Leave invalid specifiers for Lua to reject.
      if (!isLong(kind, value) || width.length > 2 || (precision ?? '').length > 2) return all;
      lua.pushText(L, formatInteger(flags, width, precision, kind, value));
      api.lua_replace(L, argument);
      return '%s';
    });
    lua.pushText(L, format);
    api.lua_replace(L, 1);
    return original(L);
  };
}

/**
 * Parses the whole text as a 64-bit `strtoul` does. Returns undefined if it is not a number.
 * @param base from 2 to 36
 */
function parseInteger(text: string, base: number): number | undefined {
  const [, sign, digits = ''] = (base === 16 ? hexadecimal : anyBase).exec(text) ?? [];
  let size = 0n;
  for (const digit of digits) {
    const value = Number.parseInt(digit, 36);
    if (value >= base) return undefined;
    // Stop accumulating after an overflow; the result saturates.
    if (size <= unsignedMax) size = size * BigInt(base) + BigInt(value);
  }
  if (digits === '') return undefined;
  if (size > unsignedMax) return Number(unsignedMax);
  return Number(sign === '-' ? BigInt.asUintN(64, -size) : size);
}

/** Wraps `tonumber`: parses numbers in bases other than 10 here. */
export function parseLong(lua: LuaState, original: LuaFunction): LuaFunction {
  const { api } = lua;
  return (L) => {
    const base = api.lua_type(L, 2) <= NIL ? 10 : lua.checkInteger(L, 2);
    const type = api.lua_type(L, 1);
    // Leave invalid arguments for Lua to reject.
    const isHandled = base !== 10 && base >= 2 && base <= 36 && (type === STRING || type === NUMBER);
    if (!isHandled) return original(L);
    const value = parseInteger(truncateAtNul(lua.textAt(L, 1)), base);
    if (value === undefined) api.lua_pushnil(L);
    else api.lua_pushnumber(L, value);
    return 1;
  };
}

/**
 * Wraps a function that takes string positions, and clamps them to 32 bits. No string is that long, so the
 * result is the same.
 * @param first index of the first position argument; all later arguments are positions too
 */
export function clampPositions(lua: LuaState, first: number, original: LuaFunction): LuaFunction {
  const { api } = lua;
  return (L) => {
    for (let argument = api.lua_gettop(L); argument >= first; argument--) {
      const place = api.lua_tonumber(L, argument);
      if (Math.abs(place) < 2 ** 31) continue;
      const isPastEnd = place > 0 && place < 2 ** 63;
      api.lua_pushnumber(L, isPastEnd ? positionMax : -positionMax);
      api.lua_replace(L, argument);
    }
    return original(L);
  };
}
