/**
 * The C API of Lua 5.1 (https://www.lua.org/manual/5.1/manual.html#3) as far as it is used, and what belongs to its
 * compiled form. A pointer is a place in memory, `L` the pointer to a Lua state. A `const char *` is a pointer to bytes.
 */

import type { WasmGlobal, WasmMemory, WasmTable } from './webassembly.ts';

/** Indices that name no place of the stack. */
export const REGISTRY: number = -10_000;
export const GLOBALS: number = -10_002;
/** The first value that a function was made with. */
export const UPVALUE: number = -10_003;

/** All results of a call are wanted. */
export const MULTIPLE: number = -1;

/** What `lua_type` answers. */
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
  stackSave(): number;
  stackRestore(pointer: number): void;
  /** The stack of C grows down from its base to its end; the heap begins at the base. */
  emscripten_stack_get_base(): number;
  emscripten_stack_get_end(): number;

  luaL_newstate(): number;
  luaopen_base(L: number): number;
  luaopen_string(L: number): number;
  luaopen_table(L: number): number;
  luaopen_math(L: number): number;
  /** 0: the function is on the stack; else the error. */
  luaL_loadbuffer(L: number, bytes: number, length: number, name: number): number;
  /** Pushes where the function at that level of calls is: `user_script:5:`. */
  luaL_where(L: number, level: number): void;
  luaL_checkstack(L: number, count: number, message: number): void;
  luaL_ref(L: number, table: number): number;
  luaL_unref(L: number, table: number, reference: number): void;
  luaL_argerror(L: number, argument: number, message: number): number;

  lua_gettop(L: number): number;
  lua_settop(L: number, index: number): void;
  lua_insert(L: number, index: number): void;
  lua_remove(L: number, index: number): void;
  lua_replace(L: number, index: number): void;
  lua_pushvalue(L: number, index: number): void;
  lua_checkstack(L: number, count: number): number;

  lua_type(L: number, index: number): number;
  lua_isnumber(L: number, index: number): number;
  lua_isstring(L: number, index: number): number;
  lua_rawequal(L: number, a: number, b: number): number;
  lua_toboolean(L: number, index: number): number;
  lua_tonumber(L: number, index: number): number;
  /** Makes a number on the stack a string. The length is written to where `length` points, if that is not 0. */
  lua_tolstring(L: number, index: number, length: number): number;
  lua_topointer(L: number, index: number): number;
  lua_tocfunction(L: number, index: number): number;
  lua_objlen(L: number, index: number): number;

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
