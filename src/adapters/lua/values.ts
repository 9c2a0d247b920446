/**
 * Conversion between replies and Lua values, for the results of `redis.call` and the return values of
 * scripts. It follows the rules of Redis
 * (https://redis.io/docs/latest/develop/interact/programmability/lua-api/#data-type-conversion).
 */

import { assertInCommand } from '../../base/assert.ts';
import { type ByteString, byteString, bytesOf, utf8ByteString, utf8Text } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { SCRIPT_RESULT_BYTES_MAX } from '../../ports/scripts.ts';
import { replyTooLongError } from '../../resp/long-reply.ts';
import { fitsInteger64, formatDouble } from '../../resp/number.ts';
import {
  DoubleReply,
  ErrorReply,
  isArrayValue,
  MapReply,
  OK,
  type RespValue,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../resp/value.ts';
import { BOOLEAN, NUMBER, STRING, TABLE } from './exports.ts';
import { LuaError, type LuaState } from './state.ts';

/** The result of Redis's C cast for an out-of-range number. */
const integerMin = -(2n ** 63n);

/** Maximum nesting depth of tables in a reply. */
const depthMax = 200;
/**
 * A table may hold one string or table many times, so a reply can be far larger than the script's memory. This is the
 * number of bytes that each value of a reply counts against that limit.
 */
const valueBytes = 64;

/** Truncates a string at its first NUL byte, as C would. */
export function truncateAtNul(text: string): string {
  const end = text.indexOf('\0');
  return end < 0 ? text : text.slice(0, end);
}

/** Builds an error reply from its line, truncated at the first NUL byte. */
export function errorOfLine(line: ByteString): ErrorReply {
  return ErrorReply.ofLine(truncateAtNul(line));
}

export class LuaValues {
  readonly #lua: LuaState;
  /** The RESP version that the script selected with `redis.setresp`. */
  protocol: 2 | 3 = 2;

  readonly #valuesMax: number;
  /** The size of the reply that is being converted. */
  #valueCount = 0;
  #replyBytes = 0;

  /** @param memoryBytes the script's memory limit */
  constructor(lua: LuaState, memoryBytes: number) {
    this.#lua = lua;
    this.#valuesMax = Math.floor(memoryBytes / valueBytes);
  }

  /** Pushes a reply as a Lua value. An error becomes a table with an `err` field. */
  push(L: number, value: RespValue): void {
    const { api } = this.#lua;
    if (value === null) this.#pushNull(L);
    else if (typeof value === 'number') api.lua_pushnumber(L, value);
    else if (typeof value === 'bigint') api.lua_pushnumber(L, Number(value));
    else if (typeof value === 'string') this.#lua.pushText(L, utf8ByteString(value));
    else if (typeof value === 'boolean') {
      if (this.protocol === 3) api.lua_pushboolean(L, value ? 1 : 0);
      else api.lua_pushnumber(L, value ? 1 : 0);
    } else if (value instanceof Uint8Array) this.#lua.pushBytes(L, value);
    else if (isArrayValue(value)) this.#pushList(L, value);
    else this.#pushObject(L, value);
  }

  #pushNull(L: number): void {
    if (this.protocol === 3) this.#lua.api.lua_pushnil(L);
    else this.#lua.api.lua_pushboolean(L, 0);
  }

  #pushList(L: number, items: readonly RespValue[]): void {
    const { api } = this.#lua;
    this.#lua.reserve(L, 4);
    api.lua_createtable(L, items.length, 0);
    for (let at = 0; at < items.length; at++) {
      this.push(L, items[at]!);
      api.lua_rawseti(L, -2, at + 1);
    }
  }

  #pushObject(
    L: number,
    value: Exclude<RespValue, null | number | bigint | boolean | string | Uint8Array | readonly RespValue[]>,
  ): void {
    const isResp3 = this.protocol === 3;
    switch (value.kind) {
      case 'simple':
        this.pushField(L, 'ok', () => this.push(L, value.text));
        return;
      case 'error':
        this.pushField(L, 'err', () => this.#lua.pushText(L, value.line));
        return;
      case 'double':
        if (isResp3) this.pushField(L, 'double', () => this.#lua.api.lua_pushnumber(L, value.value));
        else this.push(L, formatDouble(value.value));
        return;
      case 'map':
        if (isResp3) this.pushField(L, 'map', () => this.#pushPairs(L, value.pairs));
        else this.#pushList(L, flatten(value.pairs));
        return;
      case 'set':
        if (isResp3)
          this.pushField(L, 'set', () =>
            this.#pushPairs(
              L,
              value.items.map((item) => [item, true]),
            ),
          );
        else this.#pushList(L, value.items);
        return;
      case 'push':
        this.#pushList(L, value.items);
        return;
      case 'verbatim':
        if (!isResp3) this.push(L, value.bytes);
        else {
          const fields: [RespValue, RespValue][] = [
            ['format', value.format],
            ['string', value.bytes],
          ];
          this.pushField(L, 'verbatim_string', () => this.#pushPairs(L, fields));
        }
        return;
      case 'null-array':
        this.#pushNull(L);
        return;
      default:
        assertInCommand(false, 'a command in a script returns a single, unpacked reply');
    }
  }

  /** Pushes a table with one field, whose value is pushed by `push`. */
  pushField(L: number, name: string, push: () => void): void {
    const { api } = this.#lua;
    this.#lua.reserve(L, 4);
    api.lua_createtable(L, 0, 1);
    push();
    api.lua_setfield(L, -2, this.#lua.name(name));
  }

  #pushPairs(L: number, pairs: readonly (readonly [RespValue, RespValue])[]): void {
    const { api } = this.#lua;
    this.#lua.reserve(L, 5);
    api.lua_createtable(L, 0, pairs.length);
    for (const [key, value] of pairs) {
      this.push(L, key);
      this.push(L, value);
      api.lua_rawset(L, -3);
    }
  }

  /**
   * Pops the top of the stack and converts it to a reply.
   * @throws LuaError if it is nested too deeply
   * @throws CodedError if it is too large
   */
  popReply(L: number, depth = 0): RespValue {
    const { api, machine } = this.#lua;
    machine.spend(1);
    if (depth === 0) this.#valueCount = this.#replyBytes = 0;
    if (++this.#valueCount > this.#valuesMax) {
      const message = `Script killed: its reply has more than ${this.#valuesMax} values (limits.scriptMemoryBytes); nothing was written`;
      throw new CodedError('invalid', 'fail', message);
    }
    if (depth > depthMax || api.lua_checkstack(L, 5) === 0)
      throw new LuaError('reached lua stack limit', false);
    const type = api.lua_type(L, -1);
    let value: RespValue = null;
    if (type === STRING) value = this.#stringAtTop(L);
    else if (type === NUMBER) value = integerOf(api.lua_tonumber(L, -1));
    else if (type === BOOLEAN) {
      const isTrue = api.lua_toboolean(L, -1) !== 0;
      value = this.protocol === 3 ? isTrue : isTrue ? 1 : null;
    } else if (type === TABLE) value = this.#convertTable(L, depth + 1);
    this.#lua.pop(L);
    return value;
  }

  #stringAtTop(L: number): Uint8Array {
    const bytes = this.#lua.bytesAt(L, -1);
    this.#replyBytes += bytes.length;
    if (this.#replyBytes > SCRIPT_RESULT_BYTES_MAX) throw replyTooLongError(SCRIPT_RESULT_BYTES_MAX);
    return bytes;
  }

  #convertTable(L: number, depth: number): RespValue {
    const { api } = this.#lua;
    const error = this.#field(L, 'err', STRING);
    if (error !== undefined) return errorOfLine(byteString(error));
    const status = this.#field(L, 'ok', STRING);
    if (status !== undefined)
      return isOk(status) ? OK : new SimpleString(bytesOf(truncateAtNul(byteString(status))));
    this.#pushRaw(L, 'double');
    const isDouble = api.lua_type(L, -1) === NUMBER;
    const double = api.lua_tonumber(L, -1);
    this.#lua.pop(L);
    if (isDouble) return new DoubleReply(double);
    return this.#convertMapOrSet(L, depth) ?? this.#convertBigOrVerbatim(L) ?? this.#convertArray(L, depth);
  }

  #pushRaw(L: number, name: string): void {
    this.#lua.pushText(L, name);
    this.#lua.api.lua_rawget(L, -2);
  }

  #field(L: number, name: string, type: number): Uint8Array | undefined {
    this.#pushRaw(L, name);
    const isPresent = this.#lua.api.lua_type(L, -1) === type;
    const value = isPresent ? this.#stringAtTop(L) : undefined;
    this.#lua.pop(L);
    return value;
  }

  /** Converts a table with a `map` or `set` field. */
  #convertMapOrSet(L: number, depth: number): RespValue | undefined {
    const { api } = this.#lua;
    for (const name of ['map', 'set']) {
      this.#pushRaw(L, name);
      if (api.lua_type(L, -1) === TABLE) {
        const pairs: [RespValue, RespValue][] = [];
        api.lua_pushnil(L);
        while (api.lua_next(L, -2) !== 0) {
          const value = name === 'map' ? this.popReply(L, depth) : null;
          if (name === 'set') this.#lua.pop(L);
          // Convert a copy of the key, because `lua_next` needs the original.
          api.lua_pushvalue(L, -1);
          pairs.push([this.popReply(L, depth), value]);
        }
        this.#lua.pop(L);
        return name === 'map' ? new MapReply(pairs) : new SetReply(pairs.map(([key]) => key));
      }
      this.#lua.pop(L);
    }
    return undefined;
  }

  /** Converts a table with a `big_number` or `verbatim_string` field. */
  #convertBigOrVerbatim(L: number): RespValue | undefined {
    const digits = this.#field(L, 'big_number', STRING);
    if (digits !== undefined) {
      const text = utf8Text(digits);
      const value = /^[+-]?\d+$/.test(text) ? BigInt(text) : 0n;
      return fitsInteger64(value) ? text : value;
    }
    this.#pushRaw(L, 'verbatim_string');
    let reply: RespValue | undefined;
    if (this.#lua.api.lua_type(L, -1) === TABLE) {
      const text = this.#field(L, 'string', STRING);
      const format = this.#field(L, 'format', STRING);
      if (text !== undefined && format !== undefined) {
        reply = new VerbatimReply(text, utf8Text(format).padEnd(3).slice(0, 3));
      }
    }
    this.#lua.pop(L);
    return reply;
  }

  /** Converts the array part of a table, from index 1 to the first nil. */
  #convertArray(L: number, depth: number): readonly RespValue[] {
    const { api } = this.#lua;
    const items: RespValue[] = [];
    for (;;) {
      api.lua_rawgeti(L, -1, items.length + 1);
      if (api.lua_type(L, -1) === 0) break;
      items.push(this.popReply(L, depth));
    }
    this.#lua.pop(L);
    return items;
  }
}

/** Returns true for `OK`, the most common status, which has a shared reply object. */
function isOk(status: Uint8Array): boolean {
  return status.length === 2 && status[0] === 0x4f && status[1] === 0x4b;
}

/** Like `pairs.flat()`, which is much slower. */
function flatten(pairs: readonly (readonly [RespValue, RespValue])[]): readonly RespValue[] {
  const items: RespValue[] = [];
  for (const pair of pairs) items.push(pair[0], pair[1]);
  return items;
}

function integerOf(value: number): number | bigint {
  const truncated = Math.trunc(value);
  // Adding 0 turns -0 into 0.
  if (Number.isSafeInteger(truncated)) return truncated + 0;
  if (!Number.isFinite(truncated)) return integerMin;
  const exact = BigInt(truncated);
  return fitsInteger64(exact) ? exact : integerMin;
}
