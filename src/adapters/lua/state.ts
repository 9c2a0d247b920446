/**
 * A Lua state in a machine, with what functions written in TypeScript need: bytes in and out of it, and errors.
 *
 * Such a function gets the state it is called in (`L`: coroutines have their own) with its arguments on the stack from 1 on,
 * pushes its results and returns how many. It fails by throwing a `LuaError`, which becomes an error of Lua's own. Any other
 * exception ends the script.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { Slab } from '../../base/slab.ts';
import { BOOLEAN, GLOBALS, type LuaExports, NUMBER, REGISTRY, STRING } from './exports.ts';
import { LuaMachine, LuaPanic } from './machine.ts';

/** An error that the script may catch. Not an `Error`: nobody looks at where it was thrown. */
export class LuaError {
  readonly message: ByteString;
  /** Lua puts before the message where in the script it happened. */
  readonly isPlaced: boolean;

  constructor(message: ByteString, isPlaced = true) {
    this.message = message;
    this.isPlaced = isPlaced;
  }
}

/** An argument that is not what it should be: Lua names the function and where it was called. */
export class LuaArgumentError {
  readonly argument: number;
  readonly message: string;

  constructor(argument: number, message: string) {
    this.argument = argument;
    this.message = message;
  }
}

export type LuaFunction = (L: number) => number;

const typeNames = [
  'nil',
  'boolean',
  'userdata',
  'number',
  'string',
  'table',
  'function',
  'userdata',
  'thread',
];

/** Strings up to this length, bytes, pass through a buffer that is always there. */
const bufferBytes = 65_536;
/** Up to here a loop is quicker than the call to `set`. */
const loopBytesMax = 32;

export class LuaState {
  readonly machine: LuaMachine;
  readonly api: LuaExports;
  /** The main state. */
  readonly main: number;
  readonly #buffer: number;
  /** For strings that leave the machine: arguments of commands, and replies. */
  readonly #slab: Slab = new Slab();
  readonly #lengthAt: number;
  /** `string.format`. */
  readonly #format: number;
  /** Names as C has them, by their text: they stay for as long as the machine is not restored. */
  #names: Map<string, number> = new Map();
  #namesKept: Map<string, number> = new Map();

  /** @param bytesMax memory that it may use */
  constructor(bytesMax: number) {
    this.machine = new LuaMachine(bytesMax);
    this.api = this.machine.exports;
    this.main = this.api.luaL_newstate();
    this.#buffer = this.api.malloc(bufferBytes);
    this.#lengthAt = this.api.malloc(8);
    const { api, main } = this;
    for (const open of [api.luaopen_base, api.luaopen_string, api.luaopen_table, api.luaopen_math])
      open(main);
    api.lua_getfield(main, GLOBALS, this.name('string'));
    api.lua_getfield(main, -1, this.name('format'));
    this.#format = this.reference(main);
    api.lua_settop(main, 0);
  }

  /** See `LuaMachine.keep`. */
  keep(): void {
    this.#namesKept = new Map(this.#names);
    this.machine.keep();
  }

  /** See `LuaMachine.restore`. */
  restore(): boolean {
    this.#names = new Map(this.#namesKept);
    return this.machine.restore();
  }

  /** A pointer to a short text of ours, ended by a zero byte. */
  name(text: string): number {
    const known = this.#names.get(text);
    if (known !== undefined) return known;
    const pointer = this.#allocate(text.length + 1);
    const { bytes } = this.machine;
    for (let i = 0; i < text.length; i++) bytes[pointer + i] = text.charCodeAt(i);
    bytes[pointer + text.length] = 0;
    this.#names.set(text, pointer);
    return pointer;
  }

