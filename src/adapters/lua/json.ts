/**
 * The `cjson` library of scripts (https://kyne.au/~mark/software/lua-cjson-manual.html).
 *
 * Settings such as `encode_max_depth` last only until the script ends. In Redis they persist for later
 * scripts.
 */

import { type ByteWriter, transientWriter } from '../../base/bytes.ts';
import { BOOLEAN, LIGHT_USERDATA, NIL, NUMBER, STRING, TABLE, UPVALUE } from './exports.ts';
import { ARRAY_MARK, JsonDecoder } from './json-decoder.ts';
import { LuaArgumentError, LuaError, type LuaFunction, type LuaState } from './state.ts';

interface Options {
  /** Whether an excessively sparse array is encoded as an object instead of raising an error. */
  sparseConvert: boolean;
  sparseRatio: number;
  sparseSafe: number;
  encodeDepthMax: number;
  decodeDepthMax: number;
  precision: number;
  keepsBuffer: boolean;
  encodesInvalid: boolean | 'null';
  takesInvalidNumbers: boolean;
  marksArrays: boolean;
}

const integerMax = 0x7fffffff;

const defaultOptions: Options = {
  sparseConvert: false,
  sparseRatio: 2,
  sparseSafe: 10,
  encodeDepthMax: 1000,
  decodeDepthMax: 1000,
  precision: 14,
  keepsBuffer: true,
  encodesInvalid: false,
  takesInvalidNumbers: true,
  marksArrays: false,
};

/** The escape sequence for each byte in a string, or undefined if it needs none. */
const escaped: readonly (string | undefined)[] = Array.from({ length: 256 }, (_, code) => {
  const known = { 8: '\\b', 9: '\\t', 10: '\\n', 12: '\\f', 13: '\\r', 34: '\\"', 47: '\\/', 92: '\\\\' }[
    code
  ];
  if (known !== undefined || (code >= 0x20 && code !== 0x7f)) return known;
  return `\\u${code.toString(16).padStart(4, '0')}`;
});

class JsonEncoder {
  readonly #lua: LuaState;
  readonly #L: number;
  readonly #options: Options;
  readonly out: ByteWriter = transientWriter(256);

  constructor(lua: LuaState, L: number, options: Options) {
    this.#lua = lua;
    this.#L = L;
    this.#options = options;
  }

  /** Encodes the value on top of the stack without popping it. */
  write(depth: number): void {
    const { api, machine } = this.#lua;
    const L = this.#L;
    machine.spend(1);
    const type = api.lua_type(L, -1);
    if (type === STRING) this.#string();
    else if (type === NUMBER) this.#number(api.lua_tonumber(L, -1));
    else if (type === BOOLEAN) this.out.rawText(api.lua_toboolean(L, -1) === 0 ? 'false' : 'true');
    else if (type === TABLE) this.#table(depth + 1);
    else if (type === NIL || (type === LIGHT_USERDATA && api.lua_topointer(L, -1) === 0))
      this.out.rawText('null');
    else throw this.#encodeError('type not supported');
  }

