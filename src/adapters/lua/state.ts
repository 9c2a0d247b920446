/**
 * A Lua state, with helpers for host functions written in TypeScript: passing bytes in and out, checking
 * arguments and raising errors.
 *
 * A host function receives the calling state `L` (each coroutine has its own), with its arguments on the
 * stack from index 1. It pushes its results and returns their number. A thrown `LuaError` becomes a Lua
 * error; any other exception terminates the script.
 */

import { type ByteString, byteString, bytesOf, writeText } from '../../base/bytes.ts';
import { copyBytes, Slab } from '../../base/slab.ts';
import { BOOLEAN, GLOBALS, type LuaExports, NUMBER, REGISTRY, STRING } from './exports.ts';
import { LuaMachine, LuaPanic } from './machine.ts';

/**
 * An error that the script can catch. It does not extend `Error`, because no JavaScript stack trace is
 * needed.
 */
export class LuaError {
  readonly message: ByteString;
  /** True to prefix the message with the position in the script. */
  readonly includesPosition: boolean;

  constructor(message: ByteString, includesPosition = true) {
    this.message = message;
    this.includesPosition = includesPosition;
  }
}

/** An invalid argument. Lua adds the function name and the call position to the message. */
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

/** Strings up to this length are passed through a preallocated buffer. */
const bufferBytes = 65_536;
/** Up to this length a loop is faster than a view and a call of `set`. */
const loopBytesMax = 48;

export class LuaState {
  readonly machine: LuaMachine;
  readonly api: LuaExports;
  /** The main state. */
  readonly main: number;
  readonly #buffer: number;
  readonly #bufferBytes: number = bufferBytes;
  /** Holds strings copied out of the machine: command arguments and replies. */
  readonly #slab: Slab = new Slab();
  readonly #lengthAt: number;
  /** The length of the string that was last located. */
  #length = 0;
  /** Registry reference to the original `string.format`. */
  readonly #format: number;
  /** Interned C strings by their text. Those created after the snapshot are dropped by `restore`. */
  #names: Map<string, number> = new Map();
  #namesAtSnapshot: Map<string, number> = new Map();

  /** @param bytesMax the memory limit */
  constructor(bytesMax: number) {
    this.machine = new LuaMachine(bytesMax);
    this.api = this.machine.exports;
    this.main = this.api.luaL_newstate();
    this.#buffer = this.api.malloc(this.#bufferBytes);
    this.#lengthAt = this.api.malloc(8);
    const { api, main } = this;
    for (const open of [api.luaopen_base, api.luaopen_string, api.luaopen_table, api.luaopen_math])
      open(main);
    api.lua_getfield(main, GLOBALS, this.name('string'));
    api.lua_getfield(main, -1, this.name('format'));
    this.#format = this.reference(main);
    api.lua_settop(main, 0);
  }

  /** See `LuaMachine.snapshot`. */
  snapshot(): void {
    this.#namesAtSnapshot = new Map(this.#names);
    this.machine.snapshot();
  }

  /** See `LuaMachine.restore`. */
  restore(): boolean {
    this.#names = new Map(this.#namesAtSnapshot);
    return this.machine.restore();
  }

  /** Returns a pointer to an interned, NUL-terminated copy of a short string. */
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

