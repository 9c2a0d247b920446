/**
 * Function libraries: implements `redis.register_function` during FUNCTION LOAD, with the validation order
 * and error messages of Redis.
 *
 * https://redis.io/docs/latest/develop/interact/programmability/functions-intro/
 */

import type { ByteString } from '../../base/bytes.ts';
import { type LibraryFunction, SCRIPT_FLAGS } from '../../ports/scripts.ts';
import { FUNCTION, NIL, TABLE } from './exports.ts';
import { LuaError, type LuaState } from './state.ts';

const invalidNameMessage =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one character long';

/** A registered function and the Lua registry reference to its callback. */
export interface RegisteredFunction extends LibraryFunction {
  readonly reference: number;
}

function fail(message: string): never {
  throw new LuaError(message, false);
}

export class LuaLibrary {
  readonly #lua: LuaState;
  /** The functions registered by the library being loaded. */
  readonly functions: Map<string, RegisteredFunction> = new Map();

  constructor(lua: LuaState) {
    this.#lua = lua;
  }

  /** Implements `redis.register_function(name, callback)` and its form with a table of named arguments. */
  register(L: number): number {
    const count = this.#lua.api.lua_gettop(L);
    if (count < 1 || count > 2) fail('wrong number of arguments to redis.register_function');
    const registered = count === 1 ? this.#named(L) : this.#positional(L);
    const { name } = registered;
    if (!/^\w+$/.test(name)) fail(invalidNameMessage);
    if (this.functions.has(name)) fail('Function already exists in the library');
    this.functions.set(name, registered);
    return 0;
  }

  #string(L: number, index: number): ByteString | undefined {
    return this.#lua.api.lua_isstring(L, index) === 0 ? undefined : this.#lua.textAt(L, index);
  }

  #requireString(L: number, index: number, subject: string): ByteString {
    return this.#string(L, index) ?? fail(`${subject} to redis.register_function must be a string`);
  }

  #positional(L: number): RegisteredFunction {
    const name = this.#requireString(L, 1, 'first argument');
    if (this.#lua.api.lua_type(L, 2) !== FUNCTION) {
      fail('second argument to redis.register_function must be a function');
    }
    return { name, description: undefined, flags: [], reference: this.#lua.reference(L) };
  }

  #named(L: number): RegisteredFunction {
    const { api } = this.#lua;
    if (api.lua_type(L, 1) !== TABLE) {
      fail(
        'calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).',
      );
    }
    let name: ByteString | undefined;
    let description: ByteString | undefined;
    let flags: readonly string[] = [];
    let reference: number | undefined;
    api.lua_pushnil(L);
    while (api.lua_next(L, 1) !== 0) {
      if (api.lua_isstring(L, -2) === 0) {
        fail('named argument key given to redis.register_function is not a string');
      }
      // Convert a copy: turning a numeric key into a string in place would break `lua_next`.
      api.lua_pushvalue(L, -2);
      const key = this.#lua.textAt(L, -1).toLowerCase();
      this.#lua.pop(L);
      if (key === 'function_name') {
        name = this.#requireString(L, -1, 'function_name argument given');
      } else if (key === 'description') {
        description = this.#requireString(L, -1, 'description argument given');
      } else if (key === 'callback') {
        if (api.lua_type(L, -1) !== FUNCTION) {
          fail('callback argument given to redis.register_function must be a function');
        }
        api.lua_pushvalue(L, -1);
        reference = this.#lua.reference(L);
      } else if (key === 'flags') {
        flags = this.#flags(L);
      } else fail('unknown argument given to redis.register_function');
      this.#lua.pop(L);
    }
    if (name === undefined) fail('redis.register_function must get a function name argument');
    if (reference === undefined) fail('redis.register_function must get a callback argument');
    return { name, description, flags, reference };
  }

  #flags(L: number): readonly string[] {
    const { api } = this.#lua;
    if (api.lua_type(L, -1) !== TABLE) {
      fail('flags argument to redis.register_function must be a table representing function flags');
    }
    const given = new Set<string>();
    for (let at = 1; ; at++) {
      api.lua_rawgeti(L, -1, at);
      const isEnd = api.lua_type(L, -1) === NIL;
      const flag = this.#string(L, -1)?.toLowerCase() ?? '';
      this.#lua.pop(L);
      if (isEnd) return SCRIPT_FLAGS.filter((known) => given.has(known));
      if (!SCRIPT_FLAGS.includes(flag)) fail('unknown flag given');
      given.add(flag);
    }
  }
}
