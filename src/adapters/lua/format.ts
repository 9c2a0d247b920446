/**
 * Functions of Lua's library that read and write whole numbers, for those that need more than 32 bits, such as times in
 * milliseconds: compiled to WebAssembly, C takes them for 32. All else is left to Lua.
 */

import { byteString } from '../../base/bytes.ts';
import { NIL, NUMBER, STRING } from './exports.ts';
import type { LuaFunction, LuaState } from './state.ts';
import { ofC } from './values.ts';

/** A place in a format: flags, width, precision, and the kind. */
const place = /%(%|([-+ #0]*)(\d*)(?:\.(\d*))?(.?))/gs;

const placeMax = 2 ** 31 - 1;

/** Spaces of C, a sign, digits. */
const anyBase = /^[ \t-\r]*([-+]?)([\da-z]+)[ \t-\r]*$/i;
const hexadecimal = /^[ \t-\r]*([-+]?)(?:0x(?=[\da-f]))?([\da-z]+)[ \t-\r]*$/i;
const unsignedMax = 2n ** 64n - 1n;

/** Whether C would write the number wrong. */
function isLong(kind: string, value: number): boolean {
  if (kind === 'd' || kind === 'i') return Math.abs(value) >= 2 ** 31 || Number.isNaN(value);
  return /[uoxX]/.test(kind) && (value < 0 || value >= 2 ** 31 || Number.isNaN(value));
}

/** What `printf` writes for a whole number of 64 bits. */
export function formatInteger(
  flags: string,
  width: string,
  precision: string | undefined,
  kind: string,
  value: number,
): string {
  const fits = value > -(2 ** 63) && value < 2 ** 63;
  const isSigned = kind === 'd' || kind === 'i';
  // What does not fit becomes what processors make of it.
  const outside = isSigned || !(value > 0) ? -(2n ** 63n) : value < 2 ** 64 ? BigInt(value) : 0n;
  const whole = fits ? BigInt(Math.trunc(value)) : outside;
  const size = isSigned ? (whole < 0n ? -whole : whole) : BigInt.asUintN(64, whole);
  const base = kind === 'o' ? 8 : kind === 'x' || kind === 'X' ? 16 : 10;
  let digits = size.toString(base).padStart(Number(precision ?? 1), '0');
  let sign = '';
  if (isSigned) sign = whole < 0n ? '-' : flags.includes('+') ? '+' : flags.includes(' ') ? ' ' : '';
  else if (flags.includes('#') && base === 16) sign = '0x';
  else if (flags.includes('#') && base === 8 && !digits.startsWith('0')) sign = '0';
  const isFilled = flags.includes('0') && !flags.includes('-') && precision === undefined;
  if (isFilled) digits = digits.padStart(Number(width) - sign.length, '0');
  const text = kind === 'X' ? (sign + digits).toUpperCase() : sign + digits;
  return flags.includes('-') ? text.padEnd(Number(width)) : text.padStart(Number(width));
}

/** Goes before `string.format`: writes such numbers itself, and puts them into the text as strings. */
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
      // What Lua refuses is left to it.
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

/** What `strtoul` of C reads for 64 bits, if there is nothing else in the text. @param base from 2 to 36 */
function parseInteger(text: string, base: number): number | undefined {
  const [, sign, digits = ''] = (base === 16 ? hexadecimal : anyBase).exec(text) ?? [];
  let size = 0n;
  for (const digit of digits) {
    const value = Number.parseInt(digit, 36);
    if (value >= base) return undefined;
    // The greatest there is stands for all that is greater.
    if (size <= unsignedMax) size = size * BigInt(base) + BigInt(value);
  }
  if (digits === '') return undefined;
  if (size > unsignedMax) return Number(unsignedMax);
  return Number(sign === '-' ? BigInt.asUintN(64, -size) : size);
}

/** Goes before `tonumber`: reads numbers of another base than ten itself. */
export function parseLong(lua: LuaState, original: LuaFunction): LuaFunction {
  const { api } = lua;
  return (L) => {
    const base = api.lua_type(L, 2) <= NIL ? 10 : lua.checkInteger(L, 2);
    const type = api.lua_type(L, 1);
    // What Lua refuses is left to it.
    const isOurs = base !== 10 && base >= 2 && base <= 36 && (type === STRING || type === NUMBER);
    if (!isOurs) return original(L);
    const value = parseInteger(ofC(lua.textAt(L, 1)), base);
    if (value === undefined) api.lua_pushnil(L);
    else api.lua_pushnumber(L, value);
    return 1;
  };
}

/**
 * Goes before functions that take places in a string: one behind all that a string can have may as well be the greatest there
 * is. @param first argument that is a place; all behind it are
 */
export function placeLong(lua: LuaState, first: number, original: LuaFunction): LuaFunction {
  const { api } = lua;
  return (L) => {
    for (let argument = api.lua_gettop(L); argument >= first; argument--) {
      const place = api.lua_tonumber(L, argument);
      if (Math.abs(place) < 2 ** 31) continue;
      const isBehind = place > 0 && place < 2 ** 63;
      api.lua_pushnumber(L, isBehind ? placeMax : -placeMax);
      api.lua_replace(L, argument);
    }
    return original(L);
  };
}