  /** Returns space in the machine's memory for a string on its way into Lua. Pass it to `#release` afterwards. */
  #spaceFor(length: number): number {
    return length <= this.#bufferBytes ? this.#buffer : this.#allocate(length);
  }

  #release(pointer: number): void {
    if (pointer !== this.#buffer) this.api.free(pointer);
  }

  pushBytes(L: number, bytes: Uint8Array): void {
    this.machine.allowTransfer(bytes.length);
    const pointer = this.#spaceFor(bytes.length);
    copyBytes(bytes, this.machine.bytes, pointer);
    this.api.lua_pushlstring(L, pointer, bytes.length);
    this.#release(pointer);
  }

  /** Pushes a byte string. */
  pushText(L: number, text: ByteString): void {
    const pointer = this.#spaceFor(text.length);
    writeText(this.machine.bytes, pointer, text);
    this.api.lua_pushlstring(L, pointer, text.length);
    this.#release(pointer);
  }

  /** Returns the pointer to the bytes of a string or number, and sets `#length`. */
  #locate(L: number, index: number): number {
    const pointer = this.api.lua_tolstring(L, index, this.#lengthAt);
    this.#length = this.machine.view.getUint32(this.#lengthAt, true);
    this.machine.spendBytes(this.#length);
    return pointer;
  }

  /**
   * Returns the bytes of a string or number as a view of the machine's memory, valid until Lua runs again.
   */
  viewAt(L: number, index: number): Uint8Array {
    const pointer = this.#locate(L, index);
    return this.machine.bytes.subarray(pointer, pointer + this.#length);
  }

  bytesAt(L: number, index: number): Uint8Array {
    const pointer = this.#locate(L, index);
    const length = this.#length;
    const { bytes } = this.machine;
    this.machine.allowTransfer(length);
    const copy = this.#slab.take(length);
    if (length > loopBytesMax) copy.set(bytes.subarray(pointer, pointer + length));
    else for (let i = 0; i < length; i++) copy[i] = bytes[pointer + i]!;
    return copy;
  }

  textAt(L: number, index: number): ByteString {
    const pointer = this.#locate(L, index);
    return byteString(this.machine.bytes, pointer, pointer + this.#length);
  }

  /** Reads a NUL-terminated C string. */
  cText(pointer: number): ByteString {
    const { bytes } = this.machine;
    return byteString(bytes, pointer, bytes.indexOf(0, pointer));
  }

  pop(L: number, count = 1): void {
    this.api.lua_settop(L, -count - 1);
  }

  /**
   * Registers a host function. The table entry is never freed, so call this only while building libraries.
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

  /** Registers and pushes a host function. The top `upvalues` values of the stack become its upvalues. */
  pushFunction(L: number, run: LuaFunction, upvalues = 0): void {
    this.api.lua_pushcclosure(L, this.pointerTo(run), upvalues);
  }

  #fail(L: number, error: unknown): number {
    const { api } = this;
    if (error instanceof LuaArgumentError) {
      return api.luaL_argerror(L, error.argument, this.name(error.message));
    }
    if (!(error instanceof LuaError)) throw error;
    if (error.includesPosition) api.luaL_where(L, 1);
    this.pushText(L, error.message);
    if (error.includesPosition) this.concat(L);
    return api.lua_error(L);
  }

  /** Concatenates the two strings on top of the stack. */
  concat(L: number): void {
    const text = this.textAt(L, -2) + this.textAt(L, -1);
    this.pop(L, 2);
    this.pushText(L, text);
  }

  /** Pushes a table of host functions. */
  pushTable(functions: Readonly<Record<string, LuaFunction>>): void {
    this.api.lua_createtable(this.main, 0, 16);
    this.setFunctions(this.main, functions);
  }

  /** Sets strings as fields of the table on top of the stack. */
  setTexts(L: number, texts: Readonly<Record<string, ByteString>>): void {
    for (const [name, text] of Object.entries(texts)) {
      this.pushText(L, text);
      this.api.lua_setfield(L, -2, this.name(name));
    }
  }

  /** Sets host functions as fields of the table on top of the stack. */
  setFunctions(L: number, functions: Readonly<Record<string, LuaFunction>>): void {
    for (const [name, run] of Object.entries(functions)) {
      this.pushFunction(L, run);
      this.api.lua_setfield(L, -2, this.name(name));
    }
  }

  /**
   * Formats a number as `%.<precision>g`. It calls the C library's `printf`, so that the digits match
   * exactly.
   */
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

  /** Ensures `count` free stack slots, or raises a Lua error. */
  reserve(L: number, count: number): void {
    if (this.api.lua_checkstack(L, count) === 0) throw new LuaError('stack overflow');
  }

  /** Compiles source code, and pushes the function or the error message. Returns true on success. */
  load(L: number, source: Uint8Array, name: ByteString): boolean {
    // Bytecode starts with ESC and could escape the sandbox. Prepending a space makes Lua parse it as source,
    // which fails.
    const text = source[0] === 0x1b ? bytesOf(` ${byteString(source)}`) : source;
    const pointer = this.#allocate(name.length + 1);
    const { bytes } = this.machine;
    for (let i = 0; i < name.length; i++) bytes[pointer + i] = name.charCodeAt(i);
    bytes[pointer + name.length] = 0;
    const at = this.#spaceFor(text.length);
    this.machine.bytes.set(text, at);
    const status = this.api.luaL_loadbuffer(L, at, text.length, pointer);
    this.#release(at);
    this.api.free(pointer);
    return status === 0;
  }

  // Argument checks, equivalent to Lua's `luaL_check*` functions.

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

  /** Returns an argument as a C `int`, keeping the low 32 bits of larger values. */
  checkInteger(L: number, argument: number): number {
    return this.checkNumber(L, argument) | 0;
  }

  /** Returns an argument as a 64-bit integer. An out-of-range value becomes the minimum. */
  checkLong(L: number, argument: number): number {
    const value = Math.trunc(this.checkNumber(L, argument));
    return Math.abs(value) < 2 ** 63 ? value : -(2 ** 63);
  }

  wrongType(L: number, argument: number, expected: string): LuaArgumentError {
    return new LuaArgumentError(argument, `${expected} expected, got ${this.typeName(L, argument)}`);
  }

  /** Returns a human-readable form of a value. */
  describe(L: number, index: number): ByteString {
    const type = this.api.lua_type(L, index);
    if (type === STRING || type === NUMBER) return this.textAt(L, index);
    return type === BOOLEAN ? String(this.api.lua_toboolean(L, index) !== 0) : this.typeName(L, index);
  }

  typeName(L: number, index: number): string {
    return typeNames[this.api.lua_type(L, index)] ?? 'no value';
  }

  /** Pops the top of the stack into the registry and returns its reference. */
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