  #encodeError(reason: string): LuaError {
    return new LuaError(`Cannot serialise ${this.#lua.typeName(this.#L, -1)}: ${reason}`);
  }

  #string(): void {
    const { out } = this;
    const bytes = this.#lua.viewAt(this.#L, -1);
    this.#lua.machine.spend(bytes.length >> 4);
    out.reserve(bytes.length + 2);
    out.u8(0x22);
    for (let at = 0; at < bytes.length; at++) {
      const text = escaped[bytes[at]!];
      if (text === undefined) out.u8(bytes[at]!);
      else out.rawText(text);
    }
    out.u8(0x22);
  }

  #number(value: number): void {
    const { encodesInvalid, precision } = this.#options;
    if (!Number.isFinite(value)) {
      if (encodesInvalid === false) throw this.#encodeError('must not be NaN or Inf');
      if (encodesInvalid === 'null') {
        this.out.rawText('null');
        return;
      }
    }
    this.out.rawText(this.#lua.formatNumber(this.#L, value, precision));
  }

  #table(depth: number): void {
    const { api } = this.#lua;
    const L = this.#L;
    if (depth > this.#options.encodeDepthMax) {
      throw new LuaError(`Cannot serialise, excessive nesting (${depth})`);
    }
    // Stack space for this table and for `formatNumber`.
    this.#lua.reserve(L, 8);
    const isMarked = this.#isMarkedArray();
    const length = isMarked ? api.lua_objlen(L, -1) : this.#listLength();
    if (length === 0 && !isMarked) {
      this.#object(depth);
      return;
    }
    this.out.u8(0x5b);
    for (let index = 1; index <= length; index++) {
      if (index > 1) this.out.u8(0x2c);
      api.lua_rawgeti(L, -1, index);
      this.write(depth);
      this.#lua.pop(L);
    }
    this.out.u8(0x5d);
  }

  #isMarkedArray(): boolean {
    const { api } = this.#lua;
    const L = this.#L;
    if (api.lua_getmetatable(L, -1) === 0) return false;
    this.#lua.pushText(L, ARRAY_MARK);
    api.lua_rawget(L, -2);
    const isMarked = api.lua_toboolean(L, -1) !== 0;
    this.#lua.pop(L, 2);
    return isMarked;
  }

  /**
   * Returns the largest key of a table whose keys are all positive integers, or 0 if the table must be
   * encoded as an object.
   */
  #listLength(): number {
    const { api, machine } = this.#lua;
    const L = this.#L;
    let largestKey = 0;
    let count = 0;
    api.lua_pushnil(L);
    while (api.lua_next(L, -2) !== 0) {
      machine.spend(1);
      this.#lua.pop(L);
      const key = api.lua_type(L, -1) === NUMBER ? api.lua_tonumber(L, -1) : 0;
      if (key < 1 || !Number.isInteger(key)) {
        this.#lua.pop(L);
        return 0;
      }
      largestKey = Math.max(largestKey, key);
      count++;
    }
    const { sparseConvert, sparseRatio, sparseSafe } = this.#options;
    const isSparse = sparseRatio > 0 && largestKey > count * sparseRatio && largestKey > sparseSafe;
    if (isSparse && !sparseConvert) throw this.#encodeError('excessively sparse array');
    return isSparse ? 0 : largestKey;
  }

  #object(depth: number): void {
    const { api } = this.#lua;
    const L = this.#L;
    this.out.u8(0x7b);
    let isFirst = true;
    api.lua_pushnil(L);
    while (api.lua_next(L, -2) !== 0) {
      if (!isFirst) this.out.u8(0x2c);
      isFirst = false;
      api.lua_pushvalue(L, -2);
      const type = api.lua_type(L, -1);
      if (type === STRING) this.#string();
      else if (type === NUMBER) {
        this.out.u8(0x22);
        this.#number(api.lua_tonumber(L, -1));
        this.out.u8(0x22);
      } else throw this.#encodeError('table key must be a number or string');
      this.#lua.pop(L);
      this.out.u8(0x3a);
      this.write(depth);
      this.#lua.pop(L);
    }
    this.out.u8(0x7d);
  }
}

export class LuaJson {
  readonly #lua: LuaState;
  /** The options of the global `cjson`, then those of each `cjson.new()` in the running script. */
  #options: Options[] = [{ ...defaultOptions }];
  readonly #pointers: readonly (readonly [string, number])[];

