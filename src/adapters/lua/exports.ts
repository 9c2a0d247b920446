/**
 * Types for the exports of the compiled interpreter: the parts of the Lua 5.1 C API in use
 * (https://www.lua.org/manual/5.1/manual.html#3), and the Emscripten runtime. A pointer, including a
 * `const char *`, is an offset into WebAssembly memory. `L` points to a Lua state.
 */

import type { WasmGlobal, WasmMemory, WasmTable } from './webassembly.ts';

/** Pseudo-indices. */
export const REGISTRY: number = -10_000;
export const GLOBALS: number = -10_002;
/** Pseudo-index of the first upvalue of the running function. */
export const UPVALUE: number = -10_003;

/** `LUA_MULTRET`: a call returns all its results. */
export const MULTIPLE: number = -1;

/** Results of `lua_type`. */
export const NIL = 0;
export const BOOLEAN = 1;
export const LIGHT_USERDATA = 2;
export const NUMBER = 3;
export const STRING = 4;
export const TABLE = 5;
export const FUNCTION = 6;

export interface LuaExports {
  readonly memory: WasmMemory;
  readonly fuel: WasmGlobal;
  readonly __indirect_function_table: WasmTable;
  __wasm_call_ctors(): void;
  malloc(bytes: number): number;
  free(pointer: number): void;
  setThrew(threw: number, value: number): void;
  emscripten_stack_get_current(): number;
  _emscripten_stack_restore(pointer: number): void;
  /** The C stack grows down from its base to its end. The heap starts at the base. */
  emscripten_stack_get_base(): number;
  emscripten_stack_get_end(): number;

  luaL_newstate(): number;
  luaopen_base(L: number): number;
  luaopen_string(L: number): number;
  luaopen_table(L: number): number;
  luaopen_math(L: number): number;
  /** Returns 0 and pushes the compiled function, or returns an error code and pushes the message. */
  luaL_loadbuffer(L: number, bytes: number, length: number, name: number): number;
  /** Pushes the source position of the function at that call level, such as `user_script:5:`. */
  luaL_where(L: number, level: number): void;
  luaL_ref(L: number, table: number): number;
  luaL_unref(L: number, table: number, reference: number): void;
  luaL_argerror(L: number, argument: number, message: number): number;

  lua_gettop(L: number): number;
  lua_settop(L: number, index: number): void;
  lua_insert(L: number, index: number): void;
  lua_replace(L: number, index: number): void;
  lua_pushvalue(L: number, index: number): void;
  lua_checkstack(L: number, count: number): number;

  lua_type(L: number, index: number): number;
  lua_isnumber(L: number, index: number): number;
  lua_isstring(L: number, index: number): number;
  lua_toboolean(L: number, index: number): number;
  lua_tonumber(L: number, index: number): number;
  /** Converts a number on the stack to a string in place. Writes the length to `length` unless that is 0. */
  lua_tolstring(L: number, index: number, length: number): number;
  lua_topointer(L: number, index: number): number;
  lua_tocfunction(L: number, index: number): number;

  lua_pushnil(L: number): void;
  lua_pushboolean(L: number, value: number): void;
  lua_pushnumber(L: number, value: number): void;
  lua_pushlstring(L: number, bytes: number, length: number): void;
  lua_pushlightuserdata(L: number, pointer: number): void;
  lua_pushcclosure(L: number, pointer: number, upvalues: number): void;

  lua_createtable(L: number, items: number, fields: number): void;
  lua_getfield(L: number, index: number, name: number): void;
  lua_setfield(L: number, index: number, name: number): void;
  lua_rawget(L: number, index: number): void;
  lua_rawset(L: number, index: number): void;
  lua_rawgeti(L: number, index: number, at: number): void;
  lua_rawseti(L: number, index: number, at: number): void;
  lua_objlen(L: number, index: number): number;
  lua_next(L: number, index: number): number;
  lua_getmetatable(L: number, index: number): number;
  lua_setmetatable(L: number, index: number): number;
  lua_getupvalue(L: number, index: number, upvalue: number): number;

  lua_call(L: number, args: number, results: number): void;
  lua_pcall(L: number, args: number, results: number, handler: number): number;
  /** Does not return. */
  lua_error(L: number): number;
  lua_getstack(L: number, level: number, debug: number): number;
  lua_getinfo(L: number, what: number, debug: number): number;
  lua_gc(L: number, what: number, data: number): number;
}