  #allocate(count: number): number {
    const pointer = this.api.malloc(count);
    if (pointer === 0) throw new LuaPanic('no memory');
    return pointer;
  }

  /** Gives bytes to C for as long as `use` runs. */
  withBytes<T>(bytes: Uint8Array, use: (pointer: number) => T): T {
    const { length } = bytes;
    const isShort = length <= bufferBytes;
    const pointer = isShort ? this.#buffer : this.#allocate(length);
    const memory = this.machine.bytes;
    if (length > loopBytesMax) memory.set(bytes, pointer);
    else for (let i = 0; i < length; i++) memory[pointer + i] = bytes[i]!;
    const result = use(pointer);
    if (!isShort) this.api.free(pointer);
    return result;
  }

  pushBytes(L: number, bytes: Uint8Array): void {
    this.withBytes(bytes, (pointer) => this.api.lua_pushlstring(L, pointer, bytes.length));
  }

  /** Pushes a string of which each char is one byte. */
  pushText(L: number, text: ByteString): void {
    const { length } = text;
    const isShort = length <= bufferBytes;
    const pointer = isShort ? this.#buffer : this.#allocate(length);
    const { bytes } = this.machine;
    for (let i = 0; i < length; i++) bytes[pointer + i] = text.charCodeAt(i);
    this.api.lua_pushlstring(L, pointer, length);
    if (!isShort) this.api.free(pointer);
  }

  /** The bytes of a string or number, in the memory of the machine: good until Lua runs again. */
  viewAt(L: number, index: number): Uint8Array {
    const pointer = this.api.lua_tolstring(L, index, this.#lengthAt);
    const { bytes, view } = this.machine;
    const length = view.getUint32(this.#lengthAt, true);
    this.machine.spendBytes(length);
    return bytes.subarray(pointer, pointer + length);
  }

  bytesAt(L: number, index: number): Uint8Array {
    return this.#slab.copy(this.viewAt(L, index));
  }

  textAt(L: number, index: number): ByteString {
    return byteString(this.viewAt(L, index));
  }

  /** A string that C ended by a zero byte. */
  cText(pointer: number): ByteString {
    const { bytes } = this.machine;
    return byteString(bytes, pointer, bytes.indexOf(0, pointer));
  }

  pop(L: number, count = 1): void {
    this.api.lua_settop(L, -count - 1);
  }

  /**
   * Makes a function of ours one that Lua can call, for as long as the machine lives: only while libraries are built.
   * @returns a pointer for `lua_pushcclosure`
   */
  pointerTo(run: LuaFunction): number {
    return this.machine.pointerTo((L) => {
      try {
        return run(L);
      } catch (error) {
        return this.#fail(L, error);
      }
    });
  }

  /** Pushes such a function. The first `upvalues` on the stack go with it. */
  pushFunction(L: number, run: LuaFunction, upvalues = 0): void {
    this.api.lua_pushcclosure(L, this.pointerTo(run), upvalues);
  }

  #fail(L: number, error: unknown): number {
    const { api } = this;
    if (error instanceof LuaArgumentError) {
      return api.luaL_argerror(L, error.argument, this.name(error.message));
    }
    if (!(error instanceof LuaError)) throw error;
    if (error.isPlaced) api.luaL_where(L, 1);
    this.pushText(L, error.message);
    if (error.isPlaced) this.concat(L);
    return api.lua_error(L);
  }

  /** Makes one string of the two on top. */
  concat(L: number): void {
    const text = this.textAt(L, -2) + this.textAt(L, -1);
    this.pop(L, 2);
    this.pushText(L, text);
  }

  /** Pushes a table of functions. */
  pushTable(functions: Readonly<Record<string, LuaFunction>>): void {
    this.api.lua_createtable(this.main, 0, 16);
    this.setFunctions(this.main, functions);
  }

  /** Puts functions into the table on top of the stack. */
  setFunctions(L: number, functions: Readonly<Record<string, LuaFunction>>): void {
    for (const [name, run] of Object.entries(functions)) {
      this.pushFunction(L, run);
      this.api.lua_setfield(L, -2, this.name(name));
    }
  }

  /** A number as `printf` of C writes it with `%.<precision>g`: it is asked, so that every digit is the same. */
  formatNumber(L: number, value: number, precision: number): ByteString {
    if (Number.isSafeInteger(value) && Math.abs(value) < 1e14 && !Object.is(value, -0)) return String(value);
    const { api } = this;
    this.pushReference(L, this.#format);
    this.pushText(L, `%.${precision}g`);
    api.lua_pushnumber(L, value);
    api.lua_call(L, 2, 1);
    const text = this.textAt(L, -1);
    this.pop(L);
    return text;
  }

  /** Room on the stack, or an error of Lua. */
  reserve(L: number, count: number): void {
    if (this.api.lua_checkstack(L, count) === 0) throw new LuaError('stack overflow');
  }

  /** Compiles source code and pushes the function, or the message. @returns whether it is a function */
  load(L: number, source: Uint8Array, name: ByteString): boolean {
    // Code that was compiled before begins with ESC, and could do anything: a space makes it source code, which it is not.
    const text = source[0] === 0x1b ? bytesOf(` ${byteString(source)}`) : source;
    const pointer = this.#allocate(name.length + 1);
    const { bytes } = this.machine;
    for (let i = 0; i < name.length; i++) bytes[pointer + i] = name.charCodeAt(i);
    bytes[pointer + name.length] = 0;
    const status = this.withBytes(text, (at) => this.api.luaL_loadbuffer(L, at, text.length, pointer));
    this.api.free(pointer);
    return status === 0;
  }

  // Arguments, checked as the functions of Lua's own library check theirs.

  checkBytes(L: number, argument: number): Uint8Array {
    const type = this.api.lua_type(L, argument);
    if (type !== STRING && type !== NUMBER) throw this.wrongType(L, argument, 'string');
    return this.viewAt(L, argument);
  }

  checkNumber(L: number, argument: number): number {
    const value = this.api.lua_tonumber(L, argument);
    if (value === 0 && this.api.lua_isnumber(L, argument) === 0) throw this.wrongType(L, argument, 'number');
    return value;
  }

  /** A whole number as C takes it for an `int`: of greater ones the lower 32 bits. */
  checkInteger(L: number, argument: number): number {
    return this.checkNumber(L, argument) | 0;
  }

  /** The same for 64 bits; what does not fit is the least there is. */
  checkLong(L: number, argument: number): number {
    const value = Math.trunc(this.checkNumber(L, argument));
    return Math.abs(value) < 2 ** 63 ? value : -(2 ** 63);
  }

  wrongType(L: number, argument: number, wanted: string): LuaArgumentError {
    return new LuaArgumentError(argument, `${wanted} expected, got ${this.typeName(L, argument)}`);
  }

  /** A value for a person to read. */
  describe(L: number, index: number): ByteString {
    const type = this.api.lua_type(L, index);
    if (type === STRING || type === NUMBER) return this.textAt(L, index);
    return type === BOOLEAN ? String(this.api.lua_toboolean(L, index) !== 0) : this.typeName(L, index);
  }

  typeName(L: number, index: number): string {
    return typeNames[this.api.lua_type(L, index)] ?? 'no value';
  }

  /** Keeps the value on top of the stack, and takes it off. */
  reference(L: number): number {
    return this.api.luaL_ref(L, REGISTRY);
  }

  pushReference(L: number, reference: number): void {
    this.api.lua_rawgeti(L, REGISTRY, reference);
  }

  unreference(reference: number): void {
    this.api.luaL_unref(this.main, REGISTRY, reference);
  }
}