  constructor(lua: LuaState) {
    this.#lua = lua;
    const functions = { ...this.#coding(), ...this.#settings() };
    this.#pointers = Object.entries(functions).map(([name, run]) => [name, lua.pointerTo(run)]);
  }

  /** Discards the settings of earlier scripts. */
  reset(): void {
    this.#options = [{ ...defaultOptions }];
  }

  /** Pushes the library table. */
  push(): void {
    this.#push(this.#lua.main, 0);
  }

  /** Pushes a library table whose functions use the options at the given index. */
  #push(L: number, options: number): void {
    const { api } = this.#lua;
    this.#lua.reserve(L, 4);
    api.lua_createtable(L, 0, 16);
    for (const [name, pointer] of this.#pointers) {
      api.lua_pushnumber(L, options);
      api.lua_pushcclosure(L, pointer, 1);
      api.lua_setfield(L, -2, this.#lua.name(name));
    }
    this.#lua.setTexts(L, { _NAME: 'cjson', _VERSION: '2.1.0' });
    api.lua_pushlightuserdata(L, 0);
    api.lua_setfield(L, -2, this.#lua.name('null'));
  }

  /** Returns the options of the running function, whose upvalue is their index. */
  #optionsOf(L: number): Options {
    return this.#options[this.#lua.api.lua_tonumber(L, UPVALUE)]!;
  }

  #coding(): Readonly<Record<string, LuaFunction>> {
    const lua = this.#lua;
    const { api } = lua;
    const checkOne = (L: number): void => {
      if (api.lua_gettop(L) !== 1) throw new LuaArgumentError(1, 'expected 1 argument');
    };
    return {
      encode: (L) => {
        checkOne(L);
        const encoder = new JsonEncoder(lua, L, this.#optionsOf(L));
        encoder.write(0);
        lua.pushBytes(L, encoder.out.view());
        return 1;
      },
      decode: (L) => {
        checkOne(L);
        new JsonDecoder(lua, L, this.#optionsOf(L)).decode();
        return 1;
      },
      new: (L) => {
        this.#push(L, this.#options.push({ ...defaultOptions }) - 1);
        return 1;
      },
    };
  }

  #settings(): Readonly<Record<string, LuaFunction>> {
    const { api } = this.#lua;
    const pushResult = (L: number, value: boolean | number | string): number => {
      if (typeof value === 'number') api.lua_pushnumber(L, value);
      else if (typeof value === 'boolean') api.lua_pushboolean(L, value ? 1 : 0);
      else this.#lua.pushText(L, value);
      return 1;
    };
    const number = (name: 'encodeDepthMax' | 'decodeDepthMax' | 'precision', max: number): LuaFunction => {
      return (L) => {
        const options = this.#optionsToSet(L, 1);
        options[name] = this.#integer(L, 1, 1, max) ?? options[name];
        return pushResult(L, options[name]);
      };
    };
    const choice = (name: 'keepsBuffer' | 'takesInvalidNumbers' | 'marksArrays'): LuaFunction => {
      return (L) => {
        const options = this.#optionsToSet(L, 1);
        options[name] = (this.#choice(L, 1, false) ?? options[name]) === true;
        return pushResult(L, options[name]);
      };
    };
    return {
      encode_max_depth: number('encodeDepthMax', integerMax),
      decode_max_depth: number('decodeDepthMax', integerMax),
      encode_number_precision: number('precision', 14),
      encode_keep_buffer: choice('keepsBuffer'),
      decode_invalid_numbers: choice('takesInvalidNumbers'),
      decode_array_with_array_mt: choice('marksArrays'),
      encode_invalid_numbers: (L) => {
        const options = this.#optionsToSet(L, 1);
        options.encodesInvalid = this.#choice(L, 1, true) ?? options.encodesInvalid;
        return pushResult(L, options.encodesInvalid);
      },
      encode_sparse_array: (L) => {
        const options = this.#optionsToSet(L, 3);
        options.sparseConvert = (this.#choice(L, 1, false) ?? options.sparseConvert) === true;
        options.sparseRatio = this.#integer(L, 2, 0, integerMax) ?? options.sparseRatio;
        options.sparseSafe = this.#integer(L, 3, 0, integerMax) ?? options.sparseSafe;
        pushResult(L, options.sparseConvert);
        pushResult(L, options.sparseRatio);
        return pushResult(L, options.sparseSafe) + 2;
      },
    };
  }

  /**
   * Checks the argument count of a setter and returns its options.
   * @param max the maximum number of arguments
   */
  #optionsToSet(L: number, max: number): Options {
    if (this.#lua.api.lua_gettop(L) <= max) return this.#optionsOf(L);
    throw new LuaArgumentError(max + 1, 'found too many arguments');
  }

  #integer(L: number, argument: number, min: number, max: number): number | undefined {
    if (this.#lua.api.lua_type(L, argument) <= NIL) return undefined;
    const value = this.#lua.checkInteger(L, argument);
    if (value >= min && value <= max) return value;
    throw new LuaArgumentError(argument, `expected integer between ${min} and ${max}`);
  }

  #choice(L: number, argument: number, takesNull: boolean): boolean | 'null' | undefined {
    const { api } = this.#lua;
    const type = api.lua_type(L, argument);
    if (type <= NIL) return undefined;
    if (type === BOOLEAN) return api.lua_toboolean(L, argument) !== 0;
    const word = this.#lua.checkBytes(L, argument);
    const text = String.fromCharCode(...word.subarray(0, 100));
    if (text === 'on' || text === 'off') return text === 'on';
    if (text === 'null' && takesNull) return text;
    throw new LuaArgumentError(argument, `invalid option '${text}'`);
  }
}
